//! An expected halt: the old version of a node stops just below a height and logs a line, and is then upgraded.
//!
//! Only a node that has shown both may exit. Its exit, its last block and its last lines reach the run in any
//! order, so an exit near the halt is set aside until the other two have had time to arrive.

mod resume;

use std::collections::BTreeSet;

use netsplit_spec::{MAIN_PROCESS, NodeIndex, Trigger};
use serde::{Deserialize, Serialize};

use self::resume::Resume;
use crate::{
    PlannedFault,
    experiment::{
        ExitEvent, LogRead, Observed, Phase, Problem, Reason, TimelineKind,
        limits::{HALT_REPORT_MS, REPORT_GRACE_MS},
        log::Log,
        record::{
            Recorded,
            nodes::{Nodes, block_time::BlockTime, lifecycle::Exit},
            step::Step,
            view::Record,
        },
        span::Span,
    },
};

/// What the old version of one node has shown of its halt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Halt {
    node: NodeIndex,
    /// The first height that only the new version may finalize.
    height: u64,
    line_names_height: bool,
    /// The highest final height of the old version.
    shown_height: u64,
    /// The highest final height of any node while the old version was followed.
    chain_height: u64,
    /// Whether the node was below `height` after the baseline. If not, the run has come too late.
    was_below: bool,
    /// When the node first had the last block before the halt.
    reached_at_ms: Option<u64>,
    /// The time during which the whole chain stood at the halt.
    chain_halted: Option<Span>,
    /// Whether the node was restarted after an exit without the line, which its later lines do not explain.
    has_crashed: bool,
    /// When the latest matching line was read.
    line_at_ms: Option<u64>,
    /// The processes that have logged the line.
    logged_by: BTreeSet<String>,
    /// The lines up to this time were not about this halt, because the node went on afterwards.
    early_until_ms: Option<u64>,
    /// The last time at which the node is known to have lacked its last block.
    short_at_ms: Option<u64>,
    /// Why the line may have been lost.
    log_doubt: Option<String>,
    /// The time since which the node has shown the halt, without another fault that would explain its
    /// silence.
    shown_since_ms: Option<u64>,
    /// The node's first exit near the halt.
    exit: Option<Exit>,
    /// This is set if the halt has a `resumeLog`.
    resume: Option<Resume>,
}

/// Returns why lines of this log may have been lost, as of this step.
fn log_doubt(record: &Record<'_>, read: Option<&LogRead>) -> Option<String> {
    let takeover = || record.gaps.of_run(record.step()).map(|_| "another operator took over".to_owned());
    read.and_then(|read| read.lost.clone()).or_else(takeover)
}

impl Halt {
    pub fn of(fault: &PlannedFault) -> Option<Self> {
        let Trigger::Halt { height, line_names_height, has_resume_log } = fault.trigger? else { return None };
        Some(Self {
            node: *fault.effect.kind().nodes().first()?,
            height,
            line_names_height,
            resume: has_resume_log.then(Resume::default),
            ..Self::default()
        })
    }

    pub fn node(&self) -> NodeIndex {
        self.node
    }

    /// Returns the halt's height, once the chain has come up to it.
    pub fn reached_height(&self) -> Option<u64> {
        self.chain_halted.map(|_| self.height)
    }

    /// Returns whether the halt kept the node from making or voting for a new block at that time. A node that
    /// is behind after the others have gone on has to catch up first, which the halt does not hinder.
    pub fn blocks_node_at(&self, at_ms: u64) -> bool {
        self.reached_at_ms.is_some_and(|reached_ms| reached_ms <= at_ms)
            || self.chain_halted.is_some_and(|span| (span.from_ms..=span.to_ms).contains(&at_ms))
    }

    fn last_old_height(&self) -> u64 {
        self.height.saturating_sub(1)
    }

    pub fn has_line(&self) -> bool {
        self.line_at_ms > self.early_until_ms
    }

    /// Returns whether the node has shown both its height and its line. A node that exits between two polls
    /// can show its height only in that line, if another node has that height and no later poll has
    /// contradicted it.
    fn is_shown(&self) -> bool {
        let is_in_line = self.exit.is_some()
            && self.line_names_height
            && self.chain_height >= self.last_old_height()
            && self.short_at_ms <= self.line_at_ms;
        self.has_line() && (self.shown_height >= self.last_old_height() || is_in_line)
    }

    /// Describes the halt once the upgrade may begin. A node that still runs first gets the time for a few
    /// blocks, because its shutdown would otherwise hide that it has not stopped.
    pub fn proof(&self, record: &Record<'_>) -> Option<String> {
        let name = record.nodes.name(self.node);
        let until_ms = self.shown_since_ms? + record.fresh_ms();
        if self.exit.is_some() {
            return Some(format!("{name} has exited at its halt, as expected"));
        }
        (self.read_until_ms(record) >= Some(until_ms)).then(|| format!("{name} has stayed at its halt"))
    }

    /// Returns whether the node has shown its halt so recently that the [proof](Self::proof) may still come.
    pub fn awaits_proof(&self, record: &Record<'_>) -> bool {
        self.shown_since_ms
            .is_some_and(|since_ms| record.now_ms <= since_ms + record.fresh_ms() + HALT_REPORT_MS)
    }

    /// Returns a time such that the node has reported every block that it had by then.
    fn read_until_ms(&self, record: &Record<'_>) -> Option<u64> {
        let node = &record.nodes.list[self.node];
        let streamed_ms = node.is_watched().then(|| record.now_ms.saturating_sub(REPORT_GRACE_MS));
        node.polls.read_until_ms.or(streamed_ms)
    }

    /// Describes a block beyond the halt that an honest old version has finalized. `id` is the fault's.
    pub fn overrun(&self, id: &str, nodes: &Nodes) -> Option<Problem> {
        let node = &nodes.list[self.node];
        (self.was_below && self.shown_height >= self.height && node.is_honest()).then(|| {
            let text = format!(
                "{} finalized height {} with its old version, but fault `{id}` expects it to halt at height {}",
                node.name,
                self.shown_height,
                self.last_old_height()
            );
            Problem::new(Reason::NotHalted, text).of_fault(id).on_nodes([&node.name])
        })
    }

    /// Says which part of the halt the node has not shown.
    pub fn missing(&self, nodes: &Nodes) -> String {
        let name = nodes.name(self.node);
        let shown = self.shown_height;
        match &self.log_doubt {
            _ if shown < self.last_old_height() => {
                format!("{name} was last seen at height {shown}, and not at {}", self.last_old_height())
            }
            _ if self.has_line() && !self.has_crashed => {
                format!("{name} neither answers nor exits, so it may still make blocks")
            }
            Some(why) => format!("the line of {name} may be lost: {why}"),
            None => format!("{name} has logged no line that matches `halt.log` at height {shown}"),
        }
    }

    fn see_log(&mut self, record: &Record<'_>, read: Option<&LogRead>) {
        let line_ms = read.and_then(|read| Some(read.last.as_ref()?.at_ms));
        let restart_ms = read.and_then(|read| read.restarted_at_ms);
        let was_logged = self.has_line() || (self.early_until_ms < line_ms && line_ms < restart_ms);
        self.has_crashed |= restart_ms > self.early_until_ms && !was_logged;
        self.line_at_ms = self.line_at_ms.max(line_ms);
        self.logged_by.extend(read.into_iter().flat_map(|read| &read.matched_by).cloned());
        if self.log_doubt.is_none() {
            self.log_doubt = log_doubt(record, read);
        }
        let read_ms = self.read_until_ms(record);
        if self.shown_height < self.last_old_height() && self.exit.is_none() {
            self.short_at_ms = self.short_at_ms.max(read_ms);
        }
        // A node may log the line while it works on its last block.
        if self.shown_height.saturating_add(1) < self.last_old_height() {
            // An API may answer from a state that is a little older than the log.
            let early_ms = read_ms.map(|read_ms| read_ms.saturating_sub(record.block_time_ms));
            self.early_until_ms = self.early_until_ms.max(early_ms.min(self.line_at_ms));
        }
    }

    /// Returns whether the chain may have reached the halt, including the blocks that were not read yet.
    fn is_near(&self, record: &Record<'_>) -> bool {
        let nodes = &record.nodes;
        let since_ms = nodes.advanced.map_or(record.now_ms, BlockTime::earliest_ms);
        let unread_ms = record.now_ms.saturating_sub(since_ms) + REPORT_GRACE_MS;
        let unread = unread_ms.div_ceil(record.pace.block_interval_ms(record.block_time_ms).max(1));
        nodes.height.max(self.shown_height).saturating_add(unread) >= self.last_old_height()
    }

    /// Sets the node's exit aside, and gives it back if the halt turns out not to explain it. Returns a
    /// problem if that cannot be decided.
    fn see_exit(&mut self, now_ms: u64, is_near: bool, nodes: &mut Nodes) -> Option<Problem> {
        let node = &mut nodes.list[self.node];
        // A kubelet starts the old version again, which then exits again, possibly during its shutdown.
        let may_be_halt = |exit: &mut Exit| {
            exit.at_ms == now_ms && (self.exit.is_some() || (is_near && !exit.is_in_shutdown))
        };
        if let Some(exit) = node.exit.take_if(may_be_halt) {
            let first = self.exit.get_or_insert_with(|| exit.clone());
            first.process = first.process.take().or(exit.process);
        }
        let exit = self.exit.as_ref()?;
        let has_line = self.has_line() && !self.has_crashed;
        if has_line && self.is_shown() {
            node.excuse_exit();
            return None;
        }
        if now_ms < exit.at_ms + HALT_REPORT_MS && !self.has_crashed {
            return None;
        }
        let advice = if has_line && !self.line_names_height {
            ": if its line names the height, add that number to `halt.log`"
        } else if has_line || self.log_doubt.is_some() {
            ""
        } else {
            node.exit = self.exit.take();
            return None;
        };
        let text = format!("a node may have exited at its halt, but {}{advice}", self.missing(nodes));
        Some(Problem::new(Reason::FaultNotApplied, text).on_nodes([nodes.name(self.node)]))
    }

    /// Returns a crash up to `until_ms` that was set aside with the exit at the halt, although its process has
    /// not logged the line. The node's own process may always exit by itself, since it depends on its sidecars.
    fn other_crash(&self, until_ms: u64, nodes: &Nodes) -> Option<Exit> {
        let times = self.exit.as_ref()?.at_ms..=until_ms;
        let is_other_crash = |event: &&ExitEvent| {
            let exit = &event.exit;
            let process = exit.child_of.as_ref().unwrap_or(&exit.process);
            let is_halt =
                self.logged_by.contains(process) || (process == MAIN_PROCESS && !exit.is_crash_in_shutdown());
            exit.crashed && !is_halt && event.node == nodes.name(self.node) && times.contains(&event.at_ms)
        };
        let event = nodes.exits.events().iter().find(is_other_crash)?;
        Some(Exit::of_process(event.at_ms, &event.exit))
    }
}

impl Recorded {
    /// Follows both versions of each node that is to halt, and returns the problems that make the run
    /// Invalid.
    pub(crate) fn see_halts(&mut self, log: &mut Log, step: &Step<'_>) -> Vec<Problem> {
        let observed = step.observed;
        let mut problems = Vec::new();
        for n in 0..self.faults.len() {
            self.see_resume(log.now_ms, observed, n);
            self.see_other_crash(log.now_ms, n);
            let fault = &mut self.faults[n];
            let is_old = fault.earliest_release_ms().is_none_or(|release_ms| log.now_ms < release_ms);
            let Some(mut halt) = fault.halt.take_if(|_| is_old && self.phase != Phase::Pending) else {
                continue;
            };
            if self.has_halt_before(&halt) {
                halt.early_until_ms = Some(log.now_ms);
                halt.was_below = true;
            } else {
                let problem = self.see_halt(log, observed, n, &mut halt);
                problems.extend(problem.map(|problem| problem.of_fault(&self.faults[n].plan.id)));
            }
            self.faults[n].halt = Some(halt);
        }
        problems
    }

    /// Waits for the release of the node, so that the lines of all of its old processes have been read.
    fn see_other_crash(&mut self, now_ms: u64, fault: usize) {
        let fault = &self.faults[fault];
        if let Some(halt) = &fault.halt
            && let Some(release_ms) = fault.earliest_release_ms().filter(|at_ms| *at_ms <= now_ms)
            && let Some(crash) = halt.other_crash(release_ms, &self.nodes)
        {
            self.nodes.list[halt.node].exit.get_or_insert(crash);
        }
    }

    fn has_halt_before(&self, halt: &Halt) -> bool {
        let open = self.faults.iter().filter(|fault| fault.healed_at_ms.is_none());
        open.filter_map(|fault| fault.halt.as_ref())
            .any(|other| other.node == halt.node && other.height < halt.height)
    }

    fn see_halt(
        &mut self,
        log: &mut Log,
        observed: &Observed,
        fault: usize,
        halt: &mut Halt,
    ) -> Option<Problem> {
        let now_ms = log.now_ms;
        let record = self.record();
        let node = &self.nodes.list[halt.node];
        let reported = observed.node(halt.node, &node.name).map_or(0, |seen| seen.final_height);
        halt.shown_height = node.height.max(reported);
        halt.chain_height = self.nodes.height;
        halt.was_below |= self.phase.is_after_baseline() && (1..halt.height).contains(&halt.shown_height);
        if halt.shown_height >= halt.height && !halt.was_below {
            let text = format!(
                "fault `{}` expects a halt before height {}, but {} was at {} before the end of the baseline: raise the height, or use a new testnet",
                self.faults[fault].plan.id, halt.height, node.name, halt.shown_height
            );
            return Some(Problem::new(Reason::FaultNotApplied, text).on_nodes([&node.name]));
        }
        halt.see_log(&record, observed.logs_of(fault).first());
        let is_near = halt.is_near(&record);
        let is_blocked = halt.is_shown()
            && record.blocked_by(|other| self.faults[other].halt.is_none()).contains(&halt.node);
        let problem = halt.see_exit(now_ms, is_near, &mut self.nodes);
        if halt.shown_height >= halt.last_old_height() || halt.is_shown() {
            halt.reached_at_ms.get_or_insert(now_ms);
            // Only this block shows that the new version works.
            self.final_audit.need(halt.height);
        }
        let has_come = halt.reached_at_ms.is_some() || self.nodes.height >= halt.last_old_height();
        if has_come && self.nodes.height <= halt.height {
            halt.chain_halted.get_or_insert(Span::new(now_ms, now_ms)).to_ms = now_ms;
        }
        if halt.is_shown() && halt.shown_since_ms.is_none() {
            let name = self.nodes.name(halt.node);
            log.note(TimelineKind::Note, format!("{name} reports its halt before height {}", halt.height));
        }
        let since_ms = halt.shown_since_ms.filter(|_| !is_blocked).unwrap_or(now_ms);
        halt.shown_since_ms = halt.is_shown().then_some(since_ms);
        problem
    }
}
