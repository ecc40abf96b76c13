//! The operations on one existing testnet.

use std::{
    process::ExitCode,
    sync::OnceLock,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use async_trait::async_trait;
use netsplit_backend_kubernetes::Sources;
use netsplit_chain_api::Connector;
use netsplit_cli_base::targets::{Handle, Launched, Links, Page, RequestedExperiment, Updates};
use netsplit_control::progress::RunEvent;
use netsplit_controller::{PODS_RUN_OTHER_SPEC, PODS_UP_TO_DATE, object_size};
use netsplit_engine::changes::Difference;
use netsplit_host::Usage;
use netsplit_proto::control::{
    AddFaultRequest, Fault, HealRequest, LoadProgress, Node, RestartRequest, RunLoadRequest,
};
use netsplit_spec::{
    Problems, Testnet,
    crd::{self, SecretFields},
};
use parking_lot::Mutex;

use super::{
    LOOK_EVERY,
    api::{self, Cluster},
    exec, faults, has_another_chain, links, load,
    log_history::Recorder,
    operator, page, run,
};

/// How long the operator may take to accept or refuse a change.
const ACCEPTED_WITHIN: Duration = Duration::from_mins(2);

/// A testnet whose object exists.
pub struct Applied {
    cluster: Cluster,
    name: String,
    /// The spec that was running when the object was found, or the reason why it cannot be read.
    spec: Result<Testnet, Problems>,
    /// The `rules` field as the object itself sets it. If the object sets none, `spec` still has the value
    /// that the operator recorded.
    named_rules: Option<u32>,
    /// The UID of the Experiment that this command runs.
    running: OnceLock<String>,
    /// The recorder of the nodes' logs, once this command has started the testnet or an experiment.
    recorder: Mutex<Option<Recorder>>,
}

impl Applied {
    pub fn of(cluster: &Cluster, object: &crd::Testnet) -> Result<Self> {
        let name = object.metadata.name.clone().context("an object of the API server has a name")?;
        let named_rules = object.read().ok().and_then(|spec| spec.rules);
        Ok(Self {
            cluster: cluster.clone(),
            name,
            spec: object.running(),
            named_rules,
            running: OnceLock::new(),
            recorder: Mutex::default(),
        })
    }

    /// Returns the handle of an object that was just created for `testnet`, and starts to record its logs.
    pub fn created(cluster: &Cluster, object: &crd::Testnet, testnet: &Testnet) -> Result<Self> {
        Ok(Self {
            spec: object.read_with(&testnet.declarations()),
            recorder: Mutex::new(Some(Recorder::start(cluster, testnet))),
            ..Self::of(cluster, object)?
        })
    }

    /// Reads the object, and fails if the operator refuses its newest spec.
    async fn unless_refused(&self) -> Result<crd::Testnet> {
        let found = self.cluster.testnets().get(&self.name).await;
        let object = found.map_err(|error| self.cluster.explain(error, "cannot read the testnet"))?;
        if let Some(why) = object.refusal() {
            let why =
                format!("the operator refuses the change, and the testnet keeps running unchanged: {why}");
            return Err(Usage(why).into());
        }
        Ok(object)
    }

    fn spec(&self) -> Result<&Testnet> {
        self.spec.as_ref().map_err(|problems| {
            anyhow!(
                "the object of testnet `{}` is not valid, or was written by another version of \
                 netsplit:\n{problems}",
                self.name
            )
        })
    }
}

/// Prints which pods have not received a change, because their data would be lost.
fn print_pending(object: &crd::Testnet) {
    for condition in object.status.iter().flat_map(|status| &status.conditions) {
        if condition.type_ == PODS_UP_TO_DATE && condition.status == crd::ConditionStatus::False {
            eprintln!("note: {}", condition.message);
        }
    }
}

#[async_trait(?Send)]
impl Handle for Applied {
    async fn diagnosis(&self) -> String {
        self.cluster.diagnosis(&self.name).await
    }

    async fn end(&self) -> Result<()> {
        // Otherwise it would copy the log of every pod that is deleted.
        *self.recorder.lock() = None;
        self.cluster.take_down(&self.name).await
    }

    async fn current_spec(&self) -> Result<Testnet> {
        self.cluster.revealed(self.spec()?, Sources::Generated).await
    }

    async fn page(&self) -> Result<Page> {
        page::find(&self.cluster, &self.name).await
    }

    fn connector(&self, node: &Node, port: u16) -> Connector {
        api::forwarded(self.cluster.pods(), api::pod_name(&self.name, &node.name), port)
    }

    async fn change(
        &self,
        _file: &str,
        wanted: &Testnet,
        _differences: &[Difference],
    ) -> Result<Option<Launched>> {
        if has_another_chain(&self.current_spec().await?, wanted) {
            let name = &self.name;
            let why = format!(
                "testnet `{name}` runs with another Chain: `up --fresh` replaces it, and deletes its data"
            );
            return Err(Usage(why).into());
        }
        object_size::check(wanted)
            .map_err(|why| Usage(format!("testnet `{}` cannot be changed: {why}", self.name)))?;
        let in_use = self.spec()?.chain_names();
        for added in wanted.group_declarations.iter().filter(|chain| !in_use.contains(&chain.name.as_str())) {
            self.cluster.provide(added, &self.name, &SecretFields::of(wanted)).await?;
        }
        // The API server rejects changes to immutable fields, with the messages from the schema.
        self.cluster.change(wanted).await?;
        // Only the operator can tell whether a change fits a Chain's parameters and the result of its `setup`.
        let deadline = Instant::now() + ACCEPTED_WITHIN;
        loop {
            let object = self.unless_refused().await?;
            let is_final = |condition: &crd::Condition| {
                let is_stalled =
                    condition.type_ == "Stalled" && condition.status == crd::ConditionStatus::True;
                (condition.type_ == "Ready" || is_stalled)
                    && condition.observed_generation == object.metadata.generation
            };
            if object.status.iter().flat_map(|status| &status.conditions).any(is_final) {
                print_pending(&object);
                return Ok(None);
            }
            if Instant::now() >= deadline {
                bail!("no operator has accepted the change: {}", operator::state(&self.cluster).await);
            }
            tokio::time::sleep(LOOK_EVERY.0).await;
        }
    }

    async fn scale(&self, wanted: &Testnet) -> Result<()> {
        self.cluster.change(&Testnet { rules: self.named_rules, ..wanted.clone() }).await?;
        loop {
            let object = self.unless_refused().await?;
            let is_ready = |condition: &crd::Condition| {
                condition.type_ == "Ready"
                    && condition.status == crd::ConditionStatus::True
                    && condition.observed_generation == object.metadata.generation
            };
            let is_rolling = |condition: &crd::Condition| {
                condition.type_ == "Reconciling" && condition.status == crd::ConditionStatus::True
            };
            let conditions = || object.status.iter().flat_map(|status| &status.conditions);
            if conditions().any(is_ready) && !conditions().any(is_rolling) {
                print_pending(&object);
                return Ok(());
            }
            let is_held_back = |condition: &&crd::Condition| {
                condition.reason == PODS_RUN_OTHER_SPEC
                    && condition.observed_generation == object.metadata.generation
            };
            if let Some(kept) = conditions().find(is_held_back) {
                let why = format!(
                    "the count is changed, but the other nodes do not know their new peers: {}",
                    kept.message
                );
                return Err(Usage(why).into());
            }
            tokio::time::sleep(LOOK_EVERY.0).await;
        }
    }

    async fn run(
        &self,
        requested: &RequestedExperiment,
        begins_with_testnet: bool,
    ) -> Result<Updates<RunEvent>> {
        let spec = self.spec()?;
        self.recorder.lock().get_or_insert_with(|| Recorder::start(&self.cluster, spec));
        let (uid, events) = run::begin(&self.cluster, spec, requested, begins_with_testnet).await?;
        self.running.set(uid).ok().context("a command runs one experiment")?;
        Ok(events)
    }

    async fn abort(&self, requested: &RequestedExperiment) -> Result<()> {
        match self.running.get() {
            Some(uid) => {
                self.cluster.delete(&self.cluster.experiments(), &requested.experiment.name, uid).await
            }
            None => Ok(()),
        }
    }

    async fn add_fault(&self, request: AddFaultRequest) -> Result<Fault> {
        faults::add(&self.cluster, self.spec()?, request).await
    }

    async fn links(&self) -> Result<Links> {
        let found = self.cluster.testnets().get(&self.name).await;
        let object = found.map_err(|error| self.cluster.explain(error, "cannot read the testnet"))?;
        Ok(object.status.and_then(|status| status.links).map_or_else(Links::default, links::read))
    }

    async fn heal(&self, request: HealRequest) -> Result<Vec<Fault>> {
        faults::heal(&self.cluster, self.spec()?, request).await
    }

    async fn load(&self, request: RunLoadRequest) -> Result<Updates<LoadProgress>> {
        load::begin(&self.cluster, &self.cluster.revealed(self.spec()?, Sources::All).await?, request).await
    }

    async fn restart(&self, request: RestartRequest) -> Result<()> {
        self.cluster.restart(&self.name, self.spec()?, &request).await
    }

    async fn exec(&self, node: &str, command: &[String]) -> Result<ExitCode> {
        exec::run(&self.cluster, &self.name, node, command).await
    }
}
