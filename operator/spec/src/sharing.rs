//! The settings and the expectation for files that the nodes share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, bits, share};
use crate::units::{self, Share, Size};

/// Each node's limits for shared files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct FileLimits {
    /// The disk space for each node's shared files. The default is 4GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Size>,
    /// Each node's upload bandwidth, summed over all its peers, such as 40mbit.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `40mbit`"))]
    pub upload: Option<u64>,
    /// Each node's download bandwidth, summed over all its peers.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `40mbit`"))]
    pub download: Option<u64>,
}

/// The `download` expectation: after the baseline, one node is given a file, and all others must download it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Download {
    /// The size of the file, such as 20MB.
    #[field(need = "size: 20MB")]
    pub size: Size,
    /// The time within which every honest node must have the file.
    #[serde(with = "units::serde_duration")]
    #[field(need = "within: 30s")]
    pub within: Duration,
    /// The minimum share of their download speed that honest nodes must keep when leechers take part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `30%`"))]
    pub honest_keep: Option<Share>,
    /// The maximum download speed of the leechers, as a share of the honest nodes' speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `30%`"))]
    pub leechers_get: Option<Share>,
}
