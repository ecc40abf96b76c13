//! Runs experiments on this machine. Their state is saved to a file, and their events are sent to the command
//! line.

use std::{
    collections::HashMap,
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use netsplit_control::progress::RunEvent;
use netsplit_engine::experiment::{self, Journal, Progress};
use netsplit_host::disk;
use netsplit_plan::experiment::{Observed, Problem, Reason, State};
use netsplit_proto::control::ExperimentEvent;
use netsplit_spec::ValidExperiment;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::memory::OutOfMemory;
use super::testnet::Testnet;

/// The reason for ending a run early. It is unset until that is requested.
type EndReason = Arc<OnceLock<String>>;

/// The runs that can be ended early, by the name that their callers gave them.
#[derive(Clone, Debug, Default)]
pub struct Runs(Arc<Mutex<HashMap<String, EndReason>>>);

impl Runs {
    /// Registers a run until the returned guard is dropped.
    pub fn begin(&self, run: String) -> Registration {
        let end = EndReason::default();
        self.0.lock().insert(run.clone(), Arc::clone(&end));
        Registration { runs: self.clone(), run, end }
    }

    /// Asks a run to end, and returns whether a run with that name exists. A run with an empty name cannot be
    /// ended.
    pub fn end(&self, run: &str, reason: String) -> bool {
        let end = self.0.lock().get(run).filter(|_| !run.is_empty()).cloned();
        // If a reason is already set, it is kept.
        end.inspect(|end| drop(end.set(reason))).is_some()
    }
}

#[derive(Debug)]
pub struct Registration {
    runs: Runs,
    run: String,
    end: EndReason,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.runs.0.lock().remove(&self.run);
    }
}

/// Runs the experiment until its verdict, using [`experiment::run`].
pub async fn run(
    testnet: Arc<Testnet>,
    valid: ValidExperiment,
    registration: Registration,
    events: mpsc::Sender<Progress>,
) -> Result<()> {
    let journal = File {
        path: testnet.dir.experiment_file(),
        end: Arc::clone(&registration.end),
        problem: None,
        memory: OutOfMemory::from_now(),
    };
    Box::pin(experiment::run(testnet.session(), valid, None, journal, events)).await
}

/// The free space below which a disk counts as full. A node reserves several MiB when it starts a new file,
/// so it can fail while smaller writes still succeed.
const LEAST_FREE: u64 = 8 << 20;

/// A journal that stores the state in one file, and replaces the whole file on each save.
struct File {
    path: PathBuf,
    end: EndReason,
    /// The first failure to write the file, or the first sign of a full disk. The nodes write to the same
    /// disk, so their failures must not be blamed on the chain afterwards.
    problem: Option<String>,
    memory: OutOfMemory,
}

#[async_trait]
impl Journal for File {
    async fn save(&mut self, state: &State, _acts: bool) -> Result<bool> {
        let bytes = serde_json::to_vec(state).context("cannot write the experiment's state as JSON")?;
        let written = disk::replace(&self.path, &bytes);
        if let Err(error) = &written {
            self.problem.get_or_insert_with(|| disk::cannot_write(&self.path, error));
        }
        Ok(written.is_ok())
    }

    fn add_to(&mut self, observed: &mut Observed) {
        if disk::free(&self.path).is_some_and(|free| free < LEAST_FREE) {
            let full = io::Error::from(io::ErrorKind::StorageFull);
            self.problem.get_or_insert_with(|| disk::cannot_write(&self.path, &full));
        }
        observed.abort = observed.abort.take().or_else(|| self.end.get().cloned());
        for node in &mut observed.nodes {
            node.stays_down = node.ending.is_some() && !node.is_kept_down;
        }
        let unwritten = self.problem.as_deref().map(|why| Problem::new(Reason::StateNotWritten, why));
        observed.spoiled = unwritten.or_else(|| self.memory.problem(observed));
    }
}

/// Converts an experiment's progress into a message for the command line.
pub fn to_event(progress: Progress) -> Result<ExperimentEvent> {
    let event = match progress {
        Progress::Waits => RunEvent::note(0, "waiting for the current experiment to finish".to_owned()),
        Progress::Event(event) => RunEvent::Timeline(event),
        Progress::Ended(outcome) => RunEvent::Ended(outcome),
    };
    Ok(ExperimentEvent { json: serde_json::to_string(&event).context("cannot write an event as JSON")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_ended_by_its_own_name_as_long_as_it_lasts() {
        let runs = Runs::default();
        let (one, other) = (runs.begin("one".to_owned()), runs.begin("other".to_owned()));
        assert!(runs.end("one", "Ctrl-C".to_owned()) && runs.end("one", "again".to_owned()));
        assert_eq!((one.end.get().map(String::as_str), other.end.get()), (Some("Ctrl-C"), None));
        drop(one);
        assert!(!runs.end("one", "late".to_owned()) && runs.end("other", "now".to_owned()));
    }

    /// A missing directory simulates a full disk.
    #[tokio::test]
    async fn a_state_that_cannot_be_saved_invalidates_the_run() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("net");
        let mut file = File {
            path: folder.join("experiment.json"),
            end: EndReason::default(),
            problem: None,
            memory: OutOfMemory::from_now(),
        };
        let state = state();
        assert!(!file.save(&state, true).await.unwrap());
        std::fs::create_dir(&folder).unwrap();
        assert!(file.save(&state, true).await.unwrap());
        let mut observed = Observed::default();
        file.add_to(&mut observed);
        assert!(observed.spoiled.is_some_and(|why| why.text.contains(folder.to_str().unwrap())));
        assert_eq!(observed.abort, None);
    }

    fn state() -> State {
        let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: n}\nspec:\n  consensus: {bft: {blockTime: 500ms}}\n  nodes: [{name: a, role: validator, \
                    count: 4}]\n---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: e}\nspec: {testnet: n, expect: \
                    [{agreement: {}}]}\n";
        let documents = netsplit_spec::parse(text, "e.yaml").unwrap();
        let [netsplit_spec::Document::Testnet(testnet), netsplit_spec::Document::Experiment(experiment)] =
            documents.as_slice()
        else {
            panic!("{documents:?}")
        };
        netsplit_plan::experiment::start(&netsplit_spec::validate(experiment, testnet).unwrap(), 0)
    }
}
