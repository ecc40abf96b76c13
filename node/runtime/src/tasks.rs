//! The tasks without which a node cannot keep running.

use anyhow::Context as _;
use tokio::task::JoinSet;

/// A set of essential tasks. If one of them fails, the node stops.
#[derive(Debug, Default)]
pub struct Tasks(JoinSet<anyhow::Result<()>>);

impl Tasks {
    /// Spawns a task. `what` names the task in its error.
    pub fn spawn(
        &mut self,
        what: &'static str,
        task: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.0.spawn(async move { task.await.with_context(|| format!("{what} stopped")) });
    }

    /// Waits until a task fails or panics, and returns its error. This method is cancel safe.
    pub async fn failure(&mut self) -> anyhow::Error {
        while let Some(ended) = self.0.join_next().await {
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                return error;
            }
        }
        std::future::pending().await
    }

    /// Aborts all tasks, and waits until they have finished.
    pub async fn shutdown(&mut self) {
        self.0.shutdown().await;
    }
}
