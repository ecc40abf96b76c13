//! Evaluates one of a Chain's `checks` on one node.

use std::sync::Arc;

use futures::future::join_all;
use netsplit_chain_api::{ChainClient, Inspector};
use netsplit_plan::experiment::Answer;
use netsplit_spec::checks::OfChain;

/// The progress of a check on one node. With `eachBlock`, it moves up through the blocks for which the check is true.
pub(super) struct Walk {
    node: usize,
    client: Arc<dyn ChainClient>,
    /// The lowest height at which the check has not been true yet.
    next: u64,
    /// The node's final height in the first round. Later blocks are left out, because the check may trail the chain.
    last: Option<u64>,
    /// Whether the check has been false at `next`. It then stays false if the node prunes that block.
    was_false: bool,
    /// Whether a check without `eachBlock` has been true. The nodes need not meet it at the same moment.
    was_true: bool,
    /// The highest final height of any node when the check began.
    reached: u64,
    rounds: usize,
}

impl Walk {
    pub fn new(node: usize, client: Arc<dyn ChainClient>, first: u64, reached: u64) -> Self {
        Self {
            node,
            client,
            next: first.max(1),
            last: None,
            was_false: false,
            was_true: false,
            reached,
            rounds: 0,
        }
    }

    /// Returns the node's answer in one round.
    pub async fn answer(&mut self, inspector: &dyn Inspector, check: &OfChain) -> Answer {
        if self.was_true {
            return Answer::Truth(true);
        }
        if !check.each_block {
            let answer = self.ask_with_witness(inspector, check).await;
            self.was_true = answer == Answer::Truth(true);
            return answer;
        }
        let last = match self.last {
            Some(last) => last,
            None => match self.client.status().await {
                // With at least one block to check, the check cannot pass without a call.
                Ok(state) => *self.last.insert(state.final_height.max(self.next)),
                Err(error) => return Answer::Unanswered(error.with_causes()),
            },
        };
        while self.next <= last {
            match inspector.evaluate_check(&check.name, self.node, self.node, self.next).await {
                Answer::Truth(true) => (self.next, self.was_false) = (self.next + 1, false),
                Answer::Truth(false) => {
                    self.was_false = true;
                    return Answer::FalseAt(self.next);
                }
                other => match self.lowest_above_next().await {
                    Some(_) if self.was_false => return Answer::FalseAt(self.next),
                    Some(lowest) => self.next = lowest,
                    None => return other,
                },
            }
        }
        Answer::Truth(true)
    }

    /// Asks the node itself and one of the check's witnesses. These take turns, so that the work of a round grows only
    /// with the number of nodes.
    async fn ask_with_witness(&mut self, inspector: &dyn Inspector, check: &OfChain) -> Answer {
        let others: Vec<usize> = check.witnesses.iter().copied().filter(|it| *it != self.node).collect();
        let witness = (self.node + self.rounds).checked_rem(others.len()).map(|turn| others[turn]);
        self.rounds += 1;
        let ask = |asked| inspector.evaluate_check(&check.name, asked, self.node, self.reached);
        let answers = join_all([self.node].into_iter().chain(witness).map(ask)).await;
        // A node that gives no usable answer might have said that the check holds.
        let rank = |answer: &Answer| match answer {
            Answer::Truth(true) => 0,
            Answer::Truth(false) => 2,
            _ => 1,
        };
        answers.into_iter().min_by_key(rank).expect("the node itself is always asked")
    }

    /// Returns the height of the node's oldest block, if it has pruned or skipped the next one.
    async fn lowest_above_next(&self) -> Option<u64> {
        self.client.status().await.ok()?.lowest_height.filter(|lowest| *lowest > self.next)
    }
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::{BlockStream, BlocksQuery, ClientError, NodeState};
    use parking_lot::Mutex;

    use super::*;

    /// A node with a character for each block from height 1: the check is true (`t`) or false (`f`) for it, the call
    /// fails (`e`), or the block is pruned (`-`). The witness `n` answers with the character that is `n` places further.
    struct Node(Mutex<&'static str>);

    #[async_trait::async_trait]
    impl ChainClient for Node {
        fn node(&self) -> &'static str {
            "a"
        }

        async fn status(&self) -> Result<NodeState, ClientError> {
            let blocks = *self.0.lock();
            let lowest_height = Some(blocks.matches('-').count() as u64 + 1);
            Ok(NodeState { final_height: blocks.len() as u64, lowest_height, ..NodeState::default() })
        }

        async fn blocks(&self, _: BlocksQuery) -> Result<BlockStream, ClientError> {
            unreachable!()
        }
    }

    #[async_trait::async_trait]
    impl Inspector for Node {
        fn check(&self, _: &str) -> Result<(), String> {
            unreachable!()
        }

        async fn evaluate(&self, _: &str, _: &[usize]) -> Vec<Answer> {
            unreachable!()
        }

        async fn evaluate_check(&self, _: &str, asked: usize, _: usize, height: u64) -> Answer {
            match self.0.lock().as_bytes().get(height as usize - 1 + asked) {
                Some(truth @ (b't' | b'f')) => Answer::Truth(*truth == b't'),
                _ => Answer::Unusable(String::new()),
            }
        }

        async fn scrape(&self, _: usize, _: Option<&str>) -> Result<String, ClientError> {
            unreachable!()
        }
    }

    fn check(each_block: bool, witnesses: &[usize]) -> OfChain {
        OfChain { name: String::new(), about: None, each_block, witnesses: witnesses.to_vec() }
    }

    #[tokio::test]
    async fn the_witnesses_take_turns_and_one_true_answer_is_enough() {
        let (yes, no, unusable) =
            (Answer::Truth(true), Answer::Truth(false), Answer::Unusable(String::new()));
        for (answers, expected) in [
            ("fff", [&no, &no]),
            ("fft", [&no, &yes]),
            ("etf", [&yes, &yes]),
            ("fef", [&unusable, &no]),
            ("eff", [&unusable, &unusable]),
        ] {
            let node = Arc::new(Node(Mutex::new(answers)));
            let mut walk = Walk::new(0, node.clone(), 1, 1);
            for expected in expected {
                assert_eq!(walk.answer(&*node, &check(false, &[0, 1, 2])).await, *expected, "{answers}");
            }
        }
    }

    #[tokio::test]
    async fn a_node_that_has_met_a_check_is_not_asked_again() {
        let check = check(false, &[]);
        let node = Arc::new(Node(Mutex::new("")));
        let mut walk = Walk::new(0, node.clone(), 1, 1);
        for (truth, expected) in [("f", false), ("t", true), ("f", true)] {
            *node.0.lock() = truth;
            assert_eq!(walk.answer(&*node, &check).await, Answer::Truth(expected));
        }
    }

    #[tokio::test]
    async fn each_block_of_the_run_that_the_node_has_must_pass() {
        let cases: [(&[&str], Answer); 9] = [
            (&["fttt"], Answer::Truth(true)),
            (&["ttft"], Answer::FalseAt(3)),
            (&["tttf"], Answer::FalseAt(4)),
            (&["tttf", "ttttf"], Answer::Truth(true)),
            (&["--tt"], Answer::Truth(true)),
            (&["--ft"], Answer::FalseAt(3)),
            (&["tftt", "--tt"], Answer::FalseAt(2)),
            (&["ttet"], Answer::Unusable(String::new())),
            (&["t"], Answer::Unusable(String::new())),
        ];
        let check = check(true, &[]);
        for (rounds, expected) in cases {
            let node = Arc::new(Node(Mutex::new("")));
            let mut walk = Walk::new(0, node.clone(), 2, 2);
            let mut answer = None;
            for blocks in rounds {
                *node.0.lock() = blocks;
                answer = Some(walk.answer(&*node, &check).await);
            }
            assert_eq!(answer, Some(expected), "{rounds:?}");
        }
    }
}
