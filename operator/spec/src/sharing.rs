//! Files that the nodes share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, bits, share};
use crate::units::{self, Share, Size};

/// Of each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct FileLimits {
    /// 4GiB by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Size>,
    /// To all peers together, such as 40mbit.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `40mbit`"))]
    pub upload: Option<u64>,
    /// From all peers together.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    #[field(form = bits("a rate such as `40mbit`"))]
    pub download: Option<u64>,
}

/// After the baseline one node gets a file of this size, and all others fetch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Download {
    /// Such as 20MB.
    #[field(need = "size: 20MB")]
    pub size: Size,
    /// Until every honest node has it.
    #[serde(with = "units::serde_duration")]
    #[field(need = "within: 30s")]
    pub within: Duration,
    /// The least share of their speed that honest nodes keep beside leechers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `30%`"))]
    pub honest_keep: Option<Share>,
    /// The largest share of the honest nodes' speed that leechers get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `30%`"))]
    pub leechers_get: Option<Share>,
}
