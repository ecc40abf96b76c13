//! What the page needs of the process that serves it.

use std::{fmt, sync::Arc};

use anyhow::Result;
use async_trait::async_trait;
use netsplit_engine::faults::Shape;
use netsplit_live_view::Monitor;

#[async_trait]
pub trait Host: Send + Sync {
    /// Fails with a sentence if this process has none to show, since another one has.
    fn testnets(&self) -> Result<Vec<(TestnetId, Arc<Monitor>)>>;

    /// Does what the command line would do, and returns when that is proven.
    async fn act(&self, testnet: &TestnetId, action: Action) -> Result<()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Lasts until it is healed.
    Fault(Shape),
    Restart(String),
    /// All faults by hand.
    Heal,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TestnetId {
    /// `None` on one machine.
    pub namespace: Option<String>,
    pub name: String,
}

impl fmt::Display for TestnetId {
    /// `NAME`, or `NAME.NAMESPACE`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        self.namespace.iter().try_for_each(|namespace| write!(f, ".{namespace}"))
    }
}
