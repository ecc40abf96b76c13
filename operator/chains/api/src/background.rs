//! Calls that netsplit makes to the nodes beside the load. No verdict depends on their answers.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;

use crate::ClientError;

/// One kind of call, with its schedule.
#[derive(Clone)]
pub struct Background {
    pub name: String,
    /// The time between two calls.
    pub every: Duration,
    /// The indexes of the nodes, which take turns.
    pub nodes: Vec<usize>,
    /// Whether the call makes the nodes discard blocks.
    pub removes_blocks: bool,
    pub caller: Arc<dyn BackgroundCaller>,
}

impl fmt::Debug for Background {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Background").field("name", &self.name).finish_non_exhaustive()
    }
}

#[async_trait]
pub trait BackgroundCaller: Send + Sync {
    /// Calls one node, or returns `None` if there is nothing to do. netsplit needs no block up to
    /// `disposable_height` any more.
    async fn call(&self, node: usize, disposable_height: u64) -> Option<Result<(), ClientError>>;
}
