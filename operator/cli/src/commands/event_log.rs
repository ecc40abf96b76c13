//! Records the events of a run, so that an outcome can be built if the run is interrupted or stops with an
//! error.

use netsplit_engine::unix_ms;
use netsplit_outcome::{FaultOutcome, NodeOutcome, Ran, RunOutcome};
use netsplit_plan::{
    Hang,
    experiment::{Phase, Problem, TimelineEvent, TimelineKind, Verdict},
};
use netsplit_proto::control::{self, Fault, FaultState, Node, Testnet as State};
use netsplit_spec::{Experiment, MAIN_PROCESS};

#[derive(Debug)]
pub struct EventLog {
    experiment: String,
    testnet: String,
    /// The time at which the run began. Until it begins, this is the time at which it was requested.
    started_ms: u64,
    timeline: Vec<TimelineEvent>,
}

impl EventLog {
    pub fn of(experiment: &Experiment) -> Self {
        Self {
            experiment: experiment.name.clone(),
            testnet: experiment.testnet.clone(),
            started_ms: unix_ms(),
            timeline: Vec::new(),
        }
    }

    pub fn record(&mut self, event: TimelineEvent) {
        // On Kubernetes, the first events are notes about what the run is waiting for. The run begins with
        // the first event that is not a note.
        if event.kind != TimelineKind::Note
            && self.timeline.iter().all(|earlier| earlier.kind == TimelineKind::Note)
        {
            self.started_ms = unix_ms().saturating_sub(event.at_ms);
        }
        self.timeline.push(event);
    }

    /// Builds the outcome of a run that ended without a verdict, using the testnet's last state if it is
    /// known.
    pub fn end(&self, phase: Phase, why: Problem, testnet: Option<&State>) -> RunOutcome {
        let lasted_ms = unix_ms().saturating_sub(self.started_ms);
        let mut timeline = self.timeline.clone();
        timeline.push(TimelineEvent {
            at_ms: lasted_ms,
            kind: TimelineKind::Verdict,
            text: phase.as_str().to_owned(),
        });
        let fault = |fault: &Fault| FaultOutcome {
            id: fault.id.clone(),
            description: fault.description.clone(),
            applied_at_ms: Some(fault.since_ms.saturating_sub(self.started_ms)),
            healed_at_ms: None,
            links: fault.links,
            nodes: Vec::new(),
            dropped: fault.dropped,
            proven: fault.state() == FaultState::Proven,
            evidence: fault.evidence.clone(),
            recovery: netsplit_outcome::Recovery::default(),
        };
        let node = |node: &Node| NodeOutcome {
            name: node.name.clone(),
            final_height: node.final_height,
            final_id: String::new(),
            peak_memory_bytes: None,
            processes: Vec::new(),
        };
        let faults = testnet.iter().flat_map(|state| &state.faults);
        let verdict = Verdict::unjudged(phase, why, lasted_ms);
        RunOutcome {
            faults: faults.filter(|fault| fault.owner == self.experiment).map(fault).collect(),
            nodes: testnet.iter().flat_map(|state| &state.nodes).map(node).collect(),
            timeline,
            software: testnet.map_or_default(software),
            ..RunOutcome::new(self.experiment.clone(), self.testnet.clone(), self.started_ms, verdict)
        }
    }
}

/// Adds the nodes that hang in the testnet's last state to the outcome of a run that did not pass.
pub fn add_hangs(outcome: &mut RunOutcome, testnet: &State) {
    let verdict = &mut outcome.verdict;
    if verdict.phase == Phase::Passed {
        return;
    }
    for control::Hang { node, silent, starved, detail } in testnet.hangs.iter().cloned() {
        let hang = Hang { node, silent, starved, detail };
        // A failed run already has the reason by which searches and comparisons identify it.
        if verdict.phase == Phase::Invalid {
            verdict.problems.push(hang.problem());
        }
        outcome.hangs.push(hang);
    }
}

/// Returns what the nodes' processes run. Nodes that run the same software share an entry.
fn software(testnet: &State) -> Vec<Ran> {
    let mut all: Vec<Ran> = Vec::new();
    for node in testnet.nodes.iter().filter(|node| !node.program.is_empty()) {
        let Node { name, version, program, image, digest, overlay, processes, .. } = node.clone();
        let own =
            Ran { version, program, image, digest, overlay: overlay.into_iter().collect(), ..Ran::default() };
        let sidecars = processes.into_iter().filter(|it| it.name != MAIN_PROCESS && !it.program.is_empty());
        let of_sidecars =
            sidecars.map(|control::Process { name, version, program, image, digest, overlay, .. }| Ran {
                sidecar: Some(name),
                version,
                program,
                image,
                digest,
                overlay: overlay.into_iter().collect(),
                ..Ran::default()
            });
        for new in [own].into_iter().chain(of_sidecars) {
            let is_same = |ran: &&mut Ran| {
                ran.sidecar == new.sidecar
                    && ran.program == new.program
                    && ran.digest == new.digest
                    && ran.overlay == new.overlay
                    && ran.version == new.version
            };
            match all.iter_mut().find(is_same) {
                Some(ran) => ran.nodes.push(name.clone()),
                None => all.push(Ran { nodes: vec![name.clone()], ..new }),
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::Reason;

    use super::*;

    #[test]
    fn the_software_includes_the_sidecars() {
        let process = |name: &str| control::Process {
            name: name.to_owned(),
            program: "/a".to_owned(),
            ..control::Process::default()
        };
        let node = Node {
            program: "/a".to_owned(),
            processes: ["app", "node"].map(process).into(),
            ..Node::default()
        };
        let all = software(&State { nodes: vec![node.clone(), node], ..State::default() });
        let listed: Vec<_> = all.iter().map(|ran| (ran.sidecar.as_deref(), ran.nodes.len())).collect();
        assert_eq!(listed, [(None, 2), (Some("app"), 2)]);
    }

    #[test]
    fn a_run_that_broke_off_has_a_verdict_with_its_events() {
        let experiment = "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: e}\nspec: {testnet: n, \
             expect: [{agreement: {}}]}\n";
        let documents = netsplit_spec::parse(experiment, "e.yaml").unwrap();
        let [netsplit_spec::Document::Experiment(experiment)] = documents.as_slice() else {
            panic!("{documents:?}")
        };
        let mut event_log = EventLog::of(experiment);
        for (at_ms, kind) in
            [(0, TimelineKind::Note), (4_000, TimelineKind::FaultApplied), (5_000, TimelineKind::Note)]
        {
            event_log.record(TimelineEvent { at_ms, kind, text: String::new() });
        }
        let fault = |owner: &str| Fault {
            owner: owner.to_owned(),
            state: FaultState::Proven.into(),
            ..Fault::default()
        };
        let state = State {
            nodes: vec![Node { name: "a".to_owned(), final_height: 7, ..Node::default() }],
            faults: vec![fault("e"), fault("user")],
            ..State::default()
        };
        let outcome = event_log.end(
            Phase::Invalid,
            Problem::new(Reason::StateNotWritten, "the disk is full"),
            Some(&state),
        );
        let kinds: Vec<TimelineKind> = outcome.timeline.iter().map(|event| event.kind).collect();
        assert_eq!(
            kinds,
            [TimelineKind::Note, TimelineKind::FaultApplied, TimelineKind::Note, TimelineKind::Verdict]
        );
        assert!(outcome.verdict.lasted_ms >= 4_000 && outcome.timeline[3].at_ms >= 4_000);
        assert_eq!((outcome.faults.len(), outcome.nodes[0].final_height), (1, 7));
        assert_eq!(outcome.verdict.reasons(), ["the disk is full"]);
    }
}
