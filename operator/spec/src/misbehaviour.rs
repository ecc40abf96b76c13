//! The part of a Chain that reads the evidence of misbehaviour in a block.

use serde::{Deserialize, Serialize};

use crate::form::Written;
use crate::read::declaration::source;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct MisbehaviourFields {
    /// An expression for the list of the evidence in the block. `accused` and `kind` get each entry as `item`.
    #[field(need = "evidence: it.evidence", form = source(), or = String::new())]
    pub evidence: String,
    /// An expression for the ID of the validator that `item` accuses, or for a list of such IDs.
    #[field(need = "accused: item.validator", form = source(), or = String::new())]
    pub accused: String,
    /// An expression for a short description of `item`, such as `double vote`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub kind: Option<String>,
    /// An expression for the ID of the validator that `node` runs, or for a list of such IDs. It cannot make
    /// calls. The default is the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub validator_ids: Option<String>,
}
