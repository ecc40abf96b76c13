//! `netsplit load` on Kubernetes. This process sends the transfers itself, over connections that the API
//! server forwards to the nodes' ports, as `kubectl port-forward` does.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::StreamExt as _;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use netsplit_cli_base::{
    shutdown::{Interrupt, Interrupted, Signal},
    targets::Updates,
};
use netsplit_control::progress::to_progress;
use netsplit_controller::by_hand::{LEASE, LOAD_MADE_WAY, MARK, Mark};
use netsplit_engine::LoadSlot;
use netsplit_host::Usage;
use netsplit_plan::plan_testnet;
use netsplit_proto::control::{LoadProgress, RunLoadRequest};
use netsplit_spec::{Testnet, crd};
use tokio::{
    sync::mpsc,
    time::{Instant, interval, sleep},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    api::{Cluster, pod_name},
    operator,
};

/// The number of progress reports that can be queued for a slow reader.
const PENDING: usize = 64;
/// How long to wait for the testnet's own load to be suspended, which includes the time for its pending
/// transfers to be finalized.
const SUSPENDED_WITHIN: Duration = Duration::from_secs(20);
/// How long to keep retrying a write of the mark after conflicts with other writers.
const MARKED_WITHIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);

/// Starts the load once it is allowed to begin, and returns its progress. Dropping the returned stream stops
/// the load.
pub async fn begin(
    cluster: &Cluster,
    testnet: &Testnet,
    request: RunLoadRequest,
) -> Result<Updates<LoadProgress>> {
    let rate = u32::try_from(request.rate).map_err(|_| Usage("the rate is too high".to_owned()))?;
    if request.for_ms == 0 {
        return Err(Usage("a load needs a duration above zero".to_owned()).into());
    }
    let object = cluster.testnets().get(&testnet.name).await;
    let status = object.map_err(|error| cluster.explain(error, "cannot read the testnet"))?.status;
    let genesis_time = status.and_then(|status| status.genesis_time).map_or(0, i64::unsigned_abs);
    let plan = plan_testnet(testnet).with_genesis_time(genesis_time);
    netsplit_chain_api::extras::until_genesis(&plan).await;
    let chain = (cluster.catalog)(&plan)?;
    let first = plan.nodes.iter().find(|node| node.serves_honestly());
    let port = chain.ports(first.map_or(0, |node| node.index)).api;
    may_forward(cluster, &pod_name(&testnet.name, first.map_or("", |node| &node.name)), port).await?;
    let extras = chain.extras(&plan, &cluster.network(&testnet.name))?;
    let slot = LoadSlot::new(extras.load, plan.time_to_finality());
    let mark = LoadMark { cluster: cluster.clone(), testnet: testnet.name.clone(), by: sender_here() };
    // From here on the mark has to be released.
    let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
    mark.acquire().await?;
    if testnet.load.is_some() {
        let waited = interrupt.unless_signalled(mark.until_own_load_ended()).await;
        if let Err(error) = waited.map_err(anyhow::Error::from).flatten() {
            mark.release().await?;
            return Err(error);
        }
    }
    let lasts = Duration::from_millis(request.for_ms);
    let (out, updates) = mpsc::channel(PENDING);
    tokio::spawn(async move {
        let ended = tokio::select! {
            ended = send(&slot, rate, lasts, &out) => ended,
            lost = mark.keep() => Err(lost),
            signal = interrupt.signalled() => Err(Interrupted(signal).into()),
        };
        interrupt.mark_shutting_down();
        if let Err(error) = ended.and(mark.release().await) {
            out.send(Err(error)).await.ok();
        }
    });
    Ok(ReceiverStream::new(updates).boxed())
}

/// Sends transfers and reports the progress, until the load is over or the receiver is dropped.
async fn send(
    slot: &LoadSlot,
    rate: u32,
    lasts: Duration,
    out: &mpsc::Sender<Result<LoadProgress>>,
) -> Result<()> {
    let (reports, mut reported) = mpsc::channel::<netsplit_engine::LoadProgress>(PENDING);
    let relay = async {
        while let Some(progress) = reported.recv().await {
            if out.send(Ok(to_progress(&progress.report, progress.done))).await.is_err() {
                break;
            }
        }
        drop(reported);
    };
    let (ended, ()) = tokio::join!(slot.run(rate, lasts, reports), relay);
    ended
}

/// Checks that ports can be forwarded. Otherwise the problem would only show up later, as rejected transfers.
/// A missing pod is not an error, because the other nodes can accept transfers.
async fn may_forward(cluster: &Cluster, pod: &str, port: u16) -> Result<()> {
    match cluster.pods().portforward(pod, &[port]).await {
        Ok(forwarder) => {
            forwarder.abort();
            Ok(())
        }
        Err(kube::Error::Api(status)) if status.code != 403 => Ok(()),
        Err(error) => Err(cluster.explain(error, &format!("cannot reach port {port} of pod {pod}"))),
    }
}

/// Returns the name that identifies this sender in a mark.
fn sender_here() -> String {
    let user = std::env::var("USER").unwrap_or_else(|_| "unknown".to_owned());
    let host = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    let host = host.unwrap_or_else(|| "unknown".to_owned());
    format!("{user}@{host} ({:06x})", rand::random_range(0..1_u32 << 24))
}

/// The exclusive right to send transfers to a testnet. It is recorded as an annotation on the Testnet object,
/// called the mark.
struct LoadMark {
    cluster: Cluster,
    testnet: String,
    by: String,
}

impl LoadMark {
    /// Sets the mark. Fails if another sender owns it, or if the testnet is not running yet.
    async fn acquire(&self) -> Result<()> {
        self.write(true, |object| {
            let phase = object.status.as_ref().and_then(|status| status.phase.as_deref());
            if !matches!(phase, Some("Running" | "Degraded")) {
                bail!("testnet `{}` is not running yet", self.testnet);
            }
            match mark_of(object) {
                Some(mark) if mark.by != self.by && !mark.is_over(Timestamp::now()) => {
                    bail!("a load runs already, sent by {}: wait for it to finish", mark.by)
                }
                _ => Ok(true),
            }
        })
        .await
    }

    /// Keeps renewing the mark. Returns only when the mark is lost, with the reason.
    async fn keep(&self) -> anyhow::Error {
        let mut tick = interval(LEASE / 3);
        tick.tick().await;
        let mut renewed = Instant::now();
        loop {
            tick.tick().await;
            let mine = |object: &crd::Testnet| match mark_of(object) {
                Some(mark) if mark.by == self.by => Ok(true),
                Some(mark) => bail!("{} has begun a load of its own", mark.by),
                None => bail!("the annotation {MARK} was removed"),
            };
            match self.write(true, mine).await {
                Ok(()) => renewed = Instant::now(),
                // The API server does not answer: the renewal is retried until the lease ends.
                Err(error) if error.is::<kube::Error>() && renewed.elapsed() < LEASE => {}
                Err(error) => {
                    return error.context(
                        "the load was stopped, because it lost the exclusive right to send transfers",
                    );
                }
            }
        }
    }

    /// Removes the mark, if it is still ours.
    async fn release(&self) -> Result<()> {
        self.write(false, |object| Ok(mark_of(object).is_some_and(|mark| mark.by == self.by))).await
    }

    /// Waits until the operator reports that the testnet's own load is suspended.
    async fn until_own_load_ended(&self) -> Result<()> {
        let deadline = Instant::now() + SUSPENDED_WITHIN;
        loop {
            let object = self.object().await?;
            let conditions = object.status.map_or_default(|status| status.conditions);
            let for_us = conditions.iter().any(|condition| {
                condition.type_ == LOAD_MADE_WAY
                    && condition.status == crd::ConditionStatus::True
                    && condition.message.ends_with(&self.by)
            });
            if for_us {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let why = operator::state(&self.cluster).await;
                bail!(
                    "no operator has ended the testnet's own load (`spec.load`), whose transfers would \
                     conflict with yours; {why}"
                );
            }
            sleep(POLL).await;
        }
    }

    /// Sets or removes the mark if `may` allows it for the current object. Never overwrites a concurrent
    /// change.
    async fn write(&self, set: bool, may: impl Fn(&crd::Testnet) -> Result<bool>) -> Result<()> {
        let deadline = Instant::now() + MARKED_WITHIN;
        loop {
            let object = match self.object().await {
                Err(error) if !set && error.is::<Deleted>() => return Ok(()),
                object => object?,
            };
            if !may(&object)? {
                return Ok(());
            }
            let mark = set.then(|| Mark { renewed: Timestamp::now(), by: self.by.clone() }.to_string());
            // The version makes the API server refuse the patch if the object has changed since.
            let patch = serde_json::json!({ "metadata": {
                "resourceVersion": object.metadata.resource_version,
                "annotations": { MARK: mark },
            } });
            let api = self.cluster.testnets();
            match api.patch_metadata(&self.testnet, &PatchParams::default(), &Patch::Merge(patch)).await {
                Ok(_) => return Ok(()),
                Err(kube::Error::Api(status)) if status.code == 409 && Instant::now() < deadline => {}
                Err(error) => return Err(self.unmarked(error)),
            }
        }
    }

    async fn object(&self) -> Result<crd::Testnet> {
        let found = self.cluster.testnets().get_opt(&self.testnet).await;
        found.map_err(|error| self.unmarked(error))?.ok_or_else(|| Deleted(self.testnet.clone()).into())
    }

    fn unmarked(&self, error: kube::Error) -> anyhow::Error {
        self.cluster.explain(error, "cannot annotate the testnet")
    }
}

#[derive(Debug, thiserror::Error)]
#[error("testnet `{0}` was deleted")]
struct Deleted(String);

fn mark_of(object: &crd::Testnet) -> Option<Mark> {
    object.metadata.annotations.as_ref()?.get(MARK).map(|text| Mark::read(text))
}
