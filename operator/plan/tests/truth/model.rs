//! A chain of five nodes with its backend and its observer. A block is made while a quorum of validators runs
//! on one side of every split, and the nodes on that side get it.

use netsplit_plan::experiment::{
    Action, Audited, Branches, FaultObserved, FinalBlock, NodeObserved, Observed, State, resume, start, step,
};

use crate::world::{BLOCK_MS, Defect, NODES, QUORUM, STEP_MS, VALIDATORS, What, World, name};

/// Of the blocks that were final before the run.
const FIRST_HEIGHT: u64 = 20;
const PROOF_TAKES_MS: u64 = 750;
/// Far beyond every limit of a run.
const LONGEST_MS: u64 = 120_000;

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
}

#[derive(Clone, Copy, Default)]
struct Node {
    height: u64,
    /// How many of its blocks of the run the observer has got.
    reported: usize,
    is_killed: bool,
    restarts: u32,
}

pub struct Model<'a> {
    world: &'a World,
    now_ms: u64,
    /// The highest block, final or not.
    top: u64,
    made_ms: u64,
    nodes: [Node; NODES],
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

impl<'a> Model<'a> {
    pub fn new(world: &'a World) -> Self {
        let none = vec![None; world.faults.len()];
        Self {
            world,
            now_ms: 0,
            top: FIRST_HEIGHT + world.depth,
            made_ms: 0,
            nodes: [Node { height: FIRST_HEIGHT, ..Node::default() }; NODES],
            history: History { applied_ms: none.clone(), healed_ms: none, ..History::default() },
        }
    }

    /// Drives the judge to its verdict, and returns its last state.
    pub fn play(&mut self) -> State {
        let mut state = start(&self.world.experiment(), 0);
        let mut was_away = false;
        while state.verdict().is_none() {
            self.now_ms += STEP_MS;
            assert!(self.now_ms < LONGEST_MS, "no verdict in {:?}: {:#?}", self.world, state.timeline());
            self.advance();
            if self.world.takeover.as_ref().is_some_and(|away| away.contains(&self.now_ms)) {
                was_away = true;
                continue;
            }
            if std::mem::take(&mut was_away) {
                let stored = serde_json::to_string(&state).expect("a state can be written");
                state = resume(serde_json::from_str(&stored).expect("and read"));
            }
            let observed = self.observe(state.wants_audit());
            let actions;
            (state, actions) = step(&state, self.now_ms, &observed);
            let index = |id: &str| id[1..].parse::<usize>().expect("faults are called f0, f1, ...");
            for action in actions {
                match action {
                    Action::ApplyFault(fault) => {
                        _ = self.history.applied_ms[index(&fault.id)].get_or_insert(self.now_ms);
                    }
                    Action::HealFault { id } => {
                        _ = self.history.healed_ms[index(&id)].get_or_insert(self.now_ms);
                    }
                    Action::Note(_) | Action::Finish(_) => {}
                }
            }
        }
        self.history.end_ms = self.now_ms;
        state
    }

    fn is_crashed(&self, node: usize) -> bool {
        self.history.crashed_ms.is_some()
            && matches!(self.world.defect, Some(Defect::Crash { node: it, .. }) if it == node)
    }

    fn is_paused(&self, node: usize) -> bool {
        let faults = self.history.in_force(self.world, self.now_ms, None);
        faults.iter().any(|what| matches!(what, What::Pause(held) if held.contains(&node)))
    }

    fn leaks(&self) -> bool {
        matches!(self.world.defect, Some(Defect::Leak { at_ms }) if at_ms <= self.now_ms)
    }

    /// Lets one step of time pass.
    fn advance(&mut self) {
        let now_ms = self.now_ms;
        let mut faults = self.history.in_force(self.world, now_ms, None);
        if self.leaks() {
            self.history.has_leaked |=
                faults.extract_if(.., |what| matches!(what, What::Split(_))).count() > 0;
        }
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let is_killed =
                faults.iter().any(|what| matches!(what, What::Kill(held) if held.contains(&index)));
            node.restarts += u32::from(node.is_killed && !is_killed);
            node.is_killed = is_killed;
        }
        let defect = self.world.defect.as_ref();
        // Only a process that has run for a step can crash; the backend starts again what a fault has killed.
        if let Some(Defect::Crash { node, at_ms }) = defect {
            let before = self.history.in_force(self.world, now_ms - STEP_MS, None);
            let is_killed = |what: &&What| matches!(what, What::Kill(held) if held.contains(node));
            let earlier = self.history.in_force(self.world, now_ms.saturating_sub(3 * STEP_MS), None);
            if *at_ms == now_ms && !faults.iter().chain(&before).chain(&earlier).any(is_killed) {
                self.history.crashed_ms = Some(now_ms);
            }
        }
        let goes_on = can_go_on(&faults, |node| self.is_crashed(node));
        let is_stalled = matches!(defect, Some(Defect::Stall(during)) if during.contains(&now_ms));
        if goes_on.contains(&true) && !is_stalled && now_ms >= self.made_ms + BLOCK_MS {
            self.top += 1;
            self.made_ms = now_ms;
            if matches!(defect, Some(Defect::Fork { at_ms, .. }) if *at_ms <= now_ms) {
                self.history.fork.get_or_insert((now_ms, self.top));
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

    fn id(&self, node: usize, height: u64) -> String {
        let is_forker = matches!(self.world.defect, Some(Defect::Fork { node: it, .. }) if it == node);
        let is_other = is_forker && self.history.fork.is_some_and(|(_, from)| height >= from);
        format!("{}{height}", if is_other { 'b' } else { 'a' })
    }

    fn observe(&mut self, is_closing: bool) -> Observed {
        let nodes: Vec<NodeObserved> = (0..NODES).map(|node| self.observe_node(node)).collect();
        let answer = |node: usize| Audited {
            name: name(node),
            final_height: self.nodes[node].height,
            final_id: Some(self.id(node, self.nodes[node].height)),
            streamed_id: None,
        };
        let answering = (0..NODES).filter(|node| nodes[*node].up && !self.is_paused(*node));
        Observed {
            audit: is_closing.then(|| answering.map(answer).collect()),
            faults: (0..self.world.faults.len()).filter_map(|fault| self.observe_fault(fault)).collect(),
            branches: Branches { top: self.top, ..Branches::default() },
            nodes,
            ..Observed::default()
        }
    }

    fn observe_node(&mut self, index: usize) -> NodeObserved {
        let Node { height, reported, is_killed, restarts } = self.nodes[index];
        let up = !is_killed && !self.is_crashed(index);
        let is_broken = self
            .world
            .stream_break
            .as_ref()
            .is_some_and(|it| it.node == index && it.during.contains(&self.now_ms));
        let following = up && !is_broken && !self.is_paused(index);
        let block = |(height, at_ms): &(u64, u64)| FinalBlock {
            height: *height,
            id: self.id(index, *height),
            at_ms: if self.world.tells_times { *at_ms } else { self.now_ms - 1 },
            is_timed_on_arrival: !self.world.tells_times,
            state_root: None,
        };
        let new = if following { &self.history.finals[index][reported..] } else { &[] };
        let new_blocks: Vec<FinalBlock> = new.iter().map(block).collect();
        self.nodes[index].reported += new_blocks.len();
        let ending = (!up).then(|| "killed (9)".to_owned());
        NodeObserved {
            name: name(index),
            up,
            restarts,
            ending,
            following,
            final_height: height,
            new_blocks,
            ..NodeObserved::default()
        }
    }

    fn observe_fault(&self, fault: usize) -> Option<FaultObserved> {
        let applied_ms = self.history.applied_ms[fault]?;
        let healed_at_ms = self.history.healed_ms[fault];
        let until_ms = healed_at_ms.map_or(self.now_ms, |healed_ms| healed_ms - 1);
        let has_leaked = matches!(self.world.faults[fault].what, What::Split(_))
            && matches!(self.world.defect, Some(Defect::Leak { at_ms }) if at_ms <= until_ms);
        Some(FaultObserved {
            id: format!("f{fault}"),
            applied_at_ms: Some(applied_ms),
            proven: until_ms >= applied_ms + PROOF_TAKES_MS,
            violations: has_leaked.then(|| "a probe has crossed".to_owned()).into_iter().collect(),
            healed_at_ms,
            confirmed_open: healed_at_ms.is_some(),
        })
    }
}
