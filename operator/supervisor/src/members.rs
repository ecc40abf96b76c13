//! The nodes of a testnet, with the session and the monitor that observe them. `scale` replaces all of these,
//! but keeps the backend.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use anyhow::Result;
use netsplit_backend::{Backend, NodePlace};
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::{ArtifactsError, Chain};
use netsplit_engine::Session;
use netsplit_host::paths::TestnetDir;
use netsplit_live_view::Monitor;
use netsplit_plan::{Genesis, TestnetPlan, plan_testnet};
use netsplit_spec::{Testnet as Spec, node_names};

use crate::{
    CeremonyCache,
    launch::{self, Programs},
    lease,
};

/// How many blocks below the newest one the observer starts when the nodes already have data. A node that is
/// further behind is observed once it has caught up to that height.
const HEIGHTS_BACK: u64 = 1_000;

pub struct Members {
    pub session: Arc<Session>,
    pub monitor: Arc<Monitor>,
    pub places: Vec<NodePlace>,
    pub forwards: OnceLock<Vec<Forwards>>,
    /// Whether the nodes' files are being made, which includes the Chain's `setup`.
    pub is_in_setup: AtomicBool,
}

/// The loopback addresses that lead to one node.
#[derive(Clone, Default)]
pub struct Forwards {
    pub api: String,
    pub http: String,
    pub named: std::collections::HashMap<String, String>,
}

impl Members {
    pub fn place(
        spec: Spec,
        genesis: Option<Genesis>,
        backend: Arc<dyn Backend>,
        chain_of: impl FnOnce(&TestnetPlan) -> Result<Arc<dyn Chain>, ArtifactsError>,
    ) -> Result<Arc<Self>> {
        let plan = TestnetPlan { genesis, ..plan_testnet(&spec) };
        let chain = chain_of(&plan)?;
        let places = backend.places(&node_names(&spec))?;
        let session = Session::new(spec, plan, chain, backend, lease::here()?)?;
        Ok(Arc::new(Self {
            monitor: Monitor::start(Arc::clone(&session)),
            session,
            places,
            forwards: OnceLock::new(),
            is_in_setup: AtomicBool::new(false),
        }))
    }

    pub async fn start_nodes(
        &self,
        dir: &TestnetDir,
        cache: Option<&CeremonyCache>,
        programs: Programs<'_>,
    ) -> Result<()> {
        let Session { spec, plan, chain, backend, .. } = &*self.session;
        let config = LocalConfig::new(dir.root.clone())?;
        self.is_in_setup.store(true, Ordering::Relaxed);
        let artifacts =
            launch::artifacts(&**chain, plan, spec.interpose, &self.places, &config, cache, programs).await;
        self.is_in_setup.store(false, Ordering::Relaxed);
        let artifacts = artifacts?;
        // Set up the links before the nodes send their first packet.
        self.session.faults.begin().await?;
        backend.start(artifacts).await?;
        Ok(())
    }

    /// Starts observing the nodes, and starts the hooks and the load. `newest` is the height that the chain
    /// had already reached, or 0 for a new chain. The testnet counts as starting until its genesis time.
    pub async fn follow(&self, dir: &TestnetDir, newest: u64) -> Result<()> {
        self.session.follow(newest.saturating_sub(HEIGHTS_BACK).max(1))?;
        self.session.start_hooks(newest == 0);
        crate::genesis::wait(dir, &self.session).await?;
        self.session.run().await?;
        self.session.start_load().await
    }
}
