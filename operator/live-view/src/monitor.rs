//! The monitor of one testnet.

use std::{sync::Arc, time::Duration};

use netsplit_engine::{Session, faults::Fault};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    events::{EventLog, Observation},
    read,
    snapshot::{Chain, HeldFile, NodeLayout, Snapshot, Usage},
    usage::{self, Sample},
};

/// The interval at which the testnet is checked for events, and thus the longest delay of an event.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// The pause between two samples of all nodes, as a minimum and a time per node. The longer result applies.
const SAMPLE_PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(40));
/// How long sampling continues after the last snapshot.
const VIEWER_GONE: Duration = Duration::from_secs(3);
/// How long the end of a testnet waits for its viewers to take their last snapshot.
const LAST_SNAPSHOT: Duration = Duration::from_secs(1);

/// Records a testnet's events until it is dropped. It asks the nodes for their resource usage and files only
/// while someone is taking snapshots.
#[derive(Debug)]
pub struct Monitor {
    pub session: Arc<Session>,
    layout: Vec<NodeLayout>,
    log: watch::Receiver<EventLog>,
    usage: watch::Receiver<Vec<Option<Usage>>>,
    files: watch::Receiver<Vec<HeldFile>>,
    viewed: Arc<Notify>,
    has_ended: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl Monitor {
    pub fn start(session: Arc<Session>) -> Arc<Self> {
        let layout = read::layout(&session.plan);
        let (record, log) = watch::channel(EventLog::default());
        let (publish, usage) = watch::channel(vec![None; layout.len()]);
        let (share, files) = watch::channel(Vec::new());
        let viewed = Arc::new(Notify::new());
        let mut tasks = JoinSet::new();
        tasks.spawn(record_events(Arc::clone(&session), layout.clone(), record));
        tasks.spawn(sample_usage(Arc::clone(&session), Arc::clone(&viewed), publish, share));
        Arc::new(Self {
            session,
            layout,
            log,
            usage,
            files,
            viewed,
            has_ended: watch::Sender::new(false),
            _tasks: tasks,
        })
    }

    /// Tells a viewer when the testnet ends. The viewer then takes a last snapshot, and drops the receiver.
    pub fn watch_end(&self) -> watch::Receiver<bool> {
        self.has_ended.subscribe()
    }

    /// Announces the end of the testnet, and returns once no viewer is left.
    pub async fn end(&self) {
        self.has_ended.send_replace(true);
        if timeout(LAST_SNAPSHOT, self.has_ended.closed()).await.is_err() {
            tracing::debug!("a viewer has not taken the last snapshot");
        }
    }

    /// Returns the part of a snapshot that changes with every block.
    pub fn chain(&self) -> Chain {
        read::chain(&self.session)
    }

    /// Returns once a block above this height is final at some node.
    pub async fn until_above(&self, height: u64) {
        let Some(observer) = self.session.observer() else { return std::future::pending().await };
        let mut changes = observer.changes();
        let is_above = || observer.chain(1).blocks.first().is_some_and(|newest| newest.height > height);
        while !is_above() && changes.changed().await.is_ok() {}
    }

    pub async fn snapshot(&self) -> Snapshot {
        self.viewed.notify_one();
        let (session, has_ended) = (&self.session, *self.has_ended.borrow());
        let nodes = read::nodes(session).await;
        let faults = read::active_faults(session);
        Snapshot {
            name: session.plan.name.clone(),
            has_ended,
            has_explorer: session.extras.explorer.is_some(),
            layout: read::with_sessions(session, self.layout.clone()),
            chain: self.chain(),
            nodes,
            usage: self.usage.borrow().clone(),
            files: self.files.borrow().clone(),
            base: read::base(session, &self.layout),
            links: read::links(session),
            evidence: faults.iter().map(Fault::evidence_text).collect(),
            faults: faults.iter().map(|fault| read::fault(session, fault)).collect(),
            experiment: session.last_run().map(read::experiment),
            events: self.log.borrow().events(),
        }
    }
}

async fn record_events(session: Arc<Session>, layout: Vec<NodeLayout>, log: watch::Sender<EventLog>) {
    loop {
        let observation = Observation {
            nodes: read::nodes(&session).await,
            chain: read::chain(&session),
            faults: read::active_faults(&session).iter().map(|fault| read::fault(&session, fault)).collect(),
            power_losses: read::power_losses(&session),
            run: session.last_run(),
        };
        log.send_modify(|log| log.see(&layout, observation));
        sleep(POLL_INTERVAL).await;
    }
}

async fn sample_usage(
    session: Arc<Session>,
    viewed: Arc<Notify>,
    usage: watch::Sender<Vec<Option<Usage>>>,
    files: watch::Sender<Vec<HeldFile>>,
) {
    let pause = SAMPLE_PAUSE.0.max(SAMPLE_PAUSE.1 * session.plan.nodes.len() as u32);
    loop {
        viewed.notified().await;
        let mut last = usage::sample(&session).await;
        sleep(SAMPLE_PAUSE.0).await;
        while timeout(VIEWER_GONE, viewed.notified()).await.is_ok() {
            let (now, held) = tokio::join!(
                usage::sample(&session),
                futures::future::join_all((0..session.plan.nodes.len()).map(|node| held_by(&session, node)))
            );
            files.send_replace(held.concat());
            let between = |(now, last): (&Option<Sample>, Option<Sample>)| (*now)?.since(last?);
            usage.send_replace(now.iter().zip(last).map(between).collect());
            last = now;
            sleep(pause).await;
        }
        usage.send_modify(|all| all.fill(None));
        files.send_replace(Vec::new());
    }
}

/// Returns the shared files of a node. The list is empty if the node does not answer, and the node's state
/// then shows why.
async fn held_by(session: &Session, node: usize) -> Vec<HeldFile> {
    let Some(sharing) = &session.extras.sharing else { return Vec::new() };
    let listed = timeout(SAMPLE_PAUSE.0, sharing.files_of(node)).await;
    listed.into_iter().flatten().flatten().map(|file| HeldFile { node, file }).collect()
}
