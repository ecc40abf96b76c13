//! Decides which problems of a starting testnet are printed, and when.

use std::time::Duration;

use netsplit_proto::control::Testnet as State;
use tokio::time::Instant;

/// The minimum time between two printed problems, because a problem's text may change with each attempt.
const BETWEEN_PROBLEMS: Duration = Duration::from_secs(3);
/// How long after its last occurrence a problem may still explain a failure. A call that keeps timing out is a
/// problem only between its attempts.
const PROBLEM_LASTS: Duration = Duration::from_secs(8);
/// Most nodes have opened their port by this time, so a refusal that lasts longer is worth a line.
const USUAL_OPENING: Duration = Duration::from_secs(10);
const NOT_LISTENING: &str = "a node has not opened its port yet; if it never does, `netsplit chain check FILE` shows where it listens";

#[derive(Debug, Default)]
pub struct StartProblems {
    began: Option<Instant>,
    recent: Option<Recent>,
    printed: String,
    quiet_until: Option<Instant>,
}

#[derive(Debug)]
struct Recent {
    text: String,
    at: Instant,
    is_withheld: bool,
}

impl StartProblems {
    /// Records the problem of a state, and returns it if it should be printed now. A refused connection is
    /// withheld, because every node refuses connections until it has started. If that takes long, a hint is
    /// returned in its place.
    pub fn see<'a>(&mut self, state: &'a State, now: Instant) -> Option<&'a str> {
        if state.problem.is_empty() {
            self.recent.take_if(|recent| now > recent.at + PROBLEM_LASTS);
        } else {
            let is_withheld = state.is_connection_refused;
            self.recent = Some(Recent { text: state.problem.clone(), at: now, is_withheld });
        }
        let is_late = now >= *self.began.get_or_insert(now) + USUAL_OPENING;
        let shown = match self.withheld() {
            Some(_) if is_late => NOT_LISTENING,
            Some(_) => "",
            None => state.problem.as_str(),
        };
        if shown == self.printed || self.quiet_until.is_some_and(|until| now < until) {
            return None;
        }
        shown.clone_into(&mut self.printed);
        if shown.is_empty() {
            return None;
        }
        self.quiet_until = Some(now + BETWEEN_PROBLEMS);
        Some(shown)
    }

    /// Removes and returns the recent problem, to explain a timeout. The text is empty if there is none.
    pub fn take_recent(&mut self) -> String {
        self.recent.take().map_or_default(|recent| recent.text)
    }

    /// Returns the recent problem if it was withheld.
    pub fn withheld(&self) -> Option<&str> {
        self.recent.as_ref().filter(|recent| recent.is_withheld).map(|recent| recent.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(problem: &str, is_connection_refused: bool) -> State {
        State { problem: problem.to_owned(), is_connection_refused, ..State::default() }
    }

    #[test]
    fn a_refused_connection_is_kept_for_a_failure_and_other_problems_are_printed_once() {
        let (mut problems, now) = (StartProblems::default(), Instant::now());
        assert_eq!(problems.see(&state("refused", true), now), None);
        assert_eq!(problems.withheld(), Some("refused"));
        assert_eq!(problems.take_recent(), "refused");
        assert_eq!(problems.withheld(), None, "the message of the timeout has it already");

        assert_eq!(problems.see(&state("no such method", false), now), Some("no such method"));
        assert_eq!(problems.see(&state("no such method", false), now + 2 * BETWEEN_PROBLEMS), None);
        assert_eq!(problems.withheld(), None);
    }

    #[test]
    fn a_lasting_refusal_gets_one_hint() {
        let (mut problems, now) = (StartProblems::default(), Instant::now());
        assert_eq!(problems.see(&state("refused", true), now), None);
        let later = now + USUAL_OPENING;
        assert_eq!(problems.see(&state("refused", true), later), Some(NOT_LISTENING));
        assert_eq!(problems.see(&state("", false), later + BETWEEN_PROBLEMS), None);
        assert_eq!(problems.see(&state("refused", true), later + 2 * BETWEEN_PROBLEMS), None);
        assert_eq!(problems.withheld(), Some("refused"));
    }

    #[test]
    fn an_old_refusal_explains_nothing() {
        let (mut problems, now) = (StartProblems::default(), Instant::now());
        problems.see(&state("refused", true), now);
        problems.see(&state("", false), now + PROBLEM_LASTS);
        assert_eq!(problems.withheld(), Some("refused"));
        problems.see(&state("", false), now + 2 * PROBLEM_LASTS);
        assert_eq!(problems.withheld(), None);
    }
}
