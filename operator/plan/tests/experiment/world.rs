//! A chain, its links and a caller of the state machine, all on a simulated clock.

use netsplit_plan::experiment::{
    Action, Audited, Branches, ConductObserved, ExitStatus, FaultObserved, FinalBlock, HostPressure,
    LatencyHistogram, LoadObserved, NodeObserved, Observed, Phase, Problem, Reason, State, Verdict, resume,
    start, step,
};
use netsplit_plan::{Effect, LinkSet, NodeIndex, SuspensionFault};
use netsplit_spec::{Document, ValidExpectation, ValidExperiment, checks::ValidCheck, parse, validate};

pub const EPOCH: u64 = 1_700_000_000_000;
pub const STEP: u64 = 100;
const BLOCK: u64 = 500;
const NODES: usize = 6;

pub type When = Box<dyn Fn(u64) -> bool>;
pub type Steer = Box<dyn Fn(u64, &mut State)>;
pub type Edit = Box<dyn Fn(u64, &mut Observed)>;

/// The behaviour of a simulated testnet. Times are milliseconds since the start. By default, the chain is
/// healthy and every fault works.
#[allow(clippy::struct_excessive_bools)] // each is a way to go wrong by itself
pub struct World {
    /// The times at which the chain makes no blocks.
    pub dead: When,
    /// Whether the chain makes blocks despite an applied fault.
    pub ignores_cuts: bool,
    /// How long blocks in flight still become final after a fault is applied.
    pub in_flight: u64,
    /// How long after a heal the first block comes, or `None` if it never does.
    pub recovers_after: Option<u64>,
    /// A node that does not recover after a heal, although it is running.
    pub lost_node: Option<usize>,
    /// From this height on, the last node has other blocks.
    pub forks_at: Option<u64>,
    /// The state that a node reports after a given height.
    pub state_root: Box<dyn Fn(usize, u64) -> Option<String>>,
    pub applies: bool,
    /// Milliseconds from the request of a fault until it is in force.
    pub applies_after: u64,
    pub proves: When,
    pub violated: When,
    pub heals: bool,
    /// When the caller applies the fault again, after losing it.
    pub applied_again_at: Option<u64>,
    /// When the links open before the state machine requests the heal.
    pub opens_at: Option<u64>,
    pub confirms: bool,
    /// Milliseconds from a heal to its confirmation.
    pub confirms_after: u64,
    pub host: Box<dyn Fn(u64) -> HostPressure>,
    /// Whether a node runs, and whether its stream is connected.
    pub up: Box<dyn Fn(usize, u64) -> bool>,
    pub following: Box<dyn Fn(usize, u64) -> bool>,
    /// Whether a node that is not `following` is reported as outrunning its stream.
    pub outruns_stream: bool,
    /// Whether the split-brain experiment allows exits.
    pub allows_exits: bool,
    pub abort_at: Option<u64>,
    /// When the disk is full.
    pub full_at: Option<u64>,
    /// The times at which a link without a fault differs from the testnet's `links`.
    pub links_off: When,
    /// The errors of the link emulation so far.
    pub emulation_faults: Box<dyn Fn(u64) -> Option<Vec<String>>>,
    /// The caller does not step at these times.
    pub asleep: When,
    /// When a manual fault begins.
    pub other_fault_at: Option<u64>,
    pub loses_blocks: u64,
    pub branches: Branches,
    /// The time from which the branches are counted from zero again.
    pub forgets_branches_at: Option<u64>,
    /// The height and the block with which every node answers the final audit. By default, a node answers
    /// with its own height and no block.
    pub audited_height: Option<u64>,
    pub audited_id: Option<&'static str>,
    /// The conduct of node 2.
    pub conduct: ConductObserved,
    /// The latency of each transfer, if there is a load. The load has ten transfers per block.
    pub load_latency_ms: Option<u64>,
    /// Whether the fault of an earlier run with the same name is still reported.
    pub reports_earlier_fault: bool,
    /// A function that changes what is observed at a given time.
    pub edit: Edit,
    /// A function that the caller applies to the state before the step at a given time.
    pub steer: Steer,
    /// Whether to check at every eighth step that the state survives being persisted, which takes much longer than
    /// a step. Otherwise, this is checked only where the caller dies.
    pub thorough: bool,

    pub now: Now,
    /// The time, name and links of each requested fault.
    pub applied: Vec<(u64, String, Vec<LinkSet>)>,
    pub healed: Vec<(u64, String)>,
}

/// The state of the world.
pub struct Now {
    faults: Vec<Active>,
    height: u64,
    last_block: u64,
    nodes: Vec<Node>,
}

struct Active {
    id: String,
    /// The fault's effect, or `None` if the fault was never applied.
    effect: Option<Effect>,
    applied: Option<u64>,
    healed: Option<u64>,
}

impl Active {
    fn is_on(&self, now: u64) -> bool {
        self.applied.is_some_and(|at| at <= now) && self.healed.is_none_or(|at| at > now)
    }

    fn process(&self) -> Option<&SuspensionFault> {
        self.effect.as_ref()?.process()
    }

    fn suspends(&self, node: NodeIndex) -> bool {
        self.process().is_some_and(|process| process.nodes.contains(&node))
    }

    fn ends(&self, node: NodeIndex) -> bool {
        self.suspends(node) && self.process().is_some_and(SuspensionFault::ends_processes)
    }

    /// Returns whether the fault itself stops blocks. Shifted clocks and slow disks do not, and suspensions
    /// do so only if they affect too many nodes.
    fn stops_blocks(&self) -> bool {
        self.process().is_none()
            && self.effect.as_ref().is_none_or(|effect| !matches!(effect, Effect::Clock(_) | Effect::Disk(_)))
    }
}

#[derive(Default)]
struct Node {
    height: u64,
    /// The blocks that are final, but have not been reported yet.
    pending: Vec<FinalBlock>,
}

impl Default for World {
    fn default() -> Self {
        Self {
            dead: Box::new(|_| false),
            ignores_cuts: false,
            in_flight: 300,
            recovers_after: Some(700),
            lost_node: None,
            forks_at: None,
            state_root: Box::new(|_, height| Some(format!("r{height:04}"))),
            applies: true,
            applies_after: 5,
            proves: Box::new(|_| true),
            violated: Box::new(|_| false),
            heals: true,
            applied_again_at: None,
            opens_at: None,
            confirms: true,
            confirms_after: 300,
            host: Box::new(|_| HostPressure {
                lag_p99_ms: 2.0,
                cpu_pressure: Some(0.2),
                ..HostPressure::default()
            }),
            up: Box::new(|_, _| true),
            following: Box::new(|_, _| true),
            outruns_stream: false,
            allows_exits: false,
            abort_at: None,
            full_at: None,
            links_off: Box::new(|_| false),
            emulation_faults: Box::new(|_| Some(vec!["3 packets were lost long ago".to_owned()])),
            asleep: Box::new(|_| false),
            other_fault_at: None,
            loses_blocks: 0,
            branches: Branches::default(),
            forgets_branches_at: None,
            audited_height: None,
            audited_id: None,
            conduct: ConductObserved::Honest,
            load_latency_ms: None,
            reports_earlier_fault: false,
            edit: Box::new(|_, _| ()),
            steer: Box::new(|_, _| ()),
            thorough: true,
            now: Now {
                faults: Vec::new(),
                height: 10,
                last_block: 0,
                nodes: (0..NODES).map(|_| Node { height: 10, ..Node::default() }).collect(),
            },
            applied: Vec::new(),
            healed: Vec::new(),
        }
    }
}

pub fn experiment(fields: &str) -> ValidExperiment {
    experiment_with(("bft", "validator"), fields)
}

pub fn experiment_with((consensus, role): (&str, &str), fields: &str) -> ValidExperiment {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {{name: quickstart}}
spec:
  consensus: {{{consensus}: {{blockTime: 500ms}}}}
  nodes: [{{name: validator, role: {role}, count: 4}}, {{name: full, role: full, count: 2}}]
  load: {{transfersPerSecond: 25}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {{name: e}}
spec:
  testnet: quickstart
  {fields}
"
    );
    let documents = parse(&text, "e.yaml").unwrap_or_else(|problems| panic!("{problems}"));
    match &documents[..] {
        [Document::Testnet(testnet), Document::Experiment(experiment)] => {
            let mut valid =
                validate(experiment, &testnet.started_for(experiment)).expect("a valid experiment");
            // The world has no votes, so it cannot answer the check that comes with `recover`.
            valid.expect.retain(
                |it| !matches!(it, ValidExpectation::Check(ValidCheck::Query(it)) if it.of_chain.is_some()),
            );
            valid
        }
        other => panic!("{other:?}"),
    }
}

const SPLIT: &str = "faults: [{name: split, at: 5s, for: 15s, \
     partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}]";

const EXPECT: &str = "expect: [{stall: {within: 5s}}, {recover: {within: 5s}}, {agreement: {}}]";

pub fn split_brain_experiment() -> ValidExperiment {
    experiment(&format!("{SPLIT}\n  {EXPECT}"))
}

pub fn split_brain(world: &mut World) -> Run {
    world.run(&ValidExperiment { allow_exits: world.allows_exits, ..split_brain_experiment() }, &|_| false)
}

pub fn after(ms: u64) -> When {
    Box::new(move |now| now >= ms)
}

pub struct Run {
    pub verdict: Verdict,
    pub ended_at: u64,
    pub state: State,
    pub phases: Vec<Phase>,
}

impl World {
    /// Runs to the verdict. At the steps in `crashes`, the caller dies after it has persisted the state and
    /// before it acts.
    pub fn run(&mut self, experiment: &ValidExperiment, crashes: &dyn Fn(u64) -> bool) -> Run {
        let mut state = start(experiment, EPOCH);
        let mut phases = vec![state.phase()];
        for tick in 1..2_000 {
            let now = tick * STEP;
            self.tick(now);
            if (self.asleep)(now) {
                continue;
            }
            let mut observed = self.observe(now);
            let other = |at| netsplit_plan::experiment::OtherFault {
                description: "pause a".to_owned(),
                applied_at_ms: EPOCH + at,
                ..Default::default()
            };
            observed.other_faults.extend(self.other_fault_at.filter(|at| *at <= now).map(other));
            observed.audit = state.wants_audit().then(|| self.audit(&observed));
            (self.edit)(now, &mut observed);
            (self.steer)(now, &mut state);
            let (next, actions) = step(&state, EPOCH + now, &observed);
            state = next;
            if (self.thorough && tick % 8 == 0) || crashes(tick) {
                let text = serde_json::to_string(&state).expect("a state can be written");
                let read: State = serde_json::from_str(&text).expect("a state can be read");
                assert_eq!(read, state, "the state survives being persisted");
                state = read;
            }
            if phases.last() != Some(&state.phase()) {
                phases.push(state.phase());
            }
            if crashes(tick) {
                state = resume(state);
                continue;
            }
            for action in actions {
                match action {
                    Action::ApplyFault(fault) => self.apply(now, &fault.id, fault.effect),
                    Action::HealFault { id } => self.heal(now, &id),
                    Action::Note(_) => {}
                    Action::Finish(verdict) => {
                        return Run { verdict, ended_at: now, state, phases };
                    }
                }
            }
        }
        panic!("no verdict: {:#?}", state.timeline());
    }

    fn apply(&mut self, now: u64, id: &str, effect: Effect) {
        self.applied.push((now, id.to_owned(), effect.kind().link_sets().to_vec()));
        if !self.now.faults.iter().any(|fault| fault.id == id) {
            let applied = self.applies.then_some(now + self.applies_after);
            self.now.faults.push(Active { id: id.to_owned(), effect: Some(effect), applied, healed: None });
        }
    }

    fn heal(&mut self, now: u64, id: &str) {
        self.healed.push((now, id.to_owned()));
        if !self.heals {
            return;
        }
        if let Some(fault) = self.now.faults.iter_mut().find(|fault| fault.id == id) {
            fault.healed.get_or_insert(now + 5);
        } else {
            let id = id.to_owned();
            self.now.faults.push(Active { id, effect: None, applied: None, healed: Some(now) });
        }
    }

    /// Returns whether any fault is applied and not yet healed.
    pub fn is_cut(&self) -> bool {
        self.now.faults.iter().any(|fault| fault.applied.is_some() && fault.healed.is_none())
    }

    fn tick(&mut self, now: u64) {
        if let Some(at) = self.applied_again_at.filter(|at| *at <= now) {
            for fault in self.now.faults.iter_mut().filter(|fault| fault.applied.is_some()) {
                fault.applied = Some(at);
            }
        }
        if let Some(at) = self.opens_at.filter(|at| *at <= now) {
            for fault in self.now.faults.iter_mut().filter(|fault| fault.applied.is_some()) {
                fault.healed.get_or_insert(at);
            }
        }
        let is_suspended =
            |node| self.now.faults.iter().any(|fault| fault.is_on(now) && fault.suspends(node));
        let no_quorum = (0..4).filter(|node| is_suspended(*node)).count() > 1;
        let stalled = self.now.faults.iter().filter(|fault| fault.stops_blocks()).any(|fault| {
            let Some(applied) = fault.applied else { return false };
            let until = match (fault.healed, self.recovers_after) {
                (None, _) | (_, None) => u64::MAX,
                (Some(healed), Some(after)) => healed + after,
            };
            now > applied + self.in_flight && now < until
        });
        if (self.dead)(now)
            || no_quorum
            || (stalled && !self.ignores_cuts)
            || now < self.now.last_block + BLOCK
        {
            return;
        }
        self.now.last_block = now;
        self.now.height += 1;
        let healed = self.now.faults.iter().any(|fault| fault.healed.is_some());
        for index in 0..NODES {
            if !(self.up)(index, now)
                || self.is_suspended(index, now)
                || (healed && self.lost_node == Some(index))
            {
                continue;
            }
            let node = &mut self.now.nodes[index];
            // A node that was away fetches what it missed.
            for height in node.height + 1..=self.now.height {
                let forked = index == NODES - 1 && self.forks_at.is_some_and(|at| height >= at);
                let id = format!("{}{height:04}", if forked { "b" } else { "a" });
                let state_root = (self.state_root)(index, height);
                let at_ms = EPOCH + now + index as u64;
                node.pending.push(FinalBlock { height, id, at_ms, state_root, ..FinalBlock::default() });
            }
            node.height = self.now.height;
        }
    }

    fn is_suspended(&self, node: NodeIndex, now: u64) -> bool {
        self.now.faults.iter().any(|fault| fault.is_on(now) && fault.suspends(node))
    }

    fn audit(&self, observed: &Observed) -> Vec<Audited> {
        let answer = |node: &NodeObserved| Audited {
            name: node.name.clone(),
            final_height: self.audited_height.unwrap_or(node.final_height),
            final_id: self.audited_id.map(str::to_owned),
            ..Audited::default()
        };
        observed.nodes.iter().filter(|node| node.following).map(answer).collect()
    }

    fn observe(&mut self, now: u64) -> Observed {
        let nodes = (0..NODES)
            .map(|index| {
                let ends = || self.now.faults.iter().filter(|fault| fault.ends(index));
                let up = (self.up)(index, now) && !ends().any(|fault| fault.is_on(now));
                let following = (self.following)(index, now) && !self.is_suspended(index, now);
                let restarts = ends().filter(|fault| fault.healed.is_some_and(|at| at <= now)).count() as u32;
                let node = &mut self.now.nodes[index];
                let new_blocks = if up && following { std::mem::take(&mut node.pending) } else { Vec::new() };
                NodeObserved {
                    name: if index < 4 {
                        format!("validator-{index}")
                    } else {
                        format!("full-{}", index - 4)
                    },
                    up,
                    restarts,
                    ending: (!up).then_some(ExitStatus::Signal(9)),
                    following: up && following,
                    answered_at_ms: (up && following).then_some(EPOCH + now),
                    outruns_stream: self.outruns_stream && !following,
                    final_height: node.height,
                    answered_height: node.height,
                    new_blocks,
                    lost_blocks: if now == 8_000 { self.loses_blocks } else { 0 },
                    peers: 5,
                    conduct: if index == 2 { self.conduct } else { ConductObserved::Honest },
                    ..NodeObserved::default()
                }
            })
            .collect();
        let earlier = self.reports_earlier_fault.then(|| FaultObserved {
            id: "split".to_owned(),
            applied_at_ms: Some(EPOCH - 30_000),
            proven: true,
            doubt: None,
            violations: Vec::new(),
            healed_at_ms: Some(EPOCH - 15_000),
            confirmed_open: true,
            ..FaultObserved::default()
        });
        let faults = earlier
            .into_iter()
            .chain(self.now.faults.iter().map(|fault| FaultObserved {
                id: fault.id.clone(),
                applied_at_ms: fault.applied.filter(|at| *at <= now).map(|at| EPOCH + at),
                proven: (self.proves)(now) && fault.applied.is_some_and(|at| now > at + 800),
                doubt: None,
                violations: if (self.violated)(now) && fault.applied.is_some() {
                    vec!["12 probes crossed from full-0 to full-1".to_owned()]
                } else {
                    Vec::new()
                },
                healed_at_ms: fault.healed.map(|at| EPOCH + at),
                confirmed_open: self.confirms
                    && fault.healed.is_some_and(|at| now > at + self.confirms_after),
                ..FaultObserved::default()
            }))
            .collect();
        let abort = self.abort_at.filter(|at| now >= *at).map(|_| "interrupted by the user".to_owned());
        let load = self.load_latency_ms.map(|ms| {
            let committed = 10 * (self.now.height - 10);
            let mut latencies = LatencyHistogram::default();
            latencies.record(ms * 1_000, committed);
            LoadObserved { committed, latencies, offered: now / 40, ..LoadObserved::default() }
        });
        let link_problem = (self.links_off)(now)
            .then(|| "packets from full-0 to full-1 take 7.00 ms, not 73.00 ms".to_owned());
        let emulation_faults = (self.emulation_faults)(now);
        let full = || Problem::new(Reason::StateNotWritten, "the disk is full");
        let spoiled = self.full_at.is_some_and(|at| now >= at).then(full);
        Observed {
            nodes,
            faults,
            link_problem,
            emulation_faults,
            load,
            host: (self.host)(now),
            branches: if self.forgets_branches_at.is_some_and(|at| now >= at) {
                Branches::default()
            } else {
                self.branches
            },
            abort,
            spoiled,
            ..Observed::default()
        }
    }
}
