//! Files that the nodes share.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::units::{self, Share, Size};

/// Of each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Size>,
    /// Bits a second, over all peers.
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    pub upload: Option<u64>,
    #[serde(with = "units::serde_bits_option", skip_serializing_if = "Option::is_none")]
    pub download: Option<u64>,
}

/// After the baseline one node gets a file of this size, and all others fetch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Download {
    pub size: Size,
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    /// At least, of their speed without leechers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub honest_keep: Option<Share>,
    /// At most, of the honest nodes' speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leechers_get: Option<Share>,
}
