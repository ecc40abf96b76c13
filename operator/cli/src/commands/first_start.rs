//! Measures how long the nodes of a new testnet take from their launch to their first block.

use std::time::Duration;

use netsplit_proto::control::{NodeState, Testnet as State};
use tokio::time::Instant;

use super::start_timeout::time_to_genesis;

/// The time excludes the ceremony, the start of pods, and the waits for the genesis and for finality, because a
/// restart has none of them.
#[derive(Debug, Default)]
pub struct FirstStart {
    /// The time so far, or `None` until all nodes are launched.
    pub lasted: Option<Duration>,
    /// The time of the previous state, if a node was starting in it.
    starting_at: Option<Instant>,
}

impl FirstStart {
    pub fn see(&mut self, state: &State, now: Instant) {
        if state.nodes.is_empty() || state.nodes.iter().any(|node| node.state() != NodeState::Running) {
            self.starting_at = None;
            return;
        }
        *self.lasted.get_or_insert_default() += self.starting_at.map_or(Duration::ZERO, |at| now - at);
        // A node's `height` is that of its next block, and 0 until it has answered.
        let started_height = if time_to_genesis(state).is_some() { 1 } else { 2 };
        self.starting_at = state.nodes.iter().any(|node| node.height < started_height).then_some(now);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_proto::control::Node;

    use super::*;

    #[test]
    fn only_the_time_in_which_a_launched_node_is_awaited_counts() {
        const FUTURE: u64 = u32::MAX as u64;
        let began = Instant::now();
        let mut first_start = FirstStart::default();
        let steps = [
            (0, NodeState::Starting, 0, 0),
            (10, NodeState::Running, 0, FUTURE),
            (13, NodeState::Running, 1, FUTURE),
            (30, NodeState::Running, 1, 1),
            (32, NodeState::Running, 2, 1),
            (90, NodeState::Running, 9, 1),
        ];
        let seconds = steps.map(|(second, state, height, genesis_time)| {
            let nodes = [NodeState::Running, state]
                .map(|state| Node { state: state.into(), height, ..Node::default() })
                .into();
            first_start
                .see(&State { nodes, genesis_time, ..State::default() }, began + Duration::from_secs(second));
            first_start.lasted.map(|time| time.as_secs())
        });
        assert_eq!(seconds, [None, Some(0), Some(3), Some(3), Some(5), Some(5)]);
    }
}
