//! The parts of a Chain that say when it begins, and when its nodes are connected again.

use serde::{Deserialize, Serialize};

use crate::form::Written;
use crate::read::declaration::source;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Start {
    /// A template for the time that `setup`, `init` and the start of all nodes may take, from 1s to 1h. A node
    /// that is not up after this time makes the run invalid.
    #[field(need = "within: 30s", form = source(), or = String::new())]
    pub within: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", default)]
pub struct Reconnect {
    /// If true, `connect` runs again after the heal of a partition, cut, link fault or pause. This can hide a
    /// node that fails to reconnect, so the timeline shows it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub after_heal: bool,
    /// If true, a node that has restarted runs `connect` for all of its neighbours, and they do not dial it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub from_restarted: bool,
}
