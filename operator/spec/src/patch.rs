//! A patch, which changes single values in a JSON, TOML or YAML file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::declaration::MAX_ITEMS;
use crate::form::{Form, HasForm as _, Written, list, words};
use crate::read::declaration::{named, source};
use crate::read::literal::literal;

/// The changes to one file. They are applied in the order `remove`, `add`, `set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Patch {
    /// A template for the path of the file.
    #[field(need = "file: config/config.toml", form = source(), or = String::new())]
    pub file: String,
    /// The format of the file. By default, the file's extension decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = words("format", &FileFormat::ALL, FileFormat::as_str))]
    pub format: Option<FileFormat>,
    /// An expression that says whether the patch applies to a node. It cannot make calls.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    #[field(name = "if", form = source())]
    pub condition: Option<String>,
    /// New values for keys that the file must already have, by paths such as `p2p.pex`. Strings are
    /// templates.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(literal), or = BTreeMap::new())]
    pub set: BTreeMap<String, Json>,
    /// Like `set`, but missing keys are created.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(literal), or = BTreeMap::new())]
    pub add: BTreeMap<String, Json>,
    /// The paths of the keys to remove.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("paths", MAX_ITEMS, source), or = Vec::new())]
    pub remove: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileFormat {
    Json,
    Toml,
    Yaml,
}

impl FileFormat {
    const ALL: [Self; 3] = [Self::Json, Self::Toml, Self::Yaml];

    fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Toml => "toml",
            Self::Yaml => "yaml",
        }
    }
}

pub(crate) fn patches() -> Form<Vec<Patch>> {
    list("patches", MAX_ITEMS, Patch::form)
}
