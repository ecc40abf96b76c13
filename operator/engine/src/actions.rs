//! Applies and heals an experiment's faults in a background task, so that a hung link agent does not delay
//! the experiment's steps.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use netsplit_plan::{
    Effect, PlannedFault,
    experiment::{FaultObserved, Observed},
};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::{Session, faults::Wanted};

/// Runs one change at a time. Everything that is requested meanwhile is batched into the next change, so
/// faults that are due together also begin and end together.
#[derive(Default)]
pub(crate) struct ActionRunner {
    running: Option<JoinHandle<()>>,
    /// The faults to apply in the next change. Each fault appears at most once in this list and `to_heal`.
    to_apply: Vec<PlannedFault>,
    to_heal: Vec<String>,
    /// Each fault that could not be applied at its last attempt, with the error.
    errors: Arc<Mutex<BTreeMap<String, FaultObserved>>>,
}

impl ActionRunner {
    pub fn apply(&mut self, fault: PlannedFault) {
        if !self.to_apply.iter().any(|waiting| waiting.id == fault.id) {
            self.to_apply.push(fault);
        }
    }

    pub fn heal(&mut self, id: String) {
        self.to_apply.retain(|waiting| waiting.id != id);
        if !self.to_heal.contains(&id) {
            self.to_heal.push(id);
        }
    }

    /// Starts the next change unless one is in progress. An error does not end the run: the faults
    /// remain unproven or unhealed, and the state machine judges that.
    pub fn start(&mut self, session: &Arc<Session>, owner: &str) {
        let is_busy = self.running.as_ref().is_some_and(|running| !running.is_finished());
        if is_busy || (self.to_apply.is_empty() && self.to_heal.is_empty()) {
            return;
        }
        let wanted = |fault: PlannedFault| Wanted {
            effect: by_name(session, &fault),
            lasts: Duration::from_millis(fault.lasts_ms),
            name: fault.id,
        };
        let to_apply: Vec<Wanted> = self.to_apply.drain(..).map(wanted).collect();
        let to_heal = std::mem::take(&mut self.to_heal);
        let session = Arc::clone(session);
        let owner = owner.to_owned();
        let errors = Arc::clone(&self.errors);
        self.running = Some(tokio::spawn(async move {
            let faults = &session.faults;
            if let Err(error) =
                faults.heal(|fault| fault.owner == owner && to_heal.contains(&fault.name)).await
            {
                tracing::error!("cannot heal faults of the experiment: {error:#}");
            }
            let ids: Vec<String> = to_apply.iter().map(|wanted| wanted.name.clone()).collect();
            match faults.ensure(&owner, to_apply).await {
                Ok(()) => errors.lock().retain(|id, _| !ids.contains(id)),
                Err(error) => {
                    tracing::error!("cannot apply faults of the experiment: {error:#}");
                    let is_withdrawn = faults.is_in_sync().await;
                    let failed = |id| FaultObserved {
                        id,
                        doubt: Some(format!("{error:#}")),
                        is_withdrawn,
                        ..FaultObserved::default()
                    };
                    errors.lock().extend(ids.into_iter().map(|id| (id.clone(), failed(id))));
                }
            }
        }));
    }

    /// Adds the faults that could not be applied, each with its error.
    pub fn add_to(&self, observed: &mut Observed) {
        observed.faults.extend(self.errors.lock().values().cloned());
    }

    /// Waits for the change that is in progress, so that nothing is applied after the run has ended.
    pub async fn finish(self) {
        if let Some(running) = self.running
            && let Err(error) = running.await
        {
            tracing::error!(%error, "an action of the experiment failed");
        }
    }
}

/// Returns the effect of a fault, with node names instead of indices.
pub(crate) fn by_name(session: &Session, fault: &PlannedFault) -> Effect<String> {
    let name = |index: &usize| Some(session.plan.nodes.get(*index)?.name.clone());
    fault.effect.rename(|nodes| nodes.iter().filter_map(name).collect())
}
