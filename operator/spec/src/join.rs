//! The part of a Chain that says how a node starts after a `join`, for example from a snapshot.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::declaration::{ChainFile, MAX_ITEMS};
use crate::form::{Written, list};
use crate::patch::{Patch, patches};
use crate::read::declaration::{named, source};

/// Additions to a node, which it keeps from a `join` until the next one. Their templates can use `values`, `peer` and `peers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", default)]
pub struct Join {
    /// An expression that says whether a node joins in this way. It cannot make calls. By default, all nodes do.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    #[field(name = "if", form = source())]
    pub condition: Option<String>,
    /// Expressions that netsplit evaluates on a running peer, by name. Templates read each result as `values.NAME`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub values: BTreeMap<String, String>,
    /// If true, the node is meant to skip old blocks. A run is invalid if its `lowestHeight` is 1 afterwards.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub skips_blocks: bool,
    /// Templates for additional arguments of the node's command, one word each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("arguments", MAX_ITEMS, source), or = Vec::new())]
    pub args: Vec<String>,
    /// Additional environment variables. Each value is a template.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// Additional files in the node's folder. They replace the files with the same path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ChainFile::in_any_form), or = BTreeMap::new())]
    pub files: BTreeMap<String, ChainFile>,
    /// Changes to JSON, TOML and YAML files. They are applied after all other patches.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = patches(), or = Vec::new())]
    pub patches: Vec<Patch>,
}
