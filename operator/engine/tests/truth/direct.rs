//! Plays a world against the state machine alone, in steps that are too long for the engine. That is quick
//! enough for thousands of worlds.

mod load;

use netsplit_plan::experiment::{
    Action, Audited, BranchBlock, Branches, ExitCause, ExitObserved, FaultObserved, FinalBlock, NodeObserved,
    Observed, ProcessExit, resume, start, step,
};

use self::load::Load;
use crate::{
    LONGEST_MS, Played,
    chain::{Chain, Node, has_honest_peer},
    world::{Ending, Exit, Expect, NODES, STEP_MS, What, World, name},
};

const PROOF_TAKES_MS: u64 = 750;

struct Player {
    chain: Chain,
    now_ms: u64,
    /// The number of each node's blocks of the run that the observer has received.
    reported: [usize; NODES],
    load: Option<Load>,
}

/// Drives the judge to its verdict.
pub fn play(world: &World) -> Played {
    let load = world.load.map(|_| Load::default());
    let mut player = Player { chain: Chain::new(world.clone()), now_ms: 0, reported: [0; NODES], load };
    let mut state = start(&world.experiment(), 0);
    let mut was_away = false;
    let mut since_ms = 0;
    while state.verdict().is_none() {
        player.advance();
        let now_ms = player.now_ms;
        assert!(now_ms < LONGEST_MS, "no verdict in {world:?}: {:#?}", state.timeline());
        if world.takeover.as_ref().is_some_and(|away| away.contains(&now_ms)) {
            was_away = true;
            continue;
        }
        if std::mem::take(&mut was_away) {
            since_ms = now_ms;
            let stored = serde_json::to_string(&state).expect("a state can be written");
            state = resume(serde_json::from_str(&stored).expect("and read"));
        }
        let mut observed = player.observe(state.wants_audit());
        if let Some(check) = &world.check {
            let answers = player.chain.nodes.map(Node::answers);
            let news = check.news(since_ms, now_ms, !state.due_checks().is_empty(), &answers);
            observed.checks.insert(world.expect.len(), news);
        }
        let actions;
        (state, actions) = step(&state, now_ms, &observed);
        let index = |id: &str| id[1..].parse::<usize>().expect("faults are called f0, f1, ...");
        let history = &mut player.chain.history;
        if state.phase().is_after_baseline() {
            history.baseline_end_ms.get_or_insert(now_ms);
        }
        for action in actions {
            match action {
                Action::ApplyFault(fault) => _ = history.applied_ms[index(&fault.id)].get_or_insert(now_ms),
                Action::HealFault { id } => _ = history.healed_ms[index(&id)].get_or_insert(now_ms),
                Action::Note(_) | Action::Finish(_) => {}
            }
        }
    }
    player.chain.history.end_ms = player.now_ms;
    Played { history: player.chain.history, state, epoch_ms: 0, misrecorded: None }
}

impl Player {
    fn advance(&mut self) {
        self.now_ms += STEP_MS;
        let chain = &mut self.chain;
        let faults: Vec<What> =
            chain.history.in_force(&chain.world, self.now_ms, None).into_iter().cloned().collect();
        chain.history.has_leaked |=
            chain.leaks(self.now_ms) && faults.iter().any(|what| matches!(what, What::Split(_)));
        chain.set_faults(faults, self.now_ms);
        chain.advance(self.now_ms);
        if let Some(load) = &mut self.load {
            load.advance(chain, self.now_ms);
        }
    }

    fn observe(&mut self, wants_audit: bool) -> Observed {
        let nodes: Vec<NodeObserved> = (0..NODES).map(|node| self.observe_node(node)).collect();
        let answer = |node: usize| Audited {
            name: name(node),
            final_height: self.chain.nodes[node].height,
            final_id: Some(self.id(node, self.chain.nodes[node].height)),
            ..Audited::default()
        };
        let answering = (0..NODES).filter(|node| self.chain.nodes[*node].answers());
        let overload = self.chain.world.overload.as_ref();
        Observed {
            audit: wants_audit.then(|| answering.map(answer).collect()),
            faults: (0..self.chain.world.faults.len())
                .filter_map(|fault| self.observe_fault(fault))
                .collect(),
            branches: self.branches(&nodes),
            nodes,
            load: self.load.as_ref().map(|load| load.observed.clone()),
            committed_by_height: self
                .load
                .as_ref()
                .map(|load| load.committed_by_height.clone())
                .unwrap_or_default(),
            accepted: self.load.as_ref().map(|load| load.accepted.clone()),
            host: overload.map(|overload| overload.pressure(self.now_ms)).unwrap_or_default(),
            ..Observed::default()
        }
    }

    /// Calculates the branches from the followed nodes, as the engine does.
    fn branches(&self, nodes: &[NodeObserved]) -> Branches {
        let followed = || nodes.iter().filter(|node| node.following);
        let finals = || followed().map(|node| node.final_height);
        let has = |index: usize, block: &BranchBlock| {
            let is_final = block.height <= nodes[index].final_height
                && self.chain.block_id(index, block.height).0 == block.id;
            is_final || nodes[index].branch.contains(block)
        };
        let is_shared =
            |block: &&BranchBlock| (0..nodes.len()).all(|index| !nodes[index].following || has(index, block));
        let shared =
            followed().flat_map(|node| &node.branch).filter(is_shared).max_by_key(|block| block.height);
        Branches {
            top: if self.chain.world.depth > 0 { self.chain.top } else { finals().max().unwrap_or(0) },
            agreed: shared.map(|block| block.height).or(finals().min()).unwrap_or(0),
            ..Branches::default()
        }
    }

    fn id(&self, node: usize, height: u64) -> String {
        format!("{}-{height}", self.chain.branch_of(node, height))
    }

    fn observe_node(&mut self, index: usize) -> NodeObserved {
        let node = self.chain.nodes[index];
        let reports_times = self.chain.world.reports_times;
        let following = node.answers() && !self.chain.is_stream_broken(index, self.now_ms);
        let block = |(height, at_ms): &(u64, u64)| FinalBlock {
            height: *height,
            id: self.id(index, *height),
            at_ms: if reports_times { *at_ms } else { self.now_ms - 1 },
            is_timed_on_arrival: !reports_times,
            is_polled: !reports_times,
            poll_lag_ms: 0,
            state_root: None,
            replaces: None,
        };
        let new = if following { &self.chain.history.finals[index][self.reported[index]..] } else { &[] };
        let new_blocks: Vec<FinalBlock> = new.iter().map(block).collect();
        self.reported[index] += new_blocks.len();
        let chain = &self.chain;
        let world = &self.chain.world;
        let shows_branch =
            following && world.expect.iter().any(|expect| matches!(expect, Expect::Converge(_)));
        let branch = if shows_branch { chain.shown_unfinal(index) } else { 0..0 };
        let last_step = self.now_ms - STEP_MS..self.now_ms;
        let overload = world.overload.as_ref().filter(|_| node.is_up());
        NodeObserved {
            name: name(index),
            up: node.is_up(),
            restarts: node.restarts,
            ending: node.ending().map(Ending::status),
            exits: (1..).zip(&chain.history.exits[index]).map(|(id, exit)| observe_exit(id, *exit)).collect(),
            following,
            final_height: node.height,
            unfinal_blocks: node.head - node.height,
            new_blocks,
            branch: branch
                .rev()
                .map(|height| BranchBlock { height, id: chain.block_id(index, height).0 })
                .collect(),
            has_honest_peer: world.expect.contains(&Expect::HonestPeer(index))
                && has_honest_peer(world, &chain.faults(), index, self.now_ms),
            cpu_wait: overload.map(|overload| overload.cpu_wait(index, last_step)).unwrap_or_default(),
            ..NodeObserved::default()
        }
    }

    fn observe_fault(&self, fault: usize) -> Option<FaultObserved> {
        let applied_ms = self.chain.history.applied_ms[fault]?;
        let healed_at_ms = self.chain.history.healed_ms[fault];
        let until_ms = healed_at_ms.map_or(self.now_ms, |healed_ms| healed_ms - 1);
        let is_split = matches!(self.chain.world.faults[fault].what, What::Split(_));
        let has_leaked = is_split && self.chain.leaks(until_ms);
        Some(FaultObserved {
            id: format!("f{fault}"),
            applied_at_ms: Some(applied_ms),
            proven: until_ms >= applied_ms + PROOF_TAKES_MS,
            doubt: None,
            violations: has_leaked.then(|| "a probe has crossed".to_owned()).into_iter().collect(),
            healed_at_ms,
            confirmed_open: healed_at_ms.is_some(),
            ..FaultObserved::default()
        })
    }
}

fn observe_exit(id: u64, Exit { process, ending }: Exit) -> ExitObserved {
    let exit = ProcessExit {
        process: process.name(),
        child_of: process.parent(),
        status: ending.status(),
        cause: ExitCause::Shutdown,
        crashed: ending.is_crash(),
        may_have_crashed: false,
        out_of_memory_bytes: None,
        panic: ending.panic_message(),
        lines: Vec::new(),
    };
    ExitObserved { id, exit }
}
