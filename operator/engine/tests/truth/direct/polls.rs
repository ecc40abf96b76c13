//! Reads a declared chain as the engine does: with polls for blocks, requests for the status, and audits.
//!
//! The rules and times follow `chains/declared/src/node/follower.rs` and the crate `observe`. Only the call for
//! a node's heights takes time, and the blocks themselves are read at once.

use std::collections::BTreeMap;

use netsplit_plan::experiment::{FinalBlock, NodeObserved, limits::MUTE_MS};

use crate::{
    chain::{Api, Chain, Heights},
    world::{NODES, STEP_MS},
};

const POLL_MS: u64 = 50;
/// The time of the first poll in each step.
const FIRST_POLL_MS: u64 = 10;
const STATUS_MS: u64 = 500;
const AUDIT_PAUSE_MS: u64 = 200;
const TIMEOUT_MS: u64 = 2_000;
/// A block gets the time of its poll only if the poll before it was sent within this time.
const RECENT_MS: u64 = 500;
/// The longest pause before a broken stream is opened again.
pub const RECONNECT_MS: u64 = 500;

/// A call for a node's heights.
#[derive(Clone, Copy)]
struct Call {
    node: usize,
    asked_ms: u64,
    /// The heights that a slow node has read, but not sent yet.
    read: Option<Heights>,
}

#[derive(Clone, Copy)]
enum Reply {
    Pending,
    Failed,
    Answered(Heights),
}

impl Call {
    fn new(node: usize, asked_ms: u64) -> Self {
        Self { node, asked_ms, read: None }
    }

    fn reply(&mut self, chain: &Chain, now_ms: u64) -> Reply {
        let slow = chain.world.declared.as_ref().and_then(|declared| declared.slow_polls.as_ref());
        let slow =
            slow.filter(|slow| slow.nodes.contains(&self.node) && slow.during.contains(&self.asked_ms));
        match chain.api(self.node, now_ms) {
            Api::Refuses => Reply::Failed,
            _ if now_ms >= self.asked_ms + TIMEOUT_MS => Reply::Failed,
            Api::Hangs => Reply::Pending,
            Api::Answers(heights) => match slow {
                Some(slow) if now_ms < self.asked_ms + slow.delay_ms => {
                    self.read = self.read.or(slow.is_stale.then_some(heights));
                    Reply::Pending
                }
                _ => Reply::Answered(self.read.unwrap_or(heights)),
            },
        }
    }
}

/// What the observer knows of one node.
pub struct Reader {
    node: usize,
    is_following: bool,
    poll: Option<Call>,
    next_poll_ms: u64,
    backoff_ms: u64,
    /// When the last poll of the open stream was sent.
    caught_up_ms: Option<u64>,
    /// For each final height, when the last poll that returned it was sent.
    polled_ms: BTreeMap<u64, u64>,
    /// The highest heights that the stream or the last status has shown.
    read: Heights,
    new_blocks: Vec<FinalBlock>,
    status: Option<Call>,
    asked_ms: u64,
    /// When the last answered request for the status was sent.
    pub answered_ms: u64,
    /// The heights in that answer.
    pub told: Heights,
}

impl Reader {
    fn new(chain: &Chain, node: usize) -> Self {
        let heights = chain.nodes[node].shown();
        Self {
            node,
            is_following: true,
            poll: None,
            next_poll_ms: 0,
            backoff_ms: POLL_MS,
            caught_up_ms: None,
            polled_ms: BTreeMap::new(),
            read: heights,
            new_blocks: Vec::new(),
            status: None,
            asked_ms: 0,
            answered_ms: 0,
            told: heights,
        }
    }

    fn follow(&mut self, chain: &Chain, now_ms: u64) {
        if now_ms < self.next_poll_ms {
            return;
        }
        let mut call = self.poll.take().unwrap_or(Call::new(self.node, now_ms));
        match call.reply(chain, now_ms) {
            Reply::Pending => self.poll = Some(call),
            Reply::Failed => {
                self.is_following = false;
                self.caught_up_ms = None;
                self.next_poll_ms = now_ms + self.backoff_ms;
                self.backoff_ms = (2 * self.backoff_ms).min(RECONNECT_MS);
            }
            // The first call only opens the stream.
            Reply::Answered(_) if !self.is_following => self.is_following = true,
            Reply::Answered(heights) => self.read_up_to(chain, heights.last_final, call.asked_ms, now_ms),
        }
    }

    fn read_up_to(&mut self, chain: &Chain, last_final: u64, asked_ms: u64, now_ms: u64) {
        let was_caught_up =
            self.caught_up_ms.replace(asked_ms).is_some_and(|at_ms| asked_ms < at_ms + RECENT_MS);
        while self.polled_ms.last_key_value().is_some_and(|(height, _)| *height > last_final) {
            self.polled_ms.pop_last();
        }
        self.polled_ms.insert(last_final, asked_ms);
        for height in self.read.last_final + 1..=last_final {
            let last_without = self.polled_ms.range(..height).next_back();
            self.new_blocks.push(FinalBlock {
                height,
                id: chain.block_name(self.node, height),
                at_ms: now_ms,
                is_timed_on_arrival: !was_caught_up,
                is_polled: true,
                poll_lag_ms: last_without.map_or(0, |(_, asked_ms)| now_ms - asked_ms),
                ..FinalBlock::default()
            });
            self.read = Heights { last_final: height, head: self.read.head.max(height) };
            self.backoff_ms = POLL_MS;
        }
    }

    fn request_status(&mut self, chain: &Chain, now_ms: u64) {
        if self.status.is_none() && now_ms >= self.asked_ms + STATUS_MS {
            self.asked_ms = now_ms;
            self.status = Some(Call::new(self.node, now_ms));
        }
        let Some(mut call) = self.status.take() else { return };
        match call.reply(chain, now_ms) {
            Reply::Pending => self.status = Some(call),
            Reply::Failed => {}
            Reply::Answered(heights) => {
                self.answered_ms = call.asked_ms;
                self.told = heights;
                self.read.head = heights.head;
            }
        }
    }

    /// Returns the part of a node's observation that comes from its API.
    pub fn observe(&mut self, now_ms: u64) -> NodeObserved {
        let has_read_all = self.told.last_final <= self.read.last_final;
        let unfinal_blocks = self.read.head.saturating_sub(self.told.last_final.max(self.read.last_final));
        let is_mute = self.asked_ms > self.answered_ms && self.answered_ms + MUTE_MS <= now_ms;
        NodeObserved {
            following: self.is_following,
            is_mute,
            is_silent: is_mute && !self.is_following,
            answered_at_ms: Some(self.answered_ms),
            final_height: self.read.last_final,
            read_until_ms: Some(if has_read_all { self.answered_ms } else { 0 }),
            unread_head: (!has_read_all).then_some(self.told.last_final + unfinal_blocks),
            unfinal_blocks,
            new_blocks: std::mem::take(&mut self.new_blocks),
            ..NodeObserved::default()
        }
    }
}

pub struct Polls {
    pub readers: [Reader; NODES],
    /// The calls of the current audit.
    audit: Option<[(Call, Reply); NODES]>,
    /// When the next audit begins, if the judge wants one.
    next_audit_ms: Option<u64>,
    /// The nodes that have answered the last audit, with their final heights.
    audited: Option<Vec<(usize, u64)>>,
}

impl Polls {
    pub fn new(chain: &Chain) -> Self {
        let readers = std::array::from_fn(|node| Reader::new(chain, node));
        Self { readers, audit: None, next_audit_ms: None, audited: None }
    }

    /// Makes the calls of the step that ends at `until_ms`. Call this before the chain advances, because the
    /// step's block comes after its last poll.
    pub fn advance(&mut self, chain: &Chain, until_ms: u64) {
        for now_ms in (until_ms - STEP_MS + FIRST_POLL_MS..until_ms).step_by(POLL_MS as usize) {
            for reader in &mut self.readers {
                reader.follow(chain, now_ms);
                reader.request_status(chain, now_ms);
            }
            if self.next_audit_ms.is_some_and(|at_ms| at_ms <= now_ms) {
                self.ask_all(chain, now_ms);
            }
        }
    }

    /// Returns whether a block that is not reported yet was read more than one step after it became final.
    pub fn has_late_block(&self, chain: &Chain) -> bool {
        self.readers.iter().any(|reader| {
            reader.new_blocks.first().is_some_and(|block| {
                let mut finals = chain.history.finals[reader.node].iter();
                finals.any(|(height, at_ms)| *height == block.height && at_ms + STEP_MS < block.at_ms)
            })
        })
    }

    /// Continues the audit, which waits for its slowest node.
    fn ask_all(&mut self, chain: &Chain, now_ms: u64) {
        let is_pending = |reply: &Reply| matches!(reply, Reply::Pending);
        let calls = self
            .audit
            .get_or_insert_with(|| std::array::from_fn(|node| (Call::new(node, now_ms), Reply::Pending)));
        for (call, reply) in calls.iter_mut().filter(|(_, reply)| is_pending(reply)) {
            *reply = call.reply(chain, now_ms);
        }
        if let Some(calls) = self.audit.take_if(|calls| !calls.iter().any(|(_, reply)| is_pending(reply))) {
            let answer = |(call, reply): (Call, Reply)| match reply {
                Reply::Answered(heights) => Some((call.node, heights.last_final)),
                Reply::Pending | Reply::Failed => None,
            };
            self.audited = Some(calls.into_iter().filter_map(answer).collect());
            self.next_audit_ms = Some(now_ms + AUDIT_PAUSE_MS);
        }
    }

    /// Starts or stops the audits.
    pub fn set_auditing(&mut self, is_wanted: bool) {
        if is_wanted {
            self.next_audit_ms.get_or_insert(0);
        } else {
            (self.audit, self.next_audit_ms, self.audited) = (None, None, None);
        }
    }

    /// Returns the answers of an audit that has ended since the last call.
    pub fn take_audit(&mut self) -> Option<Vec<(usize, u64)>> {
        self.audited.take()
    }
}
