//! The checks that a Chain brings for its own nodes, and the expectation that names one of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::checks::bounded_source;
use crate::condition::{self, Facts};
use crate::form::{Written, between, selectors, text};
use crate::read::declaration::source;
use crate::report::Report;
use crate::units::{self, clip};
use crate::{Declaration, NodeGroup, Role, Testnet};

const MOST_BLOCKS: u32 = 10_000;

/// The checks of the built-in chain, which evaluates them itself. `holds` only describes what it does.
static OF_BUILT_IN: LazyLock<BTreeMap<String, ChainCheck>> = LazyLock::new(|| {
    let voting = ChainCheck {
        about: Some("each validator signs again".to_owned()),
        condition: Some("node.role == 'validator'".to_owned()),
        holds: "signedHeight > height".to_owned(),
        each_block: false,
        ask_peers: true,
        within_blocks: Some(30),
        part_of_recovery: true,
    };
    BTreeMap::from([("voting".to_owned(), voting)])
});

/// A condition that a correct node meets after any recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct ChainCheck {
    /// What a correct node does, as a phrase for the verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a phrase", 200))]
    pub about: Option<String>,
    /// A condition on `parameters.NAME`, `node.role` and `node.group` that says whether the check applies to a node.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    #[field(name = "if", form = source().with("maxLength", condition::MAX_LENGTH))]
    pub condition: Option<String>,
    /// An expression that calls the node, and must become true.
    #[field(need = "holds: EXPRESSION", form = bounded_source(), or = String::new())]
    pub holds: String,
    /// If true, `holds` must become true for each block of the run, whose height is in the variable `height`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub each_block: bool,
    /// If true, `holds` is about the node `peer`. It is also evaluated on the other nodes to which the check applies, and must become true on one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub ask_peers: bool,
    /// The number of block times that a node gets in addition to 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, MOST_BLOCKS))]
    pub within_blocks: Option<u32>,
    /// If true, each experiment that expects `recover` has this check too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub part_of_recovery: bool,
}

/// An experiment's request for one of the `checks` of its testnet's Chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct NamedCheck {
    /// The name of the check in the Chain's `checks`.
    #[field(need = "name: pruning", form = text("the name of a check", 63), or = String::new())]
    pub name: String,
    /// The time that the nodes have to satisfy the check, from 1s to 1h. By default, the Chain decides.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// The nodes or groups to check, as far as the check applies to them. The default is all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// Returns all checks of a Chain, or those of the built-in chain.
pub(crate) fn all_of(chain: Option<&Declaration>) -> &BTreeMap<String, ChainCheck> {
    chain.map_or(&OF_BUILT_IN, |chain| &chain.checks)
}

impl Testnet {
    /// Returns the names of the checks that apply to a group. A condition with an error does not hold, and
    /// validation reports it.
    pub(crate) fn checks_of(&self, group: &NodeGroup) -> BTreeSet<String> {
        let Some(chain) = self.declaration_of(group) else {
            let applies = !self.chain.is_declared() && group.role == Role::Validator;
            return OF_BUILT_IN.keys().filter(|_| applies).cloned().collect();
        };
        let facts = Facts::of(&chain, self, group);
        let applies =
            |check: &ChainCheck| check.condition.as_ref().is_none_or(|it| facts.satisfy(it) == Ok(true));
        chain.checks.iter().filter(|(_, check)| applies(check)).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the names of the checks of the testnet's Chains that only run if an experiment lists them.
    pub fn optional_checks(&self) -> BTreeSet<String> {
        let chains = self.declarations();
        let optional = chains.iter().flat_map(|chain| &chain.checks).filter(|(_, it)| !it.part_of_recovery);
        optional.map(|(name, _)| name.clone()).collect()
    }
}

pub(crate) fn check_chain(report: &mut Report, chain: &Declaration) {
    for (name, check) in &chain.checks {
        let path = format!("spec.checks.{}", clip(name));
        if let Some(Err(why)) = check.condition.as_ref().map(|it| Facts::sample(chain).satisfy(it)) {
            report.problem(&format!("{path}.if"), why);
        }
        if check.ask_peers && check.each_block {
            report.problem(&path, "has both `askPeers` and `eachBlock`: keep one");
        }
        if check.within_blocks.is_some_and(|blocks| !(1..=MOST_BLOCKS).contains(&blocks)) {
            report.problem(&format!("{path}.withinBlocks"), format!("must be between 1 and {MOST_BLOCKS}"));
        }
    }
}
