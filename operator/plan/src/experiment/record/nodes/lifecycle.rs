//! Follows the starts and exits of a node's process, and tells the exits that were asked for from the others.

use serde::{Deserialize, Serialize};

use super::{NodeState, exits};
use crate::experiment::{
    ExitCause, ExitObserved, ExitStatus, NodeObserved, Problem, ProcessExit, Reason, TimelineKind,
    log::Log,
    record::faults::history::{Condition, Conditions, FailingDisk},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ended {
    /// A fault or a user has asked the process to exit. A paused node exits only when it is resumed.
    Asked,
    /// The process was asked to exit, and was seen to do so.
    AsAsked,
    ByItself,
}

/// An exit that no fault excuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    pub at_ms: u64,
    pub how: ExitStatus,
    /// Whether the process exited before it was seen running.
    pub is_at_start: bool,
    /// Whether the node crashed during a shutdown that a fault had requested.
    pub is_in_shutdown: bool,
    /// The process that has caused it, if the backend has recorded that.
    pub process: Option<ProcessExit>,
}

impl Exit {
    fn new(at_ms: u64, how: ExitStatus) -> Self {
        Self { at_ms, how, is_at_start: false, is_in_shutdown: false, process: None }
    }

    pub fn of_process(at_ms: u64, exit: &ProcessExit) -> Self {
        Self {
            at_ms,
            how: exit.status.clone(),
            is_at_start: false,
            is_in_shutdown: exit.is_crash_in_shutdown(),
            process: Some(exit.clone()),
        }
    }

    /// Fills in `process` from the recorded exits, which may arrive before or after the node's status.
    fn find_process(&mut self, recorded: &[ExitObserved]) {
        let explains = |exit: &&ProcessExit| {
            let fits = if self.is_in_shutdown { exit.crashed } else { exit.cause == ExitCause::ByItself };
            fits && self.how == exit.status
        };
        if self.process.is_none() {
            self.process = recorded.iter().map(|one| &one.exit).find(explains).cloned();
        }
    }
}

impl NodeState {
    /// Returns whether its process is known to have exited. A node that is merely not reported may still run.
    pub fn is_known_down(&self) -> bool {
        !self.up && matches!(self.ended, Some(Ended::AsAsked | Ended::ByItself))
    }

    /// Returns whether the node has no process because a fault or a user has stopped it.
    pub fn is_down_as_asked(&self) -> bool {
        !self.up && self.ended == Some(Ended::AsAsked)
    }

    /// Treats the end of the node's process as if a fault had asked for it.
    pub fn excuse_exit(&mut self) {
        if self.ended == Some(Ended::ByItself) {
            self.ended = Some(Ended::AsAsked);
        }
        self.exited_at_ms = self.exit.as_ref().map(|earlier| earlier.at_ms);
    }

    /// Returns the problem for a shutdown that was not graceful, because a process had to be killed.
    pub fn overdue_shutdown(&self) -> Option<Problem> {
        let exit = self.overdue_process.as_ref().filter(|_| self.is_honest())?;
        let text = format!(
            "{} did not shut down gracefully: {} still ran at the end of the grace period, and got SIGKILL. Raise the \
             Chain's `gracePeriod` if it is only slow, and otherwise look for a hang in its log",
            self.name,
            exit.name()
        );
        let mut problem = Problem::new(Reason::FaultNotProven, text).on_nodes([&self.name]);
        problem.facts.process = Some(exit.process.clone());
        Some(problem)
    }

    /// Returns whether a fault has released the node, and its new process has exited by itself.
    pub fn has_failed_to_return(&self) -> bool {
        self.restarts_when_kept_down.is_some() && self.ended == Some(Ended::ByItself)
    }

    /// Detects a process that exits right after its start. Such a process may never be seen running, or only
    /// before its fault is seen to be over.
    fn see_return(&mut self, log: &mut Log, seen: &NodeObserved) {
        if seen.is_kept_down {
            self.restarts_when_kept_down = self.restarts_when_kept_down.max(Some(seen.restarts));
        } else if (seen.up && self.ended.is_none()) || self.is_restarted_manually(seen) {
            self.restarts_when_kept_down = None;
        } else if let Some(how) = seen.ending.as_ref().filter(|_| !seen.up)
            && self.restarts_when_kept_down.is_some_and(|before| seen.restarts > before)
            && self.ended != Some(Ended::ByItself)
        {
            log.note(TimelineKind::NodeDown, format!("{} exited at its start", self.name));
            self.ended = Some(Ended::ByItself);
            self.exit.get_or_insert_with(|| Exit { is_at_start: true, ..Exit::new(log.now_ms, how.clone()) });
        }
    }

    /// Returns whether the process that a fault has ended is gone and the node is released, so that any new
    /// exit is that of its successor.
    pub(super) fn is_starting_again(&self, seen: &NodeObserved, conditions: Conditions<'_>) -> bool {
        let is_gone = match conditions.failing_disk() {
            Some(FailingDisk::Active) => false,
            Some(FailingDisk::Healing) => self.has_exited_with_failing_disk,
            None => self.is_still_killed && self.is_down_as_asked(),
        };
        is_gone && !seen.is_kept_down
    }

    /// Returns whether a failing disk explains an exit that this step shows. It excuses only the process that
    /// has run with it, because the next one has a working disk.
    fn see_failing_disk(&mut self, seen: &NodeObserved, stage: Option<FailingDisk>) -> bool {
        self.restarts_with_failing_disk = match stage {
            Some(FailingDisk::Active) => self.restarts,
            Some(FailingDisk::Healing) => self.restarts_with_failing_disk,
            None => None,
        };
        self.has_exited_with_failing_disk =
            (stage.is_some() && seen.ending.is_some() && !seen.are_exits_unknown)
                || (stage == Some(FailingDisk::Healing) && self.has_exited_with_failing_disk);
        let was_exposed = self.up && stage.is_some() && self.restarts_with_failing_disk == self.restarts;
        if was_exposed && !seen.up {
            self.restarts_when_kept_down = self.restarts;
        }
        was_exposed && (!seen.up || self.has_restarted(seen))
    }

    pub fn has_restarted(&self, seen: &NodeObserved) -> bool {
        seen.up && self.restarts.is_some_and(|before| seen.restarts > before)
    }

    /// Returns whether a user has asked for the node's restart since the last step.
    pub fn is_restarted_manually(&self, seen: &NodeObserved) -> bool {
        self.restarts_by_hand.is_some_and(|before| seen.restarts_by_hand > before)
    }

    /// Returns which of the node's own process and its sidecars have exited since the last step.
    pub fn newly_exited<'a>(&self, seen: &'a NodeObserved) -> impl Iterator<Item = &'a str> + use<'a> {
        let new = exits::after(self.last_exit_id, &seen.exits).iter();
        new.filter(|new| new.exit.child_of.is_none()).map(|new| new.exit.process.as_str())
    }

    /// Returns the exits since the last step. Exits from before the node was first seen running, or before
    /// its exits were first known, do not belong to this run.
    pub(super) fn new_exits<'a>(&mut self, seen: &'a NodeObserved) -> &'a [ExitObserved] {
        let new = exits::after(self.last_exit_id, &seen.exits);
        self.last_exit_id = new.last().map(|newest| newest.id).or(self.last_exit_id);
        let are_earlier = !self.was_up || self.awaits_earlier_exits;
        self.awaits_earlier_exits = are_earlier && seen.are_exits_unknown;
        if are_earlier { &[] } else { new }
    }

    /// Records the first crash or unexpected exit. It counts at once, because the node may keep running for a
    /// long time while its other processes are shut down.
    fn see_exits(&mut self, now_ms: u64, new_exits: &[ExitObserved], is_expected: bool) {
        for ExitObserved { exit, .. } in new_exits {
            if exit.is_crash_in_shutdown() || (exit.cause == ExitCause::ByItself && !is_expected) {
                self.exit.get_or_insert_with(|| Exit::of_process(now_ms, exit));
            }
        }
    }

    /// Records one step. `stays_down` says whether a fault still keeps the node down after it.
    pub(super) fn see(
        &mut self,
        log: &mut Log,
        seen: &NodeObserved,
        new_exits: &[ExitObserved],
        conditions: Conditions<'_>,
        stays_down: bool,
    ) {
        let is_starting_again = self.is_starting_again(seen, conditions);
        // The kubelet may restart a container so quickly that only the recorded exit shows its crash.
        if is_starting_again
            && let Some(ExitObserved { exit, .. }) =
                new_exits.iter().find(|new| new.exit.cause == ExitCause::ByItself)
        {
            self.exit.get_or_insert(Exit { is_at_start: true, ..Exit::of_process(log.now_ms, exit) });
        }
        let is_ended =
            self.see_failing_disk(seen, conditions.failing_disk()) || conditions.is(Condition::Down);
        self.see_return(log, seen);
        let restarted = self.has_restarted(seen);
        let went = self.up && !seen.up;
        let is_asked_by_others = seen.is_kept_down || self.is_restarted_manually(seen);
        self.restarts_by_hand = Some(seen.restarts_by_hand);
        let is_asked = is_ended || is_asked_by_others;
        if is_asked || restarted || !seen.up || conditions.is(Condition::PartlyDown) {
            self.interrupted_at_ms = Some(log.now_ms);
        }
        if is_asked && self.ended.is_none() {
            self.ended = Some(Ended::Asked);
        }
        let is_expected = matches!(self.ended, Some(Ended::Asked | Ended::AsAsked));
        if is_expected && (restarted || !seen.up) {
            self.ended = Some(Ended::AsAsked);
        }
        // The exit of a node that was down is known already.
        if self.up && (restarted || went) && !is_ended {
            // The faults of this run are then not all that happened to the chain.
            self.exited_at_ms = Some(log.now_ms);
        }
        if self.was_up && went && is_expected {
            log.note(TimelineKind::NodeDown, format!("{} is down due to a fault", self.name));
        } else if self.was_up && (restarted || went) && !is_expected {
            let how = match seen.ending {
                _ if restarted => "exited and was restarted without a fault",
                Some(_) => "exited without a fault",
                None => "is no longer seen running",
            };
            log.note(TimelineKind::NodeDown, format!("{} {how}", self.name));
        } else if self.was_up && !self.up && seen.up {
            log.note(TimelineKind::NodeUp, format!("{} runs again", self.name));
        }
        // Without a working disk, the node's other processes may crash in their shutdown, too.
        if conditions.failing_disk().is_none() {
            self.see_exits(log.now_ms, new_exits, is_expected && !conditions.is(Condition::Signalled));
        } else if !is_starting_again && self.ended != Some(Ended::ByItself) {
            for new in new_exits {
                self.excused_exits.add(&new.exit);
            }
        }
        if self.overdue_process.is_none() && !conditions.is(Condition::MayHang) {
            let mut exits = new_exits.iter().map(|new| &new.exit);
            self.overdue_process = exits.find(|exit| exit.cause == ExitCause::GraceExpired).cloned();
        }
        let unknown = || restarted.then(|| ExitStatus::Other("it was started again".to_owned()));
        let ending = seen.ending.clone().filter(|_| !seen.up).or_else(unknown);
        if let Some(how) = ending.filter(|_| self.was_up && !is_expected) {
            self.ended = Some(Ended::ByItself);
            self.exit.get_or_insert_with(|| Exit::new(log.now_ms, how));
        }
        if let Some(how) = &seen.crash_in_shutdown {
            self.exit
                .get_or_insert_with(|| Exit { is_in_shutdown: true, ..Exit::new(log.now_ms, how.clone()) });
        }
        if let Some(exit) = &mut self.exit {
            exit.find_process(&seen.exits);
        }
        if seen.up && !stays_down && !is_asked_by_others && self.ended != Some(Ended::Asked) {
            self.ended = None;
        }
        self.stays_down_since_ms = seen.stays_down.then(|| self.stays_down_since_ms.unwrap_or(log.now_ms));
        self.up = seen.up;
        self.was_up |= seen.up;
        if seen.up {
            // A new operator counts some restarts only when their agent has reported.
            self.restarts = self.restarts.max(Some(seen.restarts));
        }
        self.following = seen.following;
        if !seen.following {
            self.outran_stream = seen.outruns_stream;
        }
    }
}
