//! Applies and heals an experiment's faults beside its steps, so that a link agent that hangs does not delay
//! them.

use std::{sync::Arc, time::Duration};

use netsplit_plan::{Effect, PlannedFault};
use tokio::task::JoinHandle;

use crate::{Session, faults::Wanted};

/// One change is under way at a time. All that was asked for meanwhile is the next one, so faults that are due
/// together begin together, and end together.
#[derive(Default)]
pub(crate) struct ActionRunner {
    running: Option<JoinHandle<()>>,
    /// Each fault is at most once in one of the two.
    to_apply: Vec<PlannedFault>,
    to_heal: Vec<String>,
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

    /// Begins the next change unless one is under way. An error is only logged: the faults stay unproven or
    /// unhealed, and the state machine judges that.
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
        self.running = Some(tokio::spawn(async move {
            let faults = &session.faults;
            if let Err(error) =
                faults.heal(|fault| fault.owner == owner && to_heal.contains(&fault.name)).await
            {
                tracing::error!("cannot heal faults of the experiment: {error:#}");
            }
            if let Err(error) = faults.ensure(&owner, to_apply).await {
                tracing::error!("cannot apply faults of the experiment: {error:#}");
            }
        }));
    }

    /// Waits for the change that is under way, so that nothing is applied after the end.
    pub async fn finish(self) {
        if let Some(running) = self.running
            && let Err(error) = running.await
        {
            tracing::error!(%error, "an action of the experiment failed");
        }
    }
}

/// The effect of a fault, with the names of the session's nodes.
pub(crate) fn by_name(session: &Session, fault: &PlannedFault) -> Effect<String> {
    let name = |index: &usize| Some(session.plan.nodes.get(*index)?.name.clone());
    fault.effect.rename(|nodes| nodes.iter().filter_map(name).collect())
}
