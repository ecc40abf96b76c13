//! Runs a testnet's `loadScript` for as long as the testnet runs, and restarts it whenever it exits.

use std::{sync::Arc, time::Duration};

use netsplit_backend::{Backend, ScriptRequest};
use netsplit_outcome::{RunOutcome, ScriptOutput};
use netsplit_plan::experiment::{Observed, Problem, Reason, ScriptEnd, State};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    Session,
    checks::{script, script::Output},
    collectors::{Collector, Snapshot},
    unix_ms,
};

/// The pause between the script's exit and its next start.
const PAUSE: Duration = Duration::from_secs(1);

/// A running load script. Dropping this stops the script.
pub(crate) struct LoadScript {
    seen: watch::Receiver<Seen>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct Seen {
    /// The combined output of all runs of the script.
    output: Arc<Output>,
    /// The most recent run that did not exit with code 0.
    failure: Option<Failure>,
}

struct Failure {
    at_ms: u64,
    why: String,
}

impl LoadScript {
    /// Starts the testnet's load script, or returns `None` if it has none.
    pub fn start(session: &Session) -> Option<Self> {
        let request =
            script::request(session, session.spec.load_script.as_ref()?, session.spec.folder.clone());
        let (sender, seen) = watch::channel(Seen::default());
        let mut task = JoinSet::new();
        task.spawn(keep(Arc::clone(&session.backend), request, sender));
        Some(Self { seen, _task: task })
    }
}

async fn keep(backend: Arc<dyn Backend>, request: ScriptRequest, sender: watch::Sender<Seen>) {
    let output = Arc::clone(&sender.borrow().output);
    let mut pause = PAUSE;
    loop {
        let why = match output.end(backend.run_script(&request, output.as_ref()).await) {
            ScriptEnd::Exited { code: 0, .. } => None,
            ScriptEnd::Exited { code, last_line } if last_line.is_empty() => {
                Some(format!("it exited with code {code}"))
            }
            ScriptEnd::Exited { code, last_line } => Some(format!("it exited with code {code}: {last_line}")),
            ScriptEnd::Late { last_line } => Some(format!("it was killed: {last_line}")),
            ScriptEnd::NotRun(why) => Some(why),
        };
        // Back off, so that a script that keeps failing does not create a pod every second.
        pause = if why.is_some() { (2 * pause).min(30 * PAUSE) } else { PAUSE };
        if let Some(why) = why {
            tracing::warn!(testnet = request.testnet, why, "the load's script has failed");
            sender.send_modify(|seen| seen.failure = Some(Failure { at_ms: unix_ms(), why }));
            output.forget_start();
        }
        sleep(pause).await;
    }
}

/// Delays a run with expectations until the load script has started, and invalidates the run if the script
/// fails.
pub(crate) struct UnderLoadScript;

impl Collector for UnderLoadScript {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        if snapshot.valid.is_manual || snapshot.session.spec.load_script.is_none() {
            return;
        }
        let script = snapshot.session.load_script();
        let Some(seen) = script.as_ref().map(|script| script.seen.borrow()) else {
            observed.is_preparing = true;
            return;
        };
        observed.is_preparing |= !seen.output.has_started();
        if let Some(failure) = seen.failure.as_ref().filter(|failure| failure.at_ms >= state.started_ms()) {
            let text = format!("the testnet's `loadScript` has failed: {}", failure.why);
            observed.spoiled.get_or_insert(Problem::new(Reason::NoLoad, text));
        }
    }

    fn report(&self, session: &Session, outcome: &mut RunOutcome) {
        let output = session.load_script().as_ref().map(|script| script.seen.borrow().output.text());
        outcome.scripts.extend(output.map(|output| ScriptOutput { text: "loadScript".to_owned(), output }));
    }
}
