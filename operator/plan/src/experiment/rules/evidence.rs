//! The evidence that the record must contain before anything passes. docs/internals/verdicts.md has a table
//! of what each expectation needs.

use crate::experiment::{
    Problem, Reason,
    log::listed,
    record::{nodes::NodeState, view::Record},
    span::Span,
};

/// A token which proves that the record contains the required evidence. Only [`Record::evidence`] creates
/// one, and nothing passes without one.
#[derive(Debug)]
pub(crate) struct Evidence(());

/// One thing that the record must have.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Need {
    /// This fault was proven.
    Proof(usize),
    /// This fault's links were seen open again, or its nodes were seen running. Only that shows that the heal
    /// took effect.
    Heal(usize),
    /// If this fault is an upgrade, each of its new processes has answered.
    Answers(usize),
    /// The block at each expected halt was the work of the new version.
    Halts,
    /// The block stream of each honest node that may run is connected, so it has reported all that it has.
    Streams,
    /// No time without an operator was longer than this. Sampled values cannot be read after the fact.
    Driven { longest_gap_ms: u64 },
    /// Each honest node has reported the blocks from the time of the faults, and has confirmed its chain in
    /// the final audit.
    Blocks,
    /// No honest node has answered the audit with a lower height than was final when the final audit began.
    CaughtUp,
    /// If the testnet's load runs, a node has accepted one of its transactions during the run.
    Load,
}

impl Record<'_> {
    /// Checks that all of `needs` are met, and otherwise returns the first one that is missing as a problem.
    pub fn evidence(&self, needs: &[Need]) -> Result<Evidence, Problem> {
        needs.iter().find_map(|need| self.missing_evidence(*need)).map_or(Ok(Evidence(())), Err)
    }

    /// Returns whether blocks of [`Need::Blocks`] are missing, and the run still waits for them.
    pub fn awaits_blocks(&self) -> bool {
        self.missing_evidence(Need::Blocks).is_some() && !self.final_audit.gives_up(self)
    }

    fn missing_evidence(&self, need: Need) -> Option<Problem> {
        let id = |fault: usize| &self.faults[fault].plan.id;
        match need {
            Need::Proof(fault) => (!self.faults[fault].was_proven()).then(|| {
                Problem::new(Reason::FaultNotProven, format!("fault `{}` was not proven", id(fault)))
                    .of_fault(id(fault))
            }),
            Need::Heal(fault) => (!self.faults[fault].is_over()).then(|| {
                Problem::new(Reason::HealNotProven, format!("the heal of `{}` was not seen", id(fault)))
                    .of_fault(id(fault))
            }),
            Need::Answers(fault) => self.faults[fault].unanswered.first().map(|node| {
                let is_replaced = self.replaced_at_ms(fault, *node).is_some();
                let advice =
                    if is_replaced { ": begin the next upgrade later, with `at` or `wait`" } else { "" };
                let text = format!(
                    "{} never answered after the upgrade `{}`{advice}",
                    self.nodes.name(*node),
                    id(fault)
                );
                Problem::new(Reason::HealNotProven, text)
                    .of_fault(id(fault))
                    .on_nodes([self.nodes.name(*node)])
            }),
            Need::Halts => self
                .faults
                .iter()
                .find_map(|fault| fault.halt.as_ref()?.unproven_resume(&fault.plan.id, &self.nodes)),
            Need::Streams => self.unwatched().map(|node| self.not_watched(&[node], self.lately())),
            Need::Driven { longest_gap_ms } => {
                let gap = self.gaps.of_run(self.so_far()).filter(|gap| gap.lasts_ms() > longest_gap_ms)?;
                Some(self.not_driven(gap))
            }
            Need::CaughtUp => self.stops.missing_evidence(self),
            Need::Load => self.acceptance.missing_evidence(),
            Need::Blocks => self.missing_evidence(Need::Streams).or_else(|| self.missing_blocks()),
        }
    }

    fn missing_blocks(&self) -> Option<Problem> {
        let needed = self.final_audit.needed_height;
        // An exit fails the run unless it is allowed, and then the node makes no more blocks.
        let running = || self.honest().filter(|(_, node)| !node.is_known_down());
        if running().next().is_none() {
            return Some(Problem::new(Reason::NodeExited, "no honest node runs"));
        }
        let silent = self.unaudited_nodes();
        if !silent.is_empty() {
            let text = format!("{} did not answer the final audit", listed(silent.iter().cloned()));
            return Some(self.unanswered(&silent, text, self.lately()));
        }
        let behind = || {
            running().filter_map(|(index, node)| {
                let answered = self.final_audit.audited_height(index)?;
                // Only the streams compare blocks between nodes, and slow polls may be behind the audit.
                let needed = needed.max(answered.min(self.final_audit.target_height));
                let height = answered.min(node.height);
                (height < needed).then_some((&node.name, height, needed))
            })
        };
        let needed = behind().map(|(.., needed)| needed).max()?;
        let heights = listed(behind().map(|(name, height, _)| format!("{name} at {height}")));
        let text =
            format!("blocks up to height {needed} had to be compared, but some nodes are behind: {heights}");
        Some(Problem::new(Reason::BlocksNotCompared, text).on_nodes(behind().map(|(name, ..)| name)))
    }

    /// Returns the honest nodes that may run, and have not answered the newest audit.
    pub fn unaudited_nodes(&self) -> Vec<String> {
        let silent = self.honest().filter(|(index, node)| {
            !node.is_known_down() && self.final_audit.audited_height(*index).is_none()
        });
        silent.map(|(_, node)| node.name.clone()).collect()
    }

    /// Returns the problem that explains why the silence of these nodes in this window proves nothing.
    pub fn not_watched(&self, nodes: &[&NodeState], window: Span) -> Problem {
        let all: Vec<String> = nodes.iter().map(|node| node.name.clone()).collect();
        let names = listed(all.iter().cloned());
        if nodes.iter().all(|node| node.outran_stream) {
            let text = format!("{names} made blocks faster than netsplit could read them");
            return Problem::new(Reason::ObserverBehind, text).on_nodes(all);
        }
        self.unanswered(&all, format!("the block stream of {names} was disconnected"), window)
    }

    /// Returns the problem for nodes that did not answer. It names an overload or a manual fault if there was
    /// one, because a starved or paused node looks like one that hangs, but needs a different fix.
    fn unanswered(&self, nodes: &[String], text: String, window: Span) -> Problem {
        let excuse = self.invalidating_cause(window).filter(|excuse| excuse.reason != Reason::RunNotWatched);
        Problem::new(Reason::NodeNotWatched, text).on_nodes(nodes).silent().with_excuse(excuse)
    }
}
