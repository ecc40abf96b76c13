//! Records the evidence of misbehaviour that a chain records in its final blocks, such as a double vote.
//!
//! Evidence against an honest node fails the run. Evidence that cannot be attributed to a node and to this run
//! keeps the run from passing, but lets it go on, so that it can still fail.

use std::fmt;

use netsplit_spec::NodeFault;
use serde::{Deserialize, Serialize};

use crate::experiment::{
    FaultState, Phase, Problem, Reason, TimelineKind,
    log::Log,
    record::{Recorded, step::Step},
};

/// The evidence in one final block against one validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accusation {
    /// The height of the block that contains the evidence.
    pub height: u64,
    /// The validator's ID in the chain's own notation, or `None` if the evidence names no validator.
    pub validator: Option<String>,
    /// The name of the node that runs this validator.
    pub node: Option<String>,
    pub kind: String,
}

impl fmt::Display for Accusation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} has evidence against ", self.height)?;
        match (&self.node, &self.validator) {
            (Some(node), Some(validator)) if node != validator => {
                write!(f, "{node} (validator {validator})")?;
            }
            (Some(node), _) => f.write_str(node)?,
            (None, Some(validator)) => write!(f, "validator {validator}")?,
            (None, None) => f.write_str("an unnamed validator")?,
        }
        write!(f, ": {}", self.kind)
    }
}

/// What the observer has found since it started, which may be long before the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MisbehaviourObserved {
    /// The observer reads every final block from this height on.
    pub from_height: u64,
    /// The newest accusation of each node, and the newest one that fits no node.
    pub accusations: Vec<Accusation>,
    /// Whether the testnet was started for this run, so that all of its blocks belong to the run.
    pub begins_with_testnet: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Misbehaviour {
    /// The height of the newest evidence from before the run.
    earlier_height: u64,
    /// The evidence that fails the run.
    pub failures: Vec<Problem>,
    /// The first reason why misbehaviour can be neither proven nor ruled out.
    pub doubt: Option<Problem>,
}

impl Misbehaviour {
    fn add_doubt(&mut self, log: &mut Log, text: String) {
        if self.doubt.is_none() {
            log.note(TimelineKind::Note, text.as_str());
            self.doubt = Some(Problem::new(Reason::MisbehaviourNotJudged, text));
        }
    }
}

impl Recorded {
    pub(crate) fn see_misbehaviour(&mut self, log: &mut Log, step: &Step<'_>) {
        let observed = step.observed;
        let Some(seen) = &observed.misbehaviour else { return };
        if self.is_manual || step.is_ending {
            return;
        }
        let next = step.height_before + 1;
        if self.phase != Phase::Pending && seen.from_height > next && step.height_before > 0 {
            let text = format!("no operator searched blocks {next} to {} for evidence", seen.from_height - 1);
            self.misbehaviour.add_doubt(log, text);
        }
        for accusation in &seen.accusations {
            if self.phase == Phase::Pending && !seen.begins_with_testnet {
                self.misbehaviour.earlier_height = self.misbehaviour.earlier_height.max(accusation.height);
            }
            match self.counts_against_node(accusation) {
                Ok(true) => {
                    log.note(TimelineKind::Note, accusation.to_string());
                    let text = format!("{accusation}; {}", self.record().faults_so_far());
                    self.misbehaviour
                        .failures
                        .push(Problem::new(Reason::Misbehaviour, text).on_nodes(&accusation.node));
                }
                Ok(false) => {}
                Err(why) => self.misbehaviour.add_doubt(log, format!("{accusation}; {why}")),
            }
        }
    }

    /// Returns whether the evidence fails the run. The error says why that is not known.
    fn counts_against_node(&self, accusation: &Accusation) -> Result<bool, &'static str> {
        let node = self.nodes.list.iter().position(|node| Some(&node.name) == accusation.node.as_ref());
        let node =
            node.ok_or("it fits no node: check `accused` and `validatorIds` in `block.misbehaviour`")?;
        let has_erased = |fault: &FaultState| {
            fault.process().is_some_and(|it| it.what == NodeFault::Join && it.nodes.contains(&node))
        };
        if !self.nodes.list[node].is_honest() {
            Ok(false)
        } else if accusation.height <= self.misbehaviour.earlier_height {
            Err("that block is from before this run: start a new testnet")
        } else if self.requested_faults().any(has_erased) {
            Err("a `join` fault has erased the record of what that node had signed: use `leave` instead")
        } else {
            Ok(true)
        }
    }
}
