//! A Chain's `finalityBlocks`, which may follow its parameters.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Testnet;
use crate::condition::{Facts, MAX_LENGTH};
use crate::form::{Form, HasForm};
use crate::read::unit;

const RANGE: RangeInclusive<u32> = 1..=10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum FinalityBlocks {
    Fixed(u32),
    /// An expression of the form `NUMBER if CONDITION else NUMBER`.
    Chosen(String),
}

impl FinalityBlocks {
    /// The error is a message for the user.
    pub(crate) fn evaluate(&self, facts: &Facts<'_>) -> Result<u32, String> {
        match self {
            Self::Fixed(blocks) => facts.choose(&blocks.to_string(), &RANGE),
            Self::Chosen(choice) => facts.choose(choice, &RANGE),
        }
    }
}

impl HasForm for FinalityBlocks {
    fn form() -> Form<Self> {
        let parse = |text: &str| Ok(text.parse().map_or_else(|_| Self::Chosen(text.to_owned()), Self::Fixed));
        Form::new(
            move |report, node, path| unit(report, node, path, "a number of blocks", parse),
            || json!({ "x-kubernetes-int-or-string": true, "maxLength": MAX_LENGTH, "minimum": 1 }),
        )
    }
}

impl Testnet {
    /// Returns the `finalityBlocks` of the Testnet's Chain, for the first group that runs it. An expression with an
    /// error has no value, and validation reports it.
    pub fn finality_blocks(&self) -> Option<u32> {
        let chain = self.declared()?;
        let facts = Facts::of(&chain, self, self.leading_group(&chain.name)?);
        chain.finality_blocks.as_ref()?.evaluate(&facts).ok()
    }
}
