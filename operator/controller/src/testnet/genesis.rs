//! Chooses a testnet's genesis time once its images are pulled, and stores whether its nodes were up by then.

use std::{sync::Arc, time::Duration};

use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::genesis::{GenesisObjects, Pulls};
use netsplit_engine::{Session, unix_ms};
use netsplit_plan::Genesis;
use tokio::task::block_in_place;

use super::{
    build::Built,
    not_built,
    refusal::Refusal,
    setup::{self, CHECK_RUNNING, CHECK_STALLED, Incomplete},
    validate::{PAUSED, Valid},
};
use crate::context::Context;

/// The time that is added to `start.within` for starting the nodes' pods, and again for the pod of `setup`.
const POD_START: Duration = Duration::from_secs(20);

pub fn objects(context: &Context, valid: &Valid) -> GenesisObjects {
    GenesisObjects::new(&context.client, &valid.key.0, &valid.owner, &setup::inputs(valid))
}

/// Returns the genesis, or `None` if the Chain has no `start`. The time is chosen again at each call until a
/// ceremony or a node has received it. `draft` builds the testnet with a sample time.
pub async fn resolve(
    context: &Context,
    valid: &Valid,
    draft: impl Fn() -> Result<Built, Refusal>,
) -> Result<Option<Genesis>, Incomplete> {
    if valid.spec.declaration.as_ref().is_none_or(|chain| chain.start.is_none()) {
        return Ok(None);
    }
    let objects = objects(context, valid);
    let followed = context.fleet.testnet(&valid.key).filter(|followed| followed.uid == valid.uid);
    if let Some(genesis) = followed.and_then(|followed| followed.session.genesis()) {
        // This restores the ConfigMap if it was deleted.
        store(&objects, &genesis).await?;
        return Ok(Some(genesis));
    }
    if setup::of(context, valid).has_begun().await? || setup::has_nodes(context, valid).await? {
        let stored = objects.load().await?.and_then(|text| serde_json::from_str(&text).ok());
        return Ok(Some(stored.ok_or_else(|| lost(&objects))?));
    }
    pull_images(&objects, valid, &draft).await?;
    let built = draft()?;
    let within = block_in_place(|| built.chain.start_within());
    let Some(within) = within.map_err(|error| not_built(valid, error.to_string()))? else { return Ok(None) };
    let pods = if built.ceremony.is_some() { 2 * POD_START } else { POD_START };
    let genesis = Genesis::after(unix_ms(), within + pods);
    store(&objects, &genesis).await?;
    Ok(Some(genesis))
}

/// Takes the next step towards pulled images, and succeeds once none is left.
async fn pull_images(
    objects: &GenesisObjects,
    valid: &Valid,
    draft: impl Fn() -> Result<Built, Refusal>,
) -> Result<(), Incomplete> {
    if valid.is_paused {
        let why = format!("the genesis time is not chosen until the annotation {PAUSED} is removed");
        return Err(Refusal::temporary("Paused", why, CHECK_STALLED).into());
    }
    let trouble = match objects.pulls(netsplit_spec::node_names(&valid.spec).len()).await? {
        Pulls::Finished => return Ok(()),
        Pulls::Running => None,
        Pulls::Blocked(trouble) => Some(trouble),
        Pulls::Absent => {
            let built = draft()?;
            let of_setup = built.ceremony.as_ref().map_or_default(|(job, _)| job.ceremony.images());
            objects.start_pulls(&built.config, &built.objects, &of_setup).await?
        }
    };
    let pulling =
        || Refusal::temporary("PullingImages", "the images are being pulled".to_owned(), CHECK_RUNNING);
    Err(trouble.map_or_else(pulling, |trouble| Refusal::blocked(trouble, CHECK_STALLED)).into())
}

/// Judges the start of a new testnet, and stores the outcome so that the next leader does not judge again.
pub async fn judge_start(objects: GenesisObjects, session: Arc<Session>) {
    if session.plan.genesis.is_none() {
        return;
    }
    let (judged, deleted) = tokio::join!(session.judge_start(), objects.delete_pulls());
    if let Err(error) = deleted {
        tracing::warn!(testnet = session.plan.name, %error, "the pods that pulled the images are left behind");
    }
    let Some(judged) = judged else { return };
    while let Err(error) = store(&objects, &judged).await {
        tracing::warn!(testnet = session.plan.name, %error, "cannot store the outcome of the start");
        tokio::time::sleep(CHECK_STALLED).await;
    }
}

async fn store(objects: &GenesisObjects, genesis: &Genesis) -> Result<(), BackendError> {
    objects.store(serde_json::json!(genesis).to_string()).await
}

fn lost(objects: &GenesisObjects) -> Refusal {
    let why = format!(
        "the stored genesis time is missing or damaged, and a new one would not fit the nodes' data: restore the \
         ConfigMap with the label {}, or delete the testnet and its volumes and create it again",
        objects.selector()
    );
    Refusal::failed("GenesisLost", why, CHECK_STALLED)
}
