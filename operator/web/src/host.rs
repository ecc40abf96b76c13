//! The interface between the page and the process that serves it.

use std::{fmt, sync::Arc};

use anyhow::Result;
use async_trait::async_trait;
use netsplit_engine::faults::Shape;
use netsplit_live_view::Monitor;

#[async_trait]
pub trait Host: Send + Sync {
    /// Returns the testnets to show. Fails with a message for the user if another process serves them
    /// instead.
    fn testnets(&self) -> Result<Vec<(TestnetId, Arc<Monitor>)>>;

    /// Performs an action as the command line would, and returns once its effect is proven.
    async fn act(&self, testnet: &TestnetId, action: Action) -> Result<()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Injects a fault that lasts until it is healed.
    Fault(Shape),
    Restart(String),
    /// Heals all manual faults.
    Heal,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TestnetId {
    /// The Kubernetes namespace, or `None` on one machine.
    pub namespace: Option<String>,
    pub name: String,
}

impl fmt::Display for TestnetId {
    /// Writes `NAME`, or `NAME.NAMESPACE` on Kubernetes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        self.namespace.iter().try_for_each(|namespace| write!(f, ".{namespace}"))
    }
}
