//! How long a command waits for a testnet's first final block.

use std::time::Duration;

use netsplit_plan::{Genesis, experiment::limits::MAX_UNFINAL_BLOCKS};
use netsplit_proto::control::Testnet as State;
use tokio::time::Instant;

use crate::units;

/// How much a Chain's `setup` may add to the default limit. Its pod may wait for an image for ever.
const SETUP_LIMIT: Duration = Duration::from_mins(15);

#[derive(Clone, Copy, Debug)]
pub struct StartTimeout {
    pub limit: Duration,
    /// Whether the limit restarts at each new head. The default limit does, because a chain with epochs
    /// finalizes its first block only after many others. A limit that the user has set counts from the start.
    follows_head: bool,
}

impl StartTimeout {
    pub fn new(given: Option<units::Duration>, default: Duration) -> Self {
        Self { limit: given.map_or(default, |given| given.0), follows_head: given.is_none() }
    }

    pub fn begin(self, now: Instant) -> Deadline {
        Deadline {
            start_timeout: self,
            at: now + self.limit,
            head: 0,
            has_failed_call: false,
            is_in_setup: false,
        }
    }
}

/// Returns the time until the testnet's genesis, if that is still ahead.
pub fn time_to_genesis(state: &State) -> Option<Duration> {
    Genesis::at(state.genesis_time).remaining(netsplit_engine::unix_ms())
}

#[derive(Debug)]
pub struct Deadline {
    start_timeout: StartTimeout,
    pub at: Instant,
    /// The highest head so far.
    head: u64,
    /// Whether a call of the Chain has failed since that head. The blocks may then be final, but unreadable.
    has_failed_call: bool,
    is_in_setup: bool,
}

impl Deadline {
    /// Moves the deadline until the end of `setup` and until the genesis, and while the head advances and no node has
    /// a new final block yet.
    pub fn update(&mut self, state: &State, now: Instant) {
        let was_in_setup = std::mem::replace(&mut self.is_in_setup, state.is_in_setup);
        if self.start_timeout.follows_head && was_in_setup != state.is_in_setup {
            let setup = if state.is_in_setup { SETUP_LIMIT } else { Duration::ZERO };
            self.at = now + setup + self.start_timeout.limit;
        }
        let head = state.nodes.iter().map(|node| node.height).max().unwrap_or(0);
        let awaits_first_step = state.nodes.iter().all(|node| node.final_height <= state.resumed_height);
        // If the head is further ahead than this, finality is stuck rather than waiting for the end of an
        // epoch.
        let is_in_reach = head.saturating_sub(state.resumed_height) <= MAX_UNFINAL_BLOCKS;
        // The first height that the nodes report does not count as an advance.
        let has_advanced = self.head > 0 && head > self.head;
        self.has_failed_call |= !state.problem.is_empty() && !state.is_connection_refused;
        let is_undisturbed = has_advanced && !std::mem::take(&mut self.has_failed_call);
        if self.start_timeout.follows_head && is_undisturbed && awaits_first_step && is_in_reach {
            self.at = now + self.start_timeout.limit;
        }
        if let Some(left) = time_to_genesis(state).filter(|_| self.start_timeout.follows_head) {
            self.at = now + left + self.start_timeout.limit;
        }
        self.head = self.head.max(head);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_proto::control::Node;

    use super::*;

    const LIMIT: Duration = Duration::from_mins(1);

    /// Returns the deadline in seconds after one node has reported these pairs of head and final height, at
    /// one pair per second.
    fn deadline(given: Option<Duration>, heights: &[(u64, u64)]) -> u64 {
        let start = Instant::now();
        let mut deadline = StartTimeout::new(given.map(units::Duration), LIMIT).begin(start);
        for (second, &(height, final_height)) in (1..).zip(heights) {
            let nodes = vec![Node { height, final_height, ..Node::default() }, Node::default()];
            deadline.update(&State { nodes, ..State::default() }, start + Duration::from_secs(second));
        }
        (deadline.at - start).as_secs()
    }

    #[test]
    fn a_new_head_does_not_move_the_deadline_while_a_call_keeps_failing() {
        let start = Instant::now();
        let mut deadline = StartTimeout::new(None, LIMIT).begin(start);
        for (second, problem) in (0..20).zip(["", "results are not kept"].into_iter().cycle()) {
            let nodes = vec![Node { height: 1 + second / 2, ..Node::default() }];
            let state = State { nodes, problem: problem.to_owned(), ..State::default() };
            deadline.update(&state, start + Duration::from_secs(second));
        }
        assert_eq!(deadline.at, start + LIMIT);
    }

    #[test]
    fn only_the_default_limit_counts_from_the_end_of_the_ceremony() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        for (given, expected) in [(None, [961, 961, 160, 160]), (Some(units::Duration(LIMIT)), [60; 4])] {
            let mut deadline = StartTimeout::new(given, LIMIT).begin(start);
            let deadlines =
                [(1, true), (50, true), (100, false), (110, false)].map(|(second, is_in_setup)| {
                    deadline.update(&State { is_in_setup, ..State::default() }, at(second));
                    deadline.at
                });
            assert_eq!(deadlines, expected.map(at));
        }
    }

    #[test]
    fn only_the_default_limit_counts_from_the_genesis() {
        let start = Instant::now();
        for given in [None, Some(units::Duration(LIMIT))] {
            let mut deadline = StartTimeout::new(given, LIMIT).begin(start);
            deadline.update(&State { genesis_time: u32::MAX.into(), ..State::default() }, start);
            assert_eq!(deadline.at > start + LIMIT, given.is_none());
        }
    }

    #[test]
    fn the_default_limit_counts_from_the_last_new_head_before_the_first_final_block() {
        let advancing = [(1, 0), (2, 0), (3, 0), (3, 0)];
        assert_eq!(deadline(None, &advancing), 63);
        assert_eq!(deadline(Some(LIMIT), &advancing), 60);
        assert_eq!(deadline(None, &[(1, 0), (1, 0)]), 60);
        assert_eq!(deadline(None, &[(1, 0), (2, 1), (3, 2)]), 60, "only the other node is behind");
        assert_eq!(deadline(None, &[(1, 0), (MAX_UNFINAL_BLOCKS + 1, 0)]), 60);
    }
}
