//! The parameters that a Chain declares, and the values that a testnet gives them.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::declaration::MAX_ITEMS;
use crate::form::{HasForm as _, Written, list, words};
use crate::read::declaration::source;
use crate::{Chain, Declaration, NodeGroup, Role, Testnet};

/// A value that a testnet can set without copying the Chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Parameter {
    /// The type of the value: `string`, `integer` or `boolean`.
    #[serde(rename = "type")]
    #[field(name = "type", need = "type: string", form = words("type", &ParameterType::ALL, ParameterType::as_str))]
    pub kind: ParameterType,
    /// A one-line description, which errors about the parameter show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub about: Option<String>,
    /// The value for a testnet that does not set the parameter. Without a default, each testnet must set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<ParameterValue>,
    /// A typical value, which a parameter without a default needs. It is used when the Chain is checked
    /// without a testnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub example: Option<ParameterValue>,
    /// The only values that a testnet may set. By default, it may set any value of the type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("values", MAX_ITEMS, ParameterValue::form), or = Vec::new())]
    pub values: Vec<ParameterValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ParameterType {
    String,
    Integer,
    Boolean,
}

impl ParameterType {
    const ALL: [Self; 3] = [Self::String, Self::Integer, Self::Boolean];

    fn as_str(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Integer => "integer",
            Self::Boolean => "boolean",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ParameterValue {
    Boolean(bool),
    Integer(i64),
    String(String),
    /// A file next to the testnet's file. Reading the file turns the value into a string.
    Unread {
        from: String,
    },
}

impl fmt::Display for ParameterValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => value.fmt(f),
            Self::Integer(value) => value.fmt(f),
            Self::String(value) => value.fmt(f),
            Self::Unread { from } => write!(f, "{{from: {from}}}"),
        }
    }
}

impl Declaration {
    /// Returns the value of each parameter for a testnet that selects this Chain as `chain`.
    pub fn parameters_for<'a>(&'a self, chain: &'a Chain) -> BTreeMap<&'a str, &'a ParameterValue> {
        let defaults = self.parameters.iter().filter_map(|(name, it)| Some((name, it.default.as_ref()?)));
        defaults.chain(chain.parameters()).map(|(name, value)| (name.as_str(), value)).collect()
    }

    /// Returns the example of each parameter that has no default.
    pub fn example_parameters(&self) -> BTreeMap<&str, &ParameterValue> {
        let required = self.parameters.iter().filter(|(_, it)| it.default.is_none());
        required.filter_map(|(name, it)| Some((name.as_str(), it.example.as_ref()?))).collect()
    }
}

impl Testnet {
    /// Returns the value of each parameter for the nodes of a group. A group that runs the Testnet's Chain inherits the
    /// values that it does not set.
    pub fn parameters_of(&self, group: &NodeGroup) -> BTreeMap<String, ParameterValue> {
        let Some(chain) = self.declaration_of(group) else { return BTreeMap::new() };
        let inherited = chain.parameters_for(self.chain_of(group));
        let mut values: BTreeMap<_, _> =
            inherited.into_iter().map(|(name, value)| (name.to_owned(), value.clone())).collect();
        values.extend(group.chain.iter().flat_map(|own| own.parameters().clone()));
        values
    }

    /// Returns the group whose parameters apply wherever this Chain has no particular node, as in most of `setup`.
    /// That is its first group of validators, which also provides the program for those steps.
    pub fn leading_group(&self, chain: &str) -> Option<&NodeGroup> {
        let groups = self.nodes.iter().filter(|group| self.chain_of(group).as_str() == chain);
        groups.min_by_key(|group| (group.count == 0, group.role != Role::Validator))
    }
}
