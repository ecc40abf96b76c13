//! A backend that applies faults to the model at once, and whose faults outlast their operator.

use std::{
    collections::BTreeMap,
    fmt,
    net::Ipv4Addr,
    os::unix::process::ExitStatusExt as _,
    process::ExitStatus,
    sync::{
        Arc, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use netsplit_backend::{
    Backend, BackendError, CpuWait, CutEvidence, CutState, Desired, Ends, ExecExit, ExecStdio, ExitCause,
    LinksEvidence, LogAsks, LogSink, NodeArtifacts, NodePlace, NodeSignal, NodeState, NodeStatus, NodeStream,
    Observed, ProbeTotals, ProcessFault, Proof, Runs, ScriptExit, ScriptRequest, ScriptSink, SettingsSeen,
};
use tokio::time::Instant;

use super::{Model, Shared, checks, node::index, now_ms};
use crate::world::{Ending, Exit, NODES, What, name};

const PROOF_TAKES_MS: u64 = 300;

/// The faults in force.
#[derive(Default)]
pub struct Faults {
    cuts: BTreeMap<String, Cut>,
    /// The ids of cuts that this operator has healed.
    healed: Vec<String>,
    suspensions: BTreeMap<usize, ProcessFault>,
    ends: Ends,
}

struct Cut {
    side: Vec<usize>,
    since_ms: u64,
}

impl Faults {
    pub fn in_force(&self) -> Vec<What> {
        let what = |(node, fault): (&usize, &ProcessFault)| match fault {
            ProcessFault::Paused => What::Pause(vec![*node]),
            ProcessFault::Ended | ProcessFault::Interrupted { .. } => What::Restart(vec![*node]),
            ProcessFault::Failed | ProcessFault::Killed => What::Kill(vec![*node]),
            ProcessFault::MayExit | ProcessFault::PoweredOff { .. } => unreachable!("no world has listeners"),
        };
        self.cuts
            .values()
            .map(|cut| What::Split(cut.side.clone()))
            .chain(self.suspensions.iter().map(what))
            .collect()
    }

    /// Removes the faults that have reached their end, and returns whether there were any.
    pub fn expire(&mut self) -> bool {
        let before = self.cuts.len() + self.suspensions.len();
        let now = Instant::now().into_std();
        self.cuts.retain(|id, _| self.ends.cuts.get(id).is_none_or(|end| now < *end));
        self.suspensions.retain(|node, _| self.ends.nodes.get(&name(*node)).is_none_or(|end| now < *end));
        self.cuts.len() + self.suspensions.len() < before
    }
}

/// One operator's access to the model.
pub struct ModelBackend {
    shared: Arc<Shared>,
    has_applied: AtomicBool,
    is_disconnected: AtomicBool,
}

impl fmt::Debug for ModelBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ModelBackend")
    }
}

impl ModelBackend {
    pub fn new(shared: &Arc<Shared>) -> Self {
        shared.model().faults.healed.clear();
        Self { shared: Arc::clone(shared), has_applied: false.into(), is_disconnected: false.into() }
    }

    /// Prevents the remaining tasks of this backend's operator from changing anything.
    pub fn disconnect(&self) {
        self.is_disconnected.store(true, Ordering::Relaxed);
    }

    fn model(&self) -> Result<MutexGuard<'_, Model>, BackendError> {
        if self.is_disconnected.load(Ordering::Relaxed) {
            return Err(BackendError::Gone("its operator has ended".to_owned()));
        }
        Ok(self.shared.model())
    }

    /// Returns the evidence for all cuts. A leak counts as soon as an operator could have seen it.
    fn cuts(&self) -> Result<Vec<CutEvidence>, BackendError> {
        let mut model = self.model()?;
        let leaks = model.chain.leaks(now_ms());
        model.chain.history.has_leaked |= leaks && !model.faults.cuts.is_empty();
        let evidence = |id: &String, state, proof| CutEvidence {
            id: id.clone(),
            state,
            drops: 0,
            lease_left_ms: 0,
            probes: ProbeTotals::default(),
            proof,
            problems: Vec::new(),
        };
        let proof = |cut: &Cut| match now_ms() - cut.since_ms {
            _ if leaks => Proof::Violated("a probe has crossed".to_owned()),
            PROOF_TAKES_MS.. => Proof::Proven,
            _ => Proof::Unproven("too few probes".to_owned()),
        };
        let active = model.faults.cuts.iter().map(|(id, cut)| evidence(id, CutState::Active, proof(cut)));
        let healed = model.faults.healed.iter().map(|id| evidence(id, CutState::Open, Proof::Proven));
        Ok(active.chain(healed).collect())
    }
}

fn exit_status(ending: Ending) -> ExitStatus {
    match ending {
        Ending::Code(code) | Ending::Panic(code) => ExitStatus::from_raw(code << 8),
        Ending::Signal(signal) => ExitStatus::from_raw(signal),
    }
}

fn report_exit(id: u64, Exit { process, ending, .. }: Exit) -> netsplit_backend::Exit {
    netsplit_backend::Exit {
        id,
        process: process.name(),
        child_of: process.parent(),
        status: exit_status(ending),
        cause: ExitCause::Shutdown,
        lines: Vec::new(),
        panic: ending.panic_message(),
        may_hide_panic: false,
        out_of_memory_bytes: None,
    }
}

fn unsupported<T>() -> Result<T, BackendError> {
    Err(BackendError::Invalid("the model has only cuts and holds".to_owned()))
}

#[async_trait]
impl Backend for ModelBackend {
    async fn apply(&self, desired: Desired) -> Result<(), BackendError> {
        let mut model = self.model()?;
        let mut suspensions = BTreeMap::new();
        for wanted in &desired.suspensions {
            let fault = suspensions.entry(index(&wanted.node)).or_insert(wanted.fault);
            *fault = wanted.fault.max(*fault);
        }
        // The first change adopts the suspensions of the previous operator.
        let has_applied = self.has_applied.swap(true, Ordering::Relaxed);
        let is_dead = |node: &usize| {
            model.chain.nodes[*node].is_crashed && !model.faults.suspensions.contains_key(node)
        };
        if has_applied && suspensions.keys().any(is_dead) {
            return Err(BackendError::Invalid("the node has no running process".to_owned()));
        }
        let mut before = std::mem::take(&mut model.faults.cuts);
        for wanted in desired.cuts {
            let side = wanted.link_sets[0].from.iter().map(|node| index(node)).collect();
            let cut = before.remove(&wanted.id).unwrap_or(Cut { side, since_ms: now_ms() });
            model.faults.cuts.insert(wanted.id, cut);
        }
        model.faults.healed.extend(before.into_keys());
        model.faults.suspensions = suspensions;
        self.shared.follow_faults(&mut model);
        Ok(())
    }

    fn end_at(&self, ends: Ends) -> Result<(), BackendError> {
        self.model()?.faults.ends = ends;
        Ok(())
    }

    async fn renew(&self) -> Result<(), BackendError> {
        self.model().map(drop)
    }

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError> {
        let model = self.model()?;
        let status = |index: usize| {
            let node = model.chain.nodes[index];
            let exited =
                |status: ExitStatus| NodeState::Exited { code: status.code(), signal: status.signal() };
            let exits = (1..).zip(&model.chain.history.exits[index]).map(|(id, exit)| report_exit(id, *exit));
            NodeStatus {
                name: name(index),
                state: node.ending().map(exit_status).map_or(NodeState::Running, exited),
                pid: None,
                address: Ipv4Addr::UNSPECIFIED.into(),
                restarts: node.restarts,
                paused: node.is_paused && node.is_up(),
                suspension: model.faults.suspensions.get(&index).copied(),
                runs: Runs { exits: exits.collect(), ..Runs::default() },
            }
        };
        Ok((0..NODES).map(status).collect())
    }

    async fn cpu_waits(&self) -> Result<BTreeMap<String, CpuWait>, BackendError> {
        let model = self.model()?;
        let total = |node: usize| {
            let wait = model.chain.world.overload.as_ref()?.cpu_wait(node, 0..now_ms());
            Some((name(node), CpuWait { measured_ms: wait.measured_ms, waited_ms: wait.waited_ms }))
        };
        Ok((0..NODES).filter_map(total).collect())
    }

    async fn observe(&self) -> Observed {
        Observed { cuts: self.cuts(), nodes: self.nodes().await, settings: Ok(SettingsSeen::new()) }
    }

    async fn links(&self) -> Result<LinksEvidence, BackendError> {
        unsupported()
    }

    fn places(&self, _: &[String]) -> Result<Vec<NodePlace>, BackendError> {
        unsupported()
    }

    async fn start(&self, _: Vec<NodeArtifacts>) -> Result<(), BackendError> {
        unsupported()
    }

    async fn connect(&self, _: &str, _: u16) -> Result<NodeStream, BackendError> {
        unsupported()
    }

    async fn exec(&self, _: &str, _: Vec<String>, _: ExecStdio) -> Result<ExecExit, BackendError> {
        unsupported()
    }

    async fn follow_log(&self, node: &str, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError> {
        checks::follow_log(&self.shared, index(node), asks, sink).await;
        Ok(())
    }

    async fn run_script(&self, _: &ScriptRequest, _: &dyn ScriptSink) -> Result<ScriptExit, BackendError> {
        checks::run_script(&self.shared).await
    }

    async fn signal(&self, _: &str, _: NodeSignal) -> Result<(), BackendError> {
        unsupported()
    }

    async fn restart(&self, _: &str) -> Result<(), BackendError> {
        unsupported()
    }

    async fn stop(&self) -> Result<(), BackendError> {
        unsupported()
    }
}
