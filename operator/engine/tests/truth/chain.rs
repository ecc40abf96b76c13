//! A chain of five nodes. A block is made while a quorum of validators runs on one side of every split, and the
//! nodes on that side get it.

use crate::world::{BLOCK_MS, Defect, NODES, QUORUM, STEP_MS, VALIDATORS, What, World};

/// Of the blocks that were final before the run.
pub const FIRST_HEIGHT: u64 = 20;

/// What has really happened.
#[derive(Debug, Default)]
pub struct History {
    pub end_ms: u64,
    /// By node: its final blocks of the run, as (height, time).
    pub finals: [Vec<(u64, u64)>; NODES],
    /// By fault.
    pub applied_ms: Vec<Option<u64>>,
    pub healed_ms: Vec<Option<u64>>,
    pub crashed_ms: Option<u64>,
    /// When the first block that differs was made, and its height.
    pub fork: Option<(u64, u64)>,
    pub has_leaked: bool,
    /// In the order in which nodes first took them.
    pub transfers: Vec<Transfer>,
}

#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub account: u8,
    pub nonce: u64,
    /// Who took it, and when.
    pub node: usize,
    pub taken_ms: u64,
    /// Of its block.
    pub height: Option<u64>,
}

#[derive(Clone, Copy, Default)]
pub struct Node {
    pub height: u64,
    pub is_killed: bool,
    pub is_crashed: bool,
    pub is_paused: bool,
    pub restarts: u32,
    started_ms: u64,
}

impl Node {
    pub fn is_up(self) -> bool {
        !self.is_killed && !self.is_crashed
    }
}

pub struct Chain {
    pub world: World,
    /// The highest block, final or not.
    pub top: u64,
    made_ms: u64,
    pub nodes: [Node; NODES],
    faults: Vec<What>,
    pub history: History,
}

impl History {
    /// The faults in force at that time, but for one.
    pub fn in_force<'w>(&self, world: &'w World, at_ms: u64, except: Option<usize>) -> Vec<&'w What> {
        let is_in_force = |n: usize| {
            self.applied_ms[n].is_some_and(|from| from <= at_ms)
                && self.healed_ms[n].is_none_or(|to| at_ms < to)
        };
        let faults = world.faults.iter().enumerate().filter(|(n, _)| Some(*n) != except && is_in_force(*n));
        faults.map(|(_, fault)| &fault.what).collect()
    }
}

/// By node, whether it runs on the side of a quorum.
pub fn can_go_on(faults: &[&What], is_lost: impl Fn(usize) -> bool) -> [bool; NODES] {
    let is_held = |node| {
        faults.iter().any(|what| matches!(what, What::Kill(held) | What::Pause(held) if held.contains(&node)))
    };
    let runs = |node| !is_held(node) && !is_lost(node);
    let are_apart = |one, other| {
        faults
            .iter()
            .any(|what| matches!(what, What::Split(side) if side.contains(&one) != side.contains(&other)))
    };
    let voters = |node| (0..VALIDATORS).filter(|other| runs(*other) && !are_apart(node, *other)).count();
    std::array::from_fn(|node| runs(node) && voters(node) >= QUORUM)
}

impl Chain {
    pub fn new(world: World) -> Self {
        let none = vec![None; world.faults.len()];
        Self {
            top: FIRST_HEIGHT + world.depth,
            world,
            made_ms: 0,
            nodes: [Node { height: FIRST_HEIGHT, ..Node::default() }; NODES],
            faults: Vec::new(),
            history: History { applied_ms: none.clone(), healed_ms: none, ..History::default() },
        }
    }

    /// Whether splits cut nothing.
    pub fn leaks(&self, now_ms: u64) -> bool {
        matches!(self.world.defect, Some(Defect::Leak { at_ms }) if at_ms <= now_ms)
    }

    pub fn is_stream_broken(&self, node: usize, now_ms: u64) -> bool {
        self.world.stream_break.as_ref().is_some_and(|it| it.node == node && it.during.contains(&now_ms))
    }

    /// Whether that node's block at that height is another one than the others have.
    pub fn differs(&self, node: usize, height: u64) -> bool {
        let is_forker = matches!(self.world.defect, Some(Defect::Fork { node: it, .. }) if it == node);
        is_forker && self.history.fork.is_some_and(|(_, from)| height >= from)
    }

    /// These are in force from now on.
    pub fn set_faults(&mut self, faults: Vec<What>, now_ms: u64) {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let is_killed =
                faults.iter().any(|what| matches!(what, What::Kill(held) if held.contains(&index)));
            if node.is_killed && !is_killed {
                node.restarts += 1;
                node.started_ms = now_ms;
            }
            node.is_killed = is_killed;
            node.is_paused =
                faults.iter().any(|what| matches!(what, What::Pause(held) if held.contains(&index)));
        }
        self.faults = faults;
    }

    /// To be called every [`STEP_MS`].
    pub fn advance(&mut self, now_ms: u64) {
        let leaks = self.leaks(now_ms);
        let cuts = |what: &&What| !(leaks && matches!(what, What::Split(_)));
        let faults: Vec<&What> = self.faults.iter().filter(cuts).collect();
        let defect = self.world.defect.as_ref();
        // Only a process that has run for some steps can crash.
        if let Some(Defect::Crash { node, at_ms }) = defect {
            let node = &mut self.nodes[*node];
            if *at_ms == now_ms && !node.is_killed && now_ms >= node.started_ms + 3 * STEP_MS {
                node.is_crashed = true;
                self.history.crashed_ms = Some(now_ms);
            }
        }
        let goes_on = can_go_on(&faults, |node| self.nodes[node].is_crashed);
        let is_stalled = matches!(defect, Some(Defect::Stall(during)) if during.contains(&now_ms));
        if goes_on.contains(&true) && !is_stalled && now_ms >= self.made_ms + BLOCK_MS {
            self.top += 1;
            self.made_ms = now_ms;
            if matches!(defect, Some(Defect::Fork { at_ms, .. }) if *at_ms <= now_ms) {
                self.history.fork.get_or_insert((now_ms, self.top));
            }
            let is_lost =
                |taken_ms| matches!(defect, Some(Defect::LosesTransfers { at_ms }) if *at_ms <= taken_ms);
            for transfer in &mut self.history.transfers {
                if goes_on[transfer.node] && !is_lost(transfer.taken_ms) {
                    transfer.height.get_or_insert(self.top);
                }
            }
        }
        for (index, node) in self.nodes.iter_mut().enumerate().filter(|(index, _)| goes_on[*index]) {
            if !matches!(defect, Some(Defect::Stuck { node, at_ms }) if *node == index && *at_ms <= now_ms) {
                let heights = node.height + 1..=self.top - self.world.depth;
                // Between two steps, so that no block has the very time of a fault.
                self.history.finals[index].extend(heights.map(|height| (height, now_ms - 1)));
                node.height = self.top - self.world.depth;
            }
        }
    }
}
