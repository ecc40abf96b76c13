//! The table server sends link tables to the agents of all testnets, and merges their reports.
//!
//! Only the leading operator serves. An operator that loses leadership closes its streams. The agents keep
//! their tables, whose cuts expire with their leases, and follow the next leader, whose tables have a later
//! term.
//!
//! A new leader must not heal faults that it has not adopted yet. Agents therefore get no table until
//! [`TestnetLinks::set_cuts`], [`TestnetLinks::set_links`], [`TestnetLinks::set_settings`] and
//! [`TestnetLinks::set_nodes`] have all been called, even if without any faults.

mod pairs;
mod review;
mod script;
mod serve;
mod testnet;
pub(crate) mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use netsplit_backend::{
    BackendError, CutEvidence, CutRequest, LinksEvidence, LinksRequest, NodeSuspension, Parts, ProcessFault,
    Settings, SettingsSeen, interposer::points::Orders,
};
use netsplit_proto::agent::tables_server::TablesServer;
use parking_lot::Mutex;
use tokio::time::timeout;

use self::testnet::{Awaited, TestnetState};
pub use self::{
    review::{ApiReviewer, PodIdentity, ReviewError, TokenReviewer},
    serve::TablesService,
    testnet::{AgentStatus, Member, NodeUpgrade, ObservedNode},
};

/// The time within which an agent must confirm a change. After a change of leader, an agent first has to
/// connect to the new one.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which a manually killed node runs again, even if its operator fails.
const CRASH_LEASE: Duration = Duration::from_secs(10);

const LOST_LEADERSHIP: &str = "this operator has lost leadership";

/// The namespace and name of a testnet.
type Key = (String, String);

/// The hub through which the link agents of all testnets are served.
#[derive(Debug)]
pub struct TableHub {
    reviewer: Arc<dyn TokenReviewer>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The current term, or `None` if this operator is not the leader.
    term: Option<u64>,
    testnets: BTreeMap<Key, Entry>,
    registrations: u64,
}

#[derive(Debug)]
struct Entry {
    /// The number that distinguishes the current handle of a testnet from earlier ones.
    registration: u64,
    testnet: TestnetState,
}

impl TableHub {
    pub fn new(reviewer: Arc<dyn TokenReviewer>) -> Arc<Self> {
        Arc::new(Self { reviewer, state: Mutex::default() })
    }

    /// Returns the gRPC service. It must be served over TLS, since agents send tokens.
    pub fn service(self: &Arc<Self>) -> TablesServer<TablesService> {
        TablesServer::new(TablesService::new(Arc::clone(self)))
    }

    /// Starts to serve as the leader of this term, which must be higher than all earlier ones.
    pub fn lead(&self, term: u64) {
        let mut state = self.state.lock();
        state.term = Some(term);
        state.testnets.clear();
    }

    /// Stops serving, closes all streams, and invalidates the handles of all testnets.
    pub fn resign(&self) {
        let mut state = self.state.lock();
        state.term = None;
        state.testnets.clear();
    }

    /// Registers a testnet, and invalidates its earlier handles. Fails if this operator is not the leader.
    pub fn testnet(self: &Arc<Self>, namespace: &str, testnet: &str) -> Result<TestnetLinks, BackendError> {
        let key = (namespace.to_owned(), testnet.to_owned());
        let mut state = self.state.lock();
        let term = state.term.ok_or_else(not_the_leader)?;
        state.registrations += 1;
        let registration = state.registrations;
        let testnet = TestnetState::new(term, rand::random());
        state.testnets.insert(key.clone(), Entry { registration, testnet });
        drop(state);
        Ok(TestnetLinks { hub: Arc::clone(self), key, registration, changing: tokio::sync::Mutex::default() })
    }
}

fn not_the_leader() -> BackendError {
    BackendError::Gone(LOST_LEADERSHIP.to_owned())
}

fn unconfirmed(what: &str, missing: &[(String, Option<String>)]) -> BackendError {
    let (name, why) = missing.first().cloned().unwrap_or_default();
    let others = match missing.len() {
        0 | 1 => String::new(),
        count => format!(" and {} others", count - 1),
    };
    let why = why.unwrap_or_else(|| format!("no answer within {} s", CONFIRM_TIMEOUT.as_secs()));
    BackendError::Failed(format!("the link agent of {name}{others} did not {what}: {why}"))
}

/// The handle through which one testnet's faults are sent to its agents. Dropping it closes their streams,
/// and the faults then expire with their leases.
#[derive(Debug)]
pub struct TestnetLinks {
    hub: Arc<TableHub>,
    key: Key,
    registration: u64,
    /// A lock that is kept until a change is confirmed, so that undoing it cannot undo another change.
    changing: tokio::sync::Mutex<()>,
}

/// The result of a change: the previous desired state (`None` on the first call), and the agents that must
/// confirm.
type Changed<T> = Result<(Option<T>, Awaited), BackendError>;

impl TestnetLinks {
    fn with<T>(&self, work: impl FnOnce(&mut TestnetState) -> T) -> Result<T, BackendError> {
        let mut state = self.hub.state.lock();
        let entry = state.testnets.get_mut(&self.key).filter(|entry| entry.registration == self.registration);
        entry.map(|entry| work(&mut entry.testnet)).ok_or_else(not_the_leader)
    }

    /// Updates the pods; `members` has one entry for each node of the testnet.
    pub fn set_members(&self, members: Vec<Member>) -> Result<(), BackendError> {
        self.with(|testnet| testnet.set_members(members, Instant::now()))
    }

    /// Sets what each node runs from its next start on, if that differs from what its pod specifies.
    pub fn set_upgrades(&self, upgrades: Vec<(String, NodeUpgrade)>) -> Result<(), BackendError> {
        self.with(|testnet| testnet.set_upgrades(upgrades, Instant::now()))
    }

    /// See [`Backend::offer_join`](netsplit_backend::Backend::offer_join).
    pub fn offer_join(&self, node: &str, additions: bytes::Bytes) -> Result<(), BackendError> {
        self.with(|testnet| testnet.offer_join(node, additions, Instant::now()))
    }

    /// See [`Backend::set_crash_points`](netsplit_backend::Backend::set_crash_points).
    pub fn set_crash_points(
        &self,
        orders: &BTreeMap<String, Orders>,
        lease: Duration,
    ) -> Result<(), BackendError> {
        self.with(|testnet| testnet.set_crash_points(orders, lease, Instant::now()))
    }

    /// See [`Desired::processes`](netsplit_backend::Desired::processes).
    pub fn set_processes(
        &self,
        suspensions: Vec<netsplit_backend::ProcessSuspension>,
        lease: Duration,
    ) -> Result<(), BackendError> {
        self.with(|testnet| testnet.set_processes(suspensions, lease, Instant::now()))
    }

    /// Kills a node's process, as a crash would, and has its shim restart it. Faults stay in force.
    pub async fn kill(&self, node: &str) -> Result<(), BackendError> {
        let _changing = self.changing.lock().await;
        let Some((suspensions, lease)) = self.with(|testnet| testnet.desired_nodes())? else {
            return Err(BackendError::Failed(
                "this operator has not yet adopted the faults in force".to_owned(),
            ));
        };
        let killed = NodeSuspension { node: node.to_owned(), fault: ProcessFault::Killed };
        let all = suspensions.iter().cloned().chain([killed]).collect();
        let lasts = if suspensions.is_empty() { CRASH_LEASE } else { lease };
        let (_, awaited) = self.with(|testnet| testnet.set_nodes((all, lasts), Instant::now()))??;
        let ended = self.confirmed(&awaited).await;
        self.with(|testnet| testnet.set_nodes((suspensions, lease), Instant::now()))??;
        ended.map_err(|missing| unconfirmed("kill its node", &missing))
    }

    /// Makes one change at a time, and undoes it if it is not confirmed. `what` describes the agent's task,
    /// for error messages.
    async fn change<T>(
        &self,
        wanted: T,
        set: fn(&mut TestnetState, T, Instant) -> Changed<T>,
        what: &str,
    ) -> Result<(), BackendError> {
        let _changing = self.changing.lock().await;
        let (before, awaited) = self.with(|testnet| set(testnet, wanted, Instant::now()))??;
        let Err(missing) = self.confirmed(&awaited).await else { return Ok(()) };
        let Some(before) = before else {
            let silent: Vec<&String> = missing.iter().map(|(name, _)| name).collect();
            tracing::warn!(?silent, "link agents did not confirm the first table of this leader: {what}");
            return Ok(());
        };
        self.with(|testnet| set(testnet, before, Instant::now()))??;
        Err(unconfirmed(what, &missing))
    }

    /// Waits until all awaited agents have confirmed. The error lists those that have not, each with the
    /// reason if it is known.
    async fn confirmed(&self, awaited: &Awaited) -> Result<(), Vec<(String, Option<String>)>> {
        let gone = |_| vec![("every node".to_owned(), Some(LOST_LEADERSHIP.to_owned()))];
        let mut report_count = self.with(|testnet| testnet.report_count.subscribe()).map_err(gone)?;
        let all = async {
            loop {
                let check = |testnet: &mut TestnetState| {
                    (testnet.unconfirmed(awaited, Instant::now()), testnet.is_unconfirmable(awaited))
                };
                let (missing, is_unconfirmable) = self.with(check).map_err(gone)?;
                if missing.is_empty() {
                    return Ok(());
                }
                if is_unconfirmable || report_count.changed().await.is_err() {
                    return Err(missing);
                }
            }
        };
        match timeout(CONFIRM_TIMEOUT, all).await {
            Ok(result) => result,
            Err(_) => Err(self.with(|testnet| testnet.unconfirmed(awaited, Instant::now())).map_err(gone)?),
        }
    }

    /// Renews the leases of all cuts, faulted links, suspensions and settings. The error names those that had
    /// expired.
    pub fn renew(&self) -> Result<(), BackendError> {
        let ended = self.with(|testnet| testnet.renew(Instant::now()))?;
        if ended.is_empty() {
            return Ok(());
        }
        Err(BackendError::Failed(format!("cannot renew an expired lease: {}", ended.join(", "))))
    }

    /// See [`Backend::end_at`](netsplit_backend::Backend::end_at).
    pub fn end_at(&self, ends: netsplit_backend::Ends) -> Result<(), BackendError> {
        self.with(|testnet| testnet.end_at(ends, Instant::now()))
    }

    /// Returns one entry for each active cut, and for each cut that ended recently.
    pub fn evidence(&self) -> Result<Vec<CutEvidence>, BackendError> {
        self.with(|testnet| testnet.evidence(Instant::now()))
    }

    /// Returns the measurements of the shaped links.
    pub fn links(&self) -> Result<LinksEvidence, BackendError> {
        self.with(|testnet| testnet.links(Instant::now()))?
    }

    /// Returns what the shim of each node reports.
    pub fn nodes(&self) -> Result<BTreeMap<String, ObservedNode>, BackendError> {
        self.with(|testnet| testnet.observed_nodes(Instant::now()))
    }

    /// Returns how long each node has waited for a processor, if its shim measures that.
    pub fn cpu_waits(&self) -> Result<BTreeMap<String, netsplit_backend::CpuWait>, BackendError> {
        self.with(|testnet| testnet.cpu_waits())
    }

    /// Returns the settings that nodes have reported recently.
    pub fn settings(&self) -> Result<SettingsSeen, BackendError> {
        self.with(|testnet| testnet.settings(Instant::now()))
    }

    /// Returns the nodes whose agents have reported recently.
    pub fn heard(&self) -> Result<BTreeSet<String>, BackendError> {
        self.with(|testnet| testnet.heard(Instant::now()))
    }

    /// Returns the status of every node's agent.
    pub fn agents(&self) -> Result<Vec<AgentStatus>, BackendError> {
        self.with(|testnet| testnet.agents())
    }
}

/// A part is in force once the agents of all running pods that it newly affects have confirmed it. If one of
/// them does not confirm it in time, the part is undone for all. The first call undoes nothing: it adopts
/// what the previous leader left in force, and the evidence shows whether that is still in force.
#[async_trait]
impl Parts for TestnetLinks {
    async fn set_cuts(&self, cuts: Vec<CutRequest>) -> Result<(), BackendError> {
        self.change(cuts, TestnetState::set_cuts, "cut its links").await
    }

    async fn set_links(&self, links: LinksRequest) -> Result<(), BackendError> {
        self.change(links, TestnetState::set_links, "shape its links").await
    }

    async fn set_nodes(&self, suspensions: Vec<NodeSuspension>, lease: Duration) -> Result<(), BackendError> {
        self.change((suspensions, lease), TestnetState::set_nodes, "suspend its node").await
    }

    async fn set_settings(&self, settings: Settings, lease: Duration) -> Result<(), BackendError> {
        self.change((settings, lease), TestnetState::set_settings, "apply the fault to its node").await
    }
}

impl Drop for TestnetLinks {
    fn drop(&mut self) {
        let mut state = self.hub.state.lock();
        if state.testnets.get(&self.key).is_some_and(|entry| entry.registration == self.registration) {
            state.testnets.remove(&self.key);
        }
    }
}
