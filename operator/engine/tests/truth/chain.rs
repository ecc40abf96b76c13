//! A chain of five nodes. A block is made while a quorum of validators runs on one side of every split, and the
//! nodes on that side get it.

mod processes;

use std::ops::Range;

use netsplit_chain_api::Id;

pub use self::processes::{Api, Heights};
use crate::{
    history::{Fate, History, Transfer},
    world::{
        BLOCK_MS, Defect, Ending, Exit, Load, NODES, Process, QUORUM, Sidecar, Stop, VALIDATORS, What, World,
    },
};

/// The height of the last block that was final before the run.
pub const FIRST_HEIGHT: u64 = 20;

#[derive(Clone, Copy, Default)]
pub struct Node {
    /// The height of the node's highest final block.
    pub height: u64,
    /// The height of the node's highest block, final or not.
    pub head: u64,
    /// Whether a fault has stopped the node's process.
    pub is_killed: bool,
    pub is_crashed: bool,
    pub is_paused: bool,
    pub restarts: u32,
    started_ms: u64,
    /// How the process exited, if the node is down after a shutdown.
    shutdown: Option<Ending>,
    /// The height above which the node's blocks form a branch of its own.
    strays_above: Option<u64>,
    /// How long the node has been shutting down.
    stopping_ms: u64,
    /// How long its disk has been failing.
    failing_ms: u64,
    /// The process that a fault has stopped while the other one runs.
    stopped: Option<(Process, Stop)>,
    /// The number of blocks that the node has yet to execute again from its own data.
    to_replay: u64,
    /// The number of blocks that the node has lost, and has yet to fetch again.
    to_fetch: u64,
    /// The number of blocks that the sidecar which serves the API has yet to fetch from the node.
    unknown_to_sidecar: u64,
}

impl Node {
    pub fn is_up(self) -> bool {
        !self.is_killed && !self.is_crashed
    }

    pub fn answers(self) -> bool {
        self.is_up() && !self.is_paused
    }

    pub fn ending(self) -> Option<Ending> {
        (!self.is_up()).then_some(self.shutdown.unwrap_or(Ending::KILLED))
    }
}

pub struct Chain {
    pub world: World,
    /// The height of the highest block, final or not.
    pub top: u64,
    made_ms: u64,
    pub nodes: [Node; NODES],
    faults: Vec<What>,
    pub history: History,
}

/// Returns the id of a block or a transfer.
pub fn id(tag: u8, number: u64) -> Id {
    let mut id = [tag; 32];
    id[1..9].copy_from_slice(&number.to_be_bytes());
    Id(id)
}

pub fn is_suspended(faults: &[&What], node: usize) -> bool {
    faults.iter().any(|what| what.suspends(node))
}

pub fn are_apart(faults: &[&What], one: usize, other: usize) -> bool {
    faults.iter().any(|what| what.separates(one, other))
}

/// Returns for each node whether it is running and can reach a quorum.
pub fn can_progress(faults: &[&What], is_lost: impl Fn(usize) -> bool) -> [bool; NODES] {
    reach_quorum(faults, std::array::from_fn(|node| !is_suspended(faults, node) && !is_lost(node)), |_| true)
}

/// Returns for each node whether it reaches a quorum of voting validators, directly or through running nodes.
fn reach_quorum(faults: &[&What], runs: [bool; NODES], votes: impl Fn(usize) -> bool) -> [bool; NODES] {
    let mut sides: [usize; NODES] = std::array::from_fn(|node| node);
    for one in 0..NODES {
        for other in 0..one {
            let (old, new) = (sides[one], sides[other]);
            if old != new && runs[one] && runs[other] && !are_apart(faults, one, other) {
                sides = sides.map(|side| if side == old { new } else { side });
            }
        }
    }
    let mut voters = [0; NODES];
    for validator in (0..VALIDATORS).filter(|validator| votes(*validator)) {
        voters[sides[validator]] += 1;
    }
    sides.map(|side| voters[side] >= QUORUM)
}

pub fn has_honest_peer(world: &World, faults: &[&What], node: usize, at_ms: u64) -> bool {
    let is_peer = |other| other != node && !is_suspended(faults, other) && !are_apart(faults, node, other);
    !is_suspended(faults, node) && !world.has_lost_peers(node, at_ms) && (0..NODES).any(is_peer)
}

impl Chain {
    pub fn new(world: World) -> Self {
        let none = vec![None; world.faults.len()];
        let mut history = History {
            applied_ms: none.clone(),
            effective_ms: none.clone(),
            healed_ms: none,
            ..History::default()
        };
        history.exits[0].extend(world.has_old_crash.then_some(Exit::ABORT));
        let top = FIRST_HEIGHT + world.depth + world.first_slot;
        Self {
            top,
            world,
            made_ms: 0,
            nodes: [Node { height: FIRST_HEIGHT, head: top, ..Node::default() }; NODES],
            faults: Vec::new(),
            history,
        }
    }

    /// Returns whether splits fail to cut any link at this time.
    pub fn leaks(&self, now_ms: u64) -> bool {
        matches!(self.world.defect, Some(Defect::Leak { at_ms }) if at_ms <= now_ms)
    }

    pub fn is_stream_broken(&self, node: usize, now_ms: u64) -> bool {
        self.world.stream_break.as_ref().is_some_and(|it| it.node == node && it.during.contains(&now_ms))
    }

    pub fn faults(&self) -> Vec<&What> {
        self.faults.iter().collect()
    }

    /// Returns the branch that a node's block at this height belongs to. The common branch is 0.
    pub fn branch_of(&self, node: usize, height: u64) -> u8 {
        let is_forker = matches!(self.world.defect, Some(Defect::Fork { node: it, .. }) if it == node);
        let has_forked = is_forker && self.history.fork.is_some_and(|(_, from)| height >= from);
        u8::from(has_forked || self.nodes[node].strays_above.is_some_and(|shared| height > shared))
    }

    pub fn block_id(&self, node: usize, height: u64) -> Id {
        id(self.branch_of(node, height), height)
    }

    /// Returns the chain's own text for the id of a node's block.
    pub fn block_name(&self, node: usize, height: u64) -> String {
        format!("{}-{height}", self.branch_of(node, height))
    }

    /// Returns the heights of the blocks that a node reports before they are final. Only miners report any.
    pub fn shown_unfinal(&self, index: usize) -> Range<u64> {
        let node = self.nodes[index];
        if self.world.depth > 0 { node.height + 1..node.head + 1 } else { 0..0 }
    }

    /// Returns what a node does with a transfer that it receives now.
    pub fn fate(&self, node: usize, nonce: u64, now_ms: u64) -> Fate {
        match (self.world.load, &self.world.defect) {
            (Some(Load::SomeDuplicates), _) if nonce.is_multiple_of(7) => Fate::RefusedAsDuplicate,
            (Some(Load::RefusedWhenCutOff), _) if !can_progress(&self.faults(), |_| false)[node] => {
                Fate::RefusedWhenCutOff
            }
            (_, Some(Defect::RefusesTransfers { nodes, during }))
                if node < *nodes && during.contains(&now_ms) =>
            {
                Fate::Refused
            }
            (_, Some(Defect::LosesTransfers(during))) if during.contains(&now_ms) => Fate::Lost,
            _ => Fate::Taken,
        }
    }

    /// Lets a node create a transfer itself, in answer to a call that was sent at `sent_ms`.
    pub fn make_transfer(&mut self, node: usize, sent_ms: u64, now_ms: u64) -> Transfer {
        let nonce = self.history.transfers.len() as u64;
        let fate = self.fate(node, nonce, now_ms);
        let transfer = Transfer { account: node as u8, nonce, node, sent_ms, fate, height: None };
        self.history.transfers.push(transfer);
        transfer
    }

    /// Advances the chain by one step. Call this every [`STEP_MS`](crate::world::STEP_MS).
    pub fn advance(&mut self, now_ms: u64) {
        self.crash(now_ms);
        let leaks = self.leaks(now_ms);
        let faults: Vec<&What> = self.faults.iter().filter(|what| !(leaks && what.is_cut())).collect();
        let needs_signer = self.world.sidecar() == Some(Sidecar::Signer);
        let votes = |node: usize| !(needs_signer && self.nodes[node].has_stopped(Process::Sidecar));
        let goes_on = reach_quorum(&faults, self.nodes.map(Node::takes_part), votes);
        let is_slow =
            faults.iter().any(|what| what.is_slowdown() && what.nodes().iter().any(|node| goes_on[*node]));
        let due_ms = self.made_ms + if is_slow { 2 * BLOCK_MS } else { BLOCK_MS };
        self.catch_up();
        if goes_on.contains(&true) && !self.world.is_halted(now_ms) && now_ms >= due_ms {
            self.make_block(goes_on, now_ms);
        }
        for index in (0..NODES).filter(|index| goes_on[*index]) {
            if !self.world.is_stuck(index, now_ms) && !self.world.is_delayed(Some(index), now_ms) {
                self.follow(index, now_ms);
            }
        }
    }

    fn make_block(&mut self, goes_on: [bool; NODES], now_ms: u64) {
        self.top += 1;
        self.made_ms = now_ms;
        if matches!(self.world.defect, Some(Defect::Fork { at_ms, .. }) if at_ms <= now_ms) {
            self.history.fork.get_or_insert((now_ms, self.top));
        }
        for transfer in &mut self.history.transfers {
            if goes_on[transfer.node] && transfer.fate == Fate::Taken {
                transfer.height.get_or_insert(self.top);
            }
        }
    }

    fn follow(&mut self, index: usize, now_ms: u64) {
        let strays = match &self.world.defect {
            Some(Defect::Strays { node, during }) => *node == index && during.contains(&now_ms),
            _ => false,
        };
        let is_api_cut_off = self.is_api_cut_off(index);
        let node = &mut self.nodes[index];
        node.strays_above = strays.then_some(node.strays_above.unwrap_or(node.head));
        node.head = self.top;
        if strays {
            return;
        }
        let epochs = (self.top - self.world.depth - FIRST_HEIGHT) / self.world.epoch;
        let final_height = FIRST_HEIGHT + epochs * self.world.epoch;
        // Blocks become final between two steps, so that none has exactly the same time as a fault.
        self.history.finals[index]
            .extend((node.height + 1..=final_height).map(|height| (height, now_ms - 1)));
        if is_api_cut_off {
            node.unknown_to_sidecar += final_height - node.height;
        }
        node.height = final_height;
    }
}
