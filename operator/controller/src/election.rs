//! Leader election. The operator that holds a Lease is the leader, and only the leader writes objects, drives
//! experiments and serves tables.
//!
//! This process holds the Lease as long as the Lease names it, even if the response to its last write was
//! lost.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, OwnerReference},
    jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};
use netsplit_engine::unix_ms;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::tenure::Tenure;

const NAME: &str = "netsplit-operator";
/// The time after which a leader that has not renewed the Lease loses it. This is well below a fault's lease,
/// so that a successor renews the faults before they expire.
const LEASE: Duration = Duration::from_secs(6);
/// The interval between renewals. A renewal is sent even if the previous one is still unanswered, because
/// that one's connection may be dead.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// The time after sending its last successful renewal at which the leader steps down. Other operators take
/// over a whole lease after they see that renewal, and the difference leaves time to cancel requests in
/// flight.
const LEADS_FOR: Duration = Duration::from_millis(5_500);
const TRY_EVERY: Duration = Duration::from_secs(1);
/// The pause after a failed renewal, which avoids a busy loop if the API server refuses requests immediately.
const PAUSE: Duration = Duration::from_millis(200);
/// The annotation that records the term. The term increases even if the Lease is deleted, or if its holder
/// stays the same. Every Lease that netsplit writes has this annotation.
const TERM: &str = "netsplit.dev/term";

pub struct Election {
    api: Api<Lease>,
    namespace: String,
    identity: String,
    /// The owner of the Lease. Kubernetes deletes the Lease together with its owner.
    owner: Option<OwnerReference>,
    /// The last seen version of the Lease, and when it was first seen.
    seen: Option<(Lease, Instant)>,
    /// The tenure that began with the last election that this process won.
    tenure: Tenure,
}

/// The result of changing the Lease.
enum Written {
    Yes {
        lease: Box<Lease>,
        /// The time at which the request was sent.
        at: Instant,
    },
    /// This process does not hold the Lease any more, for the given reason.
    Lost(&'static str),
}

impl Election {
    /// Creates a candidate. `identity` must be unique to this process, and `client` must not retry requests
    /// by itself.
    pub fn new(client: Client, namespace: &str, identity: String, owner: Option<OwnerReference>) -> Self {
        let tenure = Tenure::until(Instant::now());
        let api = Api::namespaced(client, namespace);
        Self { api, namespace: namespace.to_owned(), identity, owner, seen: None, tenure }
    }

    /// Waits until this process is the leader. Returns the term, which is higher than all earlier ones, and
    /// the tenure, which says how long the term lasts.
    pub async fn win(&mut self) -> (u64, Tenure) {
        loop {
            let began = Instant::now();
            match timeout(LEADS_FOR, self.try_win()).await {
                Ok(Ok(Some(term))) => {
                    // The tenure is a new one, so that tasks left over from an earlier term cannot write in
                    // this one.
                    self.tenure = Tenure::until(began + LEADS_FOR);
                    return (term, self.tenure.clone());
                }
                Ok(Ok(None)) => {}
                Ok(Err(error)) => tracing::warn!("cannot take part in the leader election: {error:#}"),
                Err(_) => {
                    tracing::warn!("cannot take part in the leader election: the API server does not answer");
                }
            }
            sleep(TRY_EVERY).await;
        }
    }

    async fn try_win(&mut self) -> Result<Option<u64>> {
        let Some(found) = self.api.get_opt(NAME).await.context("cannot read the Lease")? else {
            let term = unix_ms();
            let metadata = ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() };
            let lease = self.lease(metadata, term, 1);
            return Ok(self.write(self.api.create(&PostParams::default(), &lease).await)?.then_some(term));
        };
        let Some(before) = found.metadata.annotations.as_ref().and_then(|all| all.get(TERM)) else {
            bail!(
                "the Lease {NAME} in namespace {0} is not netsplit's: install netsplit in another namespace, or delete it if it is \
                 unused (`kubectl -n {0} delete lease {NAME}`)",
                self.namespace
            );
        };
        let before = before.parse::<u64>().unwrap_or(0);
        let version = |lease: &Lease| lease.metadata.resource_version.clone();
        let fresh = match &self.seen {
            Some((seen, since)) if version(seen) == version(&found) => since.elapsed() < LEASE,
            _ => true,
        };
        // A Lease that names this process is left from an earlier tenure. No other process can hold it, so it
        // is taken at once.
        let is_held = holder(&found).is_some_and(|holder| holder != self.identity);
        if is_held && fresh {
            if self.seen.as_ref().is_none_or(|(seen, _)| version(seen) != version(&found)) {
                self.seen = Some((found, Instant::now()));
            }
            return Ok(None);
        }
        let term = unix_ms().max(before + 1);
        let transitions = found.spec.as_ref().and_then(|spec| spec.lease_transitions).unwrap_or(0);
        let lease = self.lease(found.metadata, term, transitions + 1);
        Ok(self.write(self.api.replace(NAME, &PostParams::default(), &lease).await)?.then_some(term))
    }

    /// Keeps renewing the Lease until it expires or has another holder, and returns the reason. This process
    /// must then stop acting as the leader.
    pub async fn keep(&mut self) -> String {
        let mut renewals: FuturesUnordered<BoxFuture<'static, Result<Written>>> = FuturesUnordered::new();
        let mut next = Instant::now() + RENEW_EVERY;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(self.tenure.end()) => {
                    return format!("the Lease could not be renewed for {} s", LEADS_FOR.as_secs_f64());
                }
                Some(renewed) = renewals.next() => match renewed {
                    Ok(Written::Yes { lease, at }) => {
                        self.seen = Some((*lease, Instant::now()));
                        self.tenure.extend(at + LEADS_FOR);
                        next = at + RENEW_EVERY;
                        renewals.clear();
                    }
                    Ok(Written::Lost(why)) => return why.to_owned(),
                    Err(error) => {
                        tracing::warn!("cannot renew the leader's Lease: {error:#}");
                        next = next.min(Instant::now() + PAUSE);
                    }
                },
                () = sleep_until(next) => {
                    // An unanswered renewal may have been stored in the meantime, so in that case the Lease
                    // is read first.
                    let known = self.seen.as_ref().filter(|_| renewals.is_empty());
                    let known = known.map(|(lease, _)| lease.clone());
                    let keep = |spec: &mut LeaseSpec| spec.renew_time = Some(MicroTime(Timestamp::now()));
                    let renewal = write_again(self.api.clone(), self.identity.clone(), known, keep);
                    renewals.push(renewal.boxed());
                    next = Instant::now() + RENEW_EVERY;
                }
            }
        }
    }

    /// Releases the Lease, so that a successor can take over immediately.
    pub async fn resign(&mut self) {
        let known = self.seen.take().map(|(lease, _)| lease);
        let release = |spec: &mut LeaseSpec| spec.holder_identity = None;
        let released = write_again(self.api.clone(), self.identity.clone(), known, release);
        let failed = match timeout(RENEW_EVERY, released).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => "the API server does not answer".to_owned(),
        };
        tracing::warn!(failed, "cannot release the leader's Lease: a successor waits until it expires");
    }

    fn lease(&self, metadata: ObjectMeta, term: u64, transitions: i32) -> Lease {
        let now = MicroTime(Timestamp::now());
        let mut metadata = ObjectMeta { managed_fields: None, ..metadata };
        metadata.annotations.get_or_insert_default().insert(TERM.to_owned(), term.to_string());
        // If the Lease kept the owner that an uninstalled operator set, Kubernetes would delete the Lease.
        if let Some(owner) = &self.owner {
            metadata.owner_references = Some(vec![owner.clone()]);
        }
        Lease {
            metadata,
            spec: Some(LeaseSpec {
                holder_identity: Some(self.identity.clone()),
                lease_duration_seconds: i32::try_from(LEASE.as_secs()).ok(),
                acquire_time: Some(now.clone()),
                renew_time: Some(now),
                lease_transitions: Some(transitions),
                ..LeaseSpec::default()
            }),
        }
    }

    /// Records the result of a write. Returns whether it succeeded, or `false` if another process wrote
    /// first.
    fn write(&mut self, written: kube::Result<Lease>) -> Result<bool> {
        match written {
            Ok(lease) => {
                self.seen = Some((lease, Instant::now()));
                Ok(true)
            }
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            Err(error) => Err(error).context("cannot write the Lease"),
        }
    }
}

/// Returns the holder of the Lease, or `None` if the Lease was released.
fn holder(lease: &Lease) -> Option<&str> {
    lease.spec.as_ref()?.holder_identity.as_deref().filter(|holder| !holder.is_empty())
}

/// Changes the Lease if this process holds it. `known` is the last known version of the Lease; if it is
/// `None`, the Lease is read first.
async fn write_again(
    api: Api<Lease>,
    identity: String,
    mut known: Option<Lease>,
    change: impl Fn(&mut LeaseSpec),
) -> Result<Written> {
    loop {
        let mut lease = match known.take() {
            Some(lease) => lease,
            None => match api.get_opt(NAME).await.context("cannot read the Lease")? {
                Some(found) if holder(&found) == Some(identity.as_str()) => found,
                Some(_) => return Ok(Written::Lost("another operator leads")),
                None => return Ok(Written::Lost("the Lease was deleted")),
            },
        };
        change(lease.spec.get_or_insert_default());
        let at = Instant::now();
        match api.replace(NAME, &PostParams::default(), &lease).await {
            Ok(lease) => return Ok(Written::Yes { lease: Box::new(lease), at }),
            // The version has changed. The cause is either another process, or a renewal whose response was
            // late or lost.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            Err(error) => return Err(error).context("cannot write the Lease"),
        }
    }
}

#[cfg(test)]
mod tests;
