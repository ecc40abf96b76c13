//! Plays a world against the state machine alone, in steps that are too long for the engine. That is quick
//! enough for thousands of worlds.

mod faults;
mod load;
mod polls;

use netsplit_plan::experiment::{
    Action, Audited, BranchBlock, Branches, CpuWait, ExitCause, ExitObserved, FinalBlock, ListenerObserved,
    ListenersObserved, NodeObserved, Observed, Phase, ProcessExit, resume, start, step,
};

pub use self::polls::RECONNECT_MS;
use self::{faults::Proof, load::Load, polls::Polls};
use crate::{
    LONGEST_MS, Played,
    chain::{Chain, Node, has_honest_peer},
    world::{Cause, Ending, Exit, Expect, NODES, STEP_MS, Sight, What, World, name},
};

struct Player {
    chain: Chain,
    now_ms: u64,
    /// The number of each node's blocks of the run that the observer has received.
    reported: [usize; NODES],
    load: Option<Load>,
    /// This is set for a declared chain.
    polls: Option<Polls>,
    proofs: Vec<Proof>,
}

/// Drives the judge to its verdict.
pub fn play(world: &World) -> Played {
    let load = world.load.map(|_| Load::default());
    let chain = Chain::new(world.clone());
    let polls = world.declared.as_ref().map(|_| Polls::new(&chain));
    let proofs = vec![Proof::default(); world.faults.len()];
    let mut player = Player { chain, now_ms: 0, reported: [0; NODES], load, polls, proofs };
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
        if state.phase() == Phase::Pending {
            player.chain.history.pending_until_ms = now_ms;
        }
        let actions;
        (state, actions) = step(&state, now_ms, &observed);
        if let Some(polls) = &mut player.polls {
            polls.set_auditing(state.wants_audit());
        }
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
        chain.history.has_leaked |= chain.leaks(self.now_ms) && faults.iter().any(What::is_cut);
        chain.set_faults(faults, self.now_ms);
        faults::note_effects(chain, self.now_ms);
        if let Some(polls) = &mut self.polls {
            polls.advance(chain, self.now_ms);
            chain.history.has_late_block |= polls.has_late_block(chain);
        }
        chain.advance(self.now_ms);
        if let Some(load) = &mut self.load {
            load.advance(chain, self.now_ms);
        }
    }

    fn observe(&mut self, wants_audit: bool) -> Observed {
        let nodes: Vec<NodeObserved> = (0..NODES).map(|node| self.observe_node(node)).collect();
        let audit = if wants_audit { self.audit() } else { None };
        let proofs = self.proofs.iter_mut().enumerate();
        let faults = proofs
            .filter_map(|(fault, proof)| proof.observe(&self.chain, fault, &nodes, self.now_ms))
            .collect();
        let overload = self.chain.world.overload.as_ref();
        Observed {
            audit,
            faults,
            listeners: self.listeners(),
            branches: self.branches(&nodes),
            nodes,
            load: self.load.as_ref().map(|load| load.observed.clone()),
            committed_by_height: self.load.as_ref().map_or_default(|load| load.committed_by_height.clone()),
            accepted: self.load.as_ref().map(|load| load.accepted.clone()),
            host: overload.map_or_default(|overload| overload.pressure(self.now_ms)),
            ..Observed::default()
        }
    }

    fn audit(&mut self) -> Option<Vec<Audited>> {
        let chain = &self.chain;
        let heights = if let Some(polls) = &mut self.polls {
            polls.take_audit()?
        } else {
            let answering = (0..NODES).filter(|node| chain.nodes[*node].answers());
            answering.map(|node| (node, chain.nodes[node].shown().last_final)).collect()
        };
        let answer = |(node, final_height): (usize, u64)| Audited {
            name: name(node),
            final_height,
            final_id: (final_height > 0).then(|| chain.block_name(node, final_height)),
            ..Audited::default()
        };
        Some(heights.into_iter().map(answer).collect())
    }

    /// Returns listeners that always answer, if the world needs any.
    fn listeners(&self) -> ListenersObserved {
        let world = &self.chain.world;
        let has_listeners =
            world.declared.is_some() && world.faults.iter().any(|fault| fault.what.is_interposed());
        let listener = ListenerObserved { checks: self.now_ms / STEP_MS, ..ListenerObserved::default() };
        let nodes = if has_listeners { vec![Some(listener); NODES] } else { Vec::new() };
        ListenersObserved { nodes, ..ListenersObserved::default() }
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
        let top = match &self.polls {
            _ if self.chain.world.depth == 0 => finals().max(),
            Some(polls) => {
                let readers = polls.readers.iter().zip(nodes).filter(|(_, node)| node.following);
                readers.map(|(reader, _)| reader.told.head).chain(finals()).max()
            }
            None => Some(self.chain.top),
        };
        Branches {
            top: top.unwrap_or(0),
            agreed: shared.map(|block| block.height).or(finals().min()).unwrap_or(0),
            ..Branches::default()
        }
    }

    /// Returns the part of a node's observation that comes from its block stream.
    fn read_stream(&mut self, index: usize) -> NodeObserved {
        let chain = &self.chain;
        let node = chain.nodes[index];
        let was_shifted =
            chain.world.faults.iter().zip(&chain.history.applied_ms).any(|(fault, applied_ms)| {
                applied_ms.is_some() && matches!(&fault.what, What::Clock(nodes) if nodes.contains(&index))
            });
        let has_time = chain.world.reports_times && !was_shifted;
        let following = node.answers() && !chain.is_stream_broken(index, self.now_ms);
        let block = |(height, at_ms): &(u64, u64)| FinalBlock {
            height: *height,
            id: chain.block_name(index, *height),
            at_ms: if has_time { *at_ms } else { self.now_ms - 1 },
            is_timed_on_arrival: !has_time,
            is_polled: !chain.world.reports_times,
            ..FinalBlock::default()
        };
        let new = if following { &chain.history.finals[index][self.reported[index]..] } else { &[] };
        let new_blocks: Vec<FinalBlock> = new.iter().map(block).collect();
        self.reported[index] += new_blocks.len();
        NodeObserved {
            following,
            final_height: node.height,
            unfinal_blocks: node.head - node.height,
            new_blocks,
            ..NodeObserved::default()
        }
    }

    fn observe_node(&mut self, index: usize) -> NodeObserved {
        let read = match &mut self.polls {
            Some(polls) => polls.readers[index].observe(self.now_ms),
            None => self.read_stream(index),
        };
        let chain = &self.chain;
        let world = &chain.world;
        let node = chain.nodes[index];
        let reader = self.polls.as_ref().map(|polls| &polls.readers[index]);
        let shows_branch =
            read.following && world.expect.iter().any(|expect| matches!(expect, Expect::Converge(_)));
        let branch = match reader {
            _ if !shows_branch => 0..0,
            Some(reader) => reader.told.last_final + 1..reader.told.head + 1,
            None => chain.shown_unfinal(index),
        };
        let last_step = self.now_ms - STEP_MS..self.now_ms;
        let overload = world.overload.as_ref().filter(|_| node.is_up());
        let hang = world.hang(index, self.now_ms);
        NodeObserved {
            name: name(index),
            up: node.is_up(),
            restarts: node.restarts,
            ending: node.ending().map(Ending::status),
            exits: (1..).zip(&chain.history.exits[index]).map(|(id, exit)| observe_exit(id, *exit)).collect(),
            is_kept_down: reader.is_some() && (node.is_killed || node.is_stopping()),
            branch: branch
                .rev()
                .map(|height| BranchBlock { height, id: chain.block_id(index, height).0 })
                .collect(),
            branch_asked_at_ms: reader.filter(|_| shows_branch).map(|reader| reader.answered_ms),
            has_honest_peer: world.expect.contains(&Expect::HonestPeer(index))
                && has_honest_peer(world, &chain.faults(), index, self.now_ms),
            is_reachable: hang.is_some_and(|sight| sight != Sight::Unreachable),
            cpu_wait: match hang {
                None => overload.map_or_default(|overload| overload.cpu_wait(index, last_step)),
                Some(Sight::Unmeasured) => CpuWait::default(),
                Some(Sight::Starved) => CpuWait { measured_ms: STEP_MS, waited_ms: STEP_MS },
                Some(Sight::Idle | Sight::Unreachable) => CpuWait { measured_ms: STEP_MS, waited_ms: 0 },
            },
            ..read
        }
    }
}

fn observe_exit(id: u64, Exit { process, ending, cause }: Exit) -> ExitObserved {
    let exit = ProcessExit {
        process: process.name(),
        child_of: process.parent(),
        status: ending.status(),
        cause: match cause {
            Cause::Shutdown => ExitCause::Shutdown,
            Cause::Killed => ExitCause::Killed,
            Cause::ByItself => ExitCause::ByItself,
        },
        crashed: ending.is_crash(),
        may_have_crashed: false,
        out_of_memory_bytes: None,
        panic: ending.panic_message(),
        lines: Vec::new(),
    };
    ExitObserved { id, exit }
}
