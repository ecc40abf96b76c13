//! The registry of the leader's running tasks: a session for each testnet, and a task for each experiment.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kube::{
    core::DeserializeGuard,
    runtime::reflector::{ObjectRef, Store},
};
use netsplit_backend_kubernetes::KubernetesBackend;
use netsplit_engine::Session;
use netsplit_live_view::Monitor;
use netsplit_spec::crd::{Chain, Experiment, Testnet};
use parking_lot::Mutex;
use tokio::{sync::watch, time::MissedTickBehavior};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{experiment::is_over, metrics::Metrics, testnet::Facts};

/// The interval at which the fleet checks for deleted objects and finished tasks.
const SWEEP_EVERY: Duration = Duration::from_millis(50);
/// How long the experiments of a changed testnet may take to heal before they are cancelled.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
/// How long a verdict that was written may take to appear in the watch.
const SEEN_WITHIN: Duration = Duration::from_secs(10);

pub type Guarded<K> = DeserializeGuard<K>;

/// The namespace and name of a testnet.
pub type Key = (String, String);

/// A testnet that this operator follows, which means that it has a session that observes the nodes.
#[derive(Clone)]
pub struct Followed {
    pub uid: String,
    pub backend: Arc<KubernetesBackend>,
    pub session: Arc<Session>,
    monitor: Arc<Monitor>,
    /// The reconciler's results, which are passed to the task that writes the status.
    pub facts: Arc<watch::Sender<Facts>>,
    _status: Arc<AbortOnDropHandle<()>>,
}

impl Followed {
    pub fn new(
        uid: String,
        backend: Arc<KubernetesBackend>,
        session: Arc<Session>,
        facts: watch::Sender<Facts>,
        status: AbortOnDropHandle<()>,
    ) -> Self {
        let monitor = Monitor::start(Arc::clone(&session));
        Self { uid, backend, session, monitor, facts: Arc::new(facts), _status: Arc::new(status) }
    }
}

/// An experiment that is running, or is queued in its testnet's session.
struct Run {
    object: ObjectRef<Guarded<Experiment>>,
    testnet: Key,
    /// The token that asks the run to heal its faults and stop.
    cancel: CancellationToken,
    task: AbortOnDropHandle<()>,
    /// The time at which the task was first found to have finished.
    ended: Option<Instant>,
}

#[derive(Default)]
pub struct Fleet {
    inner: Mutex<Inner>,
}

/// The existing objects, as the watches have reported them.
#[derive(Clone)]
pub struct Stores {
    pub testnets: Store<Guarded<Testnet>>,
    pub experiments: Store<Guarded<Experiment>>,
}

#[derive(Default)]
struct Inner {
    testnets: HashMap<Key, Followed>,
    /// The runs, by the UID of their Experiment.
    runs: HashMap<String, Run>,
    stores: Option<Stores>,
    chains: Option<Store<Guarded<Chain>>>,
}

impl Fleet {
    /// Sets the stores that show which objects exist.
    pub fn watch_objects(&self, testnets: Store<Guarded<Testnet>>, experiments: Store<Guarded<Experiment>>) {
        self.inner.lock().stores = Some(Stores { testnets, experiments });
    }

    pub fn watch_chains(&self, chains: Store<Guarded<Chain>>) {
        self.inner.lock().chains = Some(chains);
    }

    /// Returns a Chain as the watch has last reported it.
    pub fn chain(&self, namespace: &str, name: &str) -> Option<Arc<Guarded<Chain>>> {
        self.inner.lock().chains.as_ref()?.get(&ObjectRef::new(name).within(namespace))
    }

    pub fn testnet(&self, key: &Key) -> Option<Followed> {
        self.inner.lock().testnets.get(key).cloned()
    }

    pub fn stores(&self) -> Option<Stores> {
        self.inner.lock().stores.clone()
    }

    pub fn monitors(&self) -> Vec<(Key, Arc<Monitor>)> {
        self.inner
            .lock()
            .testnets
            .iter()
            .map(|(key, followed)| (key.clone(), Arc::clone(&followed.monitor)))
            .collect()
    }

    pub fn put_testnet(&self, key: Key, followed: Followed) {
        self.inner.lock().testnets.insert(key, followed);
    }

    pub fn remove_testnet(&self, key: &Key) {
        self.inner.lock().testnets.remove(key);
    }

    /// Returns whether an experiment with this name has a run. A run that has just ended still counts until
    /// the object shows its verdict, so that it does not start again. The run of a deleted experiment with
    /// the same name counts while it heals, because the faults of both have the same names.
    pub fn is_running(&self, object: &ObjectRef<Guarded<Experiment>>) -> bool {
        self.inner.lock().runs.values().any(|run| run.object == *object)
    }

    /// Waits until the experiments of a testnet whose session has failed have ended. They are given time to
    /// end by themselves, so that their verdicts contain the reason, and are cancelled after [`ENDS_WITHIN`].
    pub async fn end_runs(&self, testnet: &Key) {
        let began = Instant::now();
        loop {
            let is_late = began.elapsed() >= ENDS_WITHIN;
            let alive = self
                .inner
                .lock()
                .runs
                .values()
                .filter(|run| run.testnet == *testnet && !run.task.is_finished())
                .inspect(|run| {
                    if is_late {
                        run.cancel.cancel();
                    }
                })
                .count();
            if alive == 0 {
                return;
            }
            tokio::time::sleep(SWEEP_EVERY).await;
        }
    }

    /// Adds an experiment's task.
    pub fn put_run(
        &self,
        uid: String,
        object: ObjectRef<Guarded<Experiment>>,
        testnet: Key,
        cancel: CancellationToken,
        task: AbortOnDropHandle<()>,
    ) {
        self.inner.lock().runs.insert(uid, Run { object, testnet, cancel, task, ended: None });
    }

    /// Drops all tasks without healing their faults, which a successor adopts.
    pub fn abandon(&self) {
        *self.inner.lock() = Inner::default();
    }

    /// Stops the runs and sessions of objects that are deleted, terminating or finished. This runs for as
    /// long as this operator is the leader.
    pub async fn sweep(&self, metrics: &Metrics) {
        let mut tick = tokio::time::interval(SWEEP_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            let mut lost = Vec::new();
            {
                let inner = &mut *self.inner.lock();
                let Some(Stores { testnets, experiments }) = inner.stores.clone() else { continue };
                inner.runs.retain(|uid, run| {
                    let object = experiments.get(&run.object).filter(|object| is_live(&**object, uid));
                    // The run is cancelled here, because it would otherwise notice only when it next saves
                    // its state.
                    if object.as_ref().is_none_or(|object| object.0.as_ref().is_ok_and(is_over)) {
                        run.cancel.cancel();
                    }
                    !run.task.is_finished() || run.awaits_its_verdict(object.as_deref())
                });
                inner.testnets.retain(|(namespace, name), followed| {
                    let object = testnets.get(&ObjectRef::new(name).within(namespace));
                    let stays = object.is_some_and(|object| is_live(&*object, &followed.uid));
                    if !stays {
                        lost.push(Arc::clone(&followed.session));
                    }
                    stays
                });
                metrics.testnets.set(inner.testnets.len() as i64);
                metrics.experiments.set(inner.runs.len() as i64);
            }
            // The testnet's experiments end with this reason.
            for session in lost {
                session.fail("its object was deleted".to_owned()).await;
            }
        }
    }
}

impl Run {
    /// Returns whether the object does not yet show the verdict of this run, whose task has finished. Returns
    /// `false` after [`SEEN_WITHIN`], because the verdict may never have been written.
    fn awaits_its_verdict(&mut self, object: Option<&Guarded<Experiment>>) -> bool {
        let ended = *self.ended.get_or_insert_with(Instant::now);
        let is_seen = object.is_none_or(|object| {
            let status = object.0.as_ref().ok().and_then(|experiment| experiment.status.as_ref());
            status.is_some_and(|status| status.finished_at.is_some())
        });
        !is_seen && ended.elapsed() < SEEN_WITHIN
    }
}

/// Returns whether the object has this UID and is not being deleted.
fn is_live(object: &impl kube::ResourceExt, uid: &str) -> bool {
    object.meta().uid.as_deref() == Some(uid) && object.meta().deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector::store::Writer, watcher::Event};

    use super::*;

    fn experiment(uid: &str) -> Guarded<Experiment> {
        let meta = serde_json::json!({ "name": "e", "namespace": "n", "uid": uid });
        let spec = serde_json::json!({ "testnet": "t", "expect": [{ "agreement": {} }] });
        let object = serde_json::json!({
            "apiVersion": "netsplit.dev/v1alpha1", "kind": "Experiment", "metadata": meta, "spec": spec,
        });
        serde_json::from_value(object).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_ends_with_its_object_and_not_with_another_of_its_name() {
        let (testnets, mut experiments) = (Writer::default(), Writer::default());
        let fleet = Fleet::default();
        fleet.watch_objects(testnets.as_reader(), experiments.as_reader());
        let metrics = Metrics::new().unwrap();
        let begin = |uid: &str| {
            let cancel = CancellationToken::new();
            let token = cancel.clone();
            let task = AbortOnDropHandle::new(tokio::spawn(async move { token.cancelled().await }));
            let object = ObjectRef::from_obj(&experiment(uid));
            fleet.put_run(uid.to_owned(), object, ("n".to_owned(), "t".to_owned()), cancel.clone(), task);
            cancel
        };
        let look = async || {
            tokio::time::timeout(3 * SWEEP_EVERY, fleet.sweep(&metrics)).await.unwrap_err();
        };
        experiments.apply_watcher_event(&Event::Apply(experiment("1")));
        let first = begin("1");
        look().await;
        assert!(!first.is_cancelled());

        experiments.apply_watcher_event(&Event::Apply(experiment("2")));
        let second = begin("2");
        look().await;
        assert_eq!((first.is_cancelled(), second.is_cancelled()), (true, false), "it was made anew");

        experiments.apply_watcher_event(&Event::Delete(experiment("2")));
        look().await;
        assert!(second.is_cancelled());
    }
}
