//! Completes the build of a testnet with the result of its setup ceremony, and has a pod run the ceremony if
//! the testnet is new. No step waits for the pod: the testnet is reconciled again instead.

use std::time::Duration;

use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::{
    recorded_rules,
    setup::{Job, Setup, Stage, Stored},
};
use netsplit_ceremony::{CeremonyError, CeremonyJob};
use tokio::task::block_in_place;

use super::{
    build::Built,
    not_built,
    refusal::Refusal,
    validate::{PAUSED, Valid},
};
use crate::context::Context;

/// The maximum size of a job and of a result. With its commands, a result still fits into one group's Secrets.
const MAX_BYTES: usize = 30 << 20;
/// The operator's memory limit must be this many times the size of a result, of which it holds several copies.
const MEMORY_FACTOR: usize = 16;
pub const CHECK_RUNNING: Duration = Duration::from_millis(500);
pub const CHECK_STALLED: Duration = Duration::from_secs(5);

/// The reason why a testnet's objects cannot be applied yet.
pub enum Incomplete {
    Refused(Refusal),
    Api(BackendError),
}

impl From<Refusal> for Incomplete {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<BackendError> for Incomplete {
    fn from(error: BackendError) -> Self {
        Self::Api(error)
    }
}

impl From<CeremonyError> for Incomplete {
    fn from(error: CeremonyError) -> Self {
        Refusal::invalid(vec![error.to_string()]).into()
    }
}

/// Returns the built testnet once the result is stored. `build` is slow, so it is not called while the pod runs.
pub async fn complete(
    context: &Context,
    valid: &Valid,
    build: impl Fn() -> Result<Built, Refusal>,
) -> Result<Built, Incomplete> {
    let ceremony = Ceremony { context, valid, setup: of(context, valid) };
    let stored = match ceremony.setup.stored().await? {
        Some(stored) => stored,
        None => ceremony.advance(&build).await?,
    };
    ceremony.add_result(build()?, &stored).await
}

/// Returns the texts from which the testnet is built.
pub fn inputs(valid: &Valid) -> [&str; 2] {
    [valid.accepted.spec.as_str(), valid.accepted.chain.as_deref().unwrap_or_default()]
}

pub fn of(context: &Context, valid: &Valid) -> Setup {
    Setup::new(&context.client, &valid.key.0, &valid.owner, &inputs(valid))
}

/// Returns whether nodes of this testnet may have started. The status can lag behind or be lost, so the
/// testnet's ConfigMap and volumes count as well.
pub async fn has_nodes(context: &Context, valid: &Valid) -> Result<bool, BackendError> {
    Ok(valid.status.accepted.is_some()
        || recorded_rules(&context.client, &valid.key.0, &valid.owner).await?.is_some())
}

struct Ceremony<'a> {
    context: &'a Context,
    valid: &'a Valid,
    setup: Setup,
}

impl Ceremony<'_> {
    fn max_bytes(&self) -> usize {
        self.context.args.memory_limit.map_or(MAX_BYTES, |limit| MAX_BYTES.min(limit / MEMORY_FACTOR))
    }

    /// Takes the next step towards a stored result.
    async fn advance(&self, build: impl Fn() -> Result<Built, Refusal>) -> Result<Stored, Incomplete> {
        let Self { context, valid, setup } = self;
        // A second ceremony could give a replaced pod other keys and another genesis than its peers have.
        if has_nodes(context, valid).await? {
            return Err(self.lost().into());
        }
        if valid.is_paused {
            let why = format!("`setup` waits until the annotation {PAUSED} is removed");
            return Err(Refusal::temporary("Paused", why, CHECK_STALLED).into());
        }
        let refusal = match setup.advance(self.max_bytes(), &context.large_files).await? {
            Stage::Finished(_) => return Ok(setup.stored().await?.ok_or_else(|| self.running())?),
            Stage::Absent => self.start(&build()?).await?,
            Stage::Running | Stage::Interrupted => self.running(),
            Stage::Blocked(trouble) => Refusal::blocked(trouble, CHECK_STALLED),
            Stage::Failed(why) => self.failed(&why),
        };
        Err(refusal.into())
    }

    async fn start(&self, built: &Built) -> Result<Refusal, Incomplete> {
        let Some((job, _)) = &built.ceremony else {
            return Ok(not_built(self.valid, "the Chain's `setup` was not rendered".to_owned()));
        };
        let bytes = job.encode()?;
        let max_result_bytes = self.max_bytes();
        if bytes.len() > max_result_bytes {
            let why = format!(
                "the steps of `setup` and the files of all nodes have more than {} MiB together: put large files \
                 into the nodes' image",
                max_result_bytes >> 20
            );
            return Ok(Refusal::failed("SetupFailed", why, super::failed_builds::FIRST_BACKOFF));
        }
        let images = job.ceremony.images();
        let fingerprint = job.fingerprint()?;
        let job = Job { bytes: &bytes, images: &images, fingerprint: &fingerprint, max_result_bytes };
        let trouble = self.setup.start(&built.config, &job).await?;
        Ok(trouble.map_or_else(|| self.running(), |trouble| Refusal::blocked(trouble, CHECK_STALLED)))
    }

    async fn add_result(&self, mut built: Built, stored: &Stored) -> Result<Built, Incomplete> {
        // An accepted spec keeps running even if a later release renders it differently.
        if !self.valid.was_accepted()
            && let Some((job, _)) = &built.ceremony
            && job.fingerprint()? != stored.fingerprint
        {
            let why = "spec: the Chain's `setup` runs only once, and has run with other nodes, files, patches or \
                       arguments than this spec gives: undo the change, or make another testnet";
            return Err(Refusal::invalid(vec![why.to_owned()]).into());
        }
        let refused = |problem| not_built(self.valid, problem);
        block_in_place(|| built.budget.admit_bytes(stored.max_bytes())).map_err(refused)?;
        let result = CeremonyJob::decode_result(&self.setup.load(stored).await?.ok_or_else(|| self.lost())?)?;
        block_in_place(|| built.complete(result)).map_err(refused)?;
        self.setup.clean_up(stored).await?;
        Ok(built)
    }

    fn running(&self) -> Refusal {
        let why = format!("`setup` is running in pod {}", self.setup.pod_name());
        Refusal::temporary(crate::SETUP_RUNNING, why, CHECK_RUNNING)
    }

    fn failed(&self, why: &str) -> Refusal {
        let why = format!(
            "{why}\n`kubectl -n {} logs {} --all-containers` shows the output while the testnet exists (`netsplit up` \
             keeps it). To try again, change the Chain or the Testnet, or delete that pod",
            self.valid.key.0,
            self.setup.pod_name()
        );
        Refusal::failed("SetupFailed", why, CHECK_STALLED)
    }

    fn lost(&self) -> Refusal {
        let why = format!(
            "the stored result of `setup` is missing or damaged, and a new one would not fit the nodes' data: \
             restore the Secrets with the label {}, or delete the testnet and its volumes and create it again",
            self.setup.selector()
        );
        Refusal::failed("SetupLost", why, CHECK_STALLED)
    }
}
