//! The tasks without which a node cannot go on.

use anyhow::Context as _;
use tokio::task::JoinSet;

/// An error of one of them stops the node.
#[derive(Debug, Default)]
pub struct Tasks(JoinSet<anyhow::Result<()>>);

impl Tasks {
    /// `what` names the task in its error.
    pub fn spawn(
        &mut self,
        what: &'static str,
        task: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.0.spawn(async move { task.await.with_context(|| format!("{what} stopped")) });
    }

    /// Waits until one fails or panics. It may be cancelled.
    pub async fn failure(&mut self) -> anyhow::Error {
        while let Some(ended) = self.0.join_next().await {
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                return error;
            }
        }
        std::future::pending().await
    }

    /// Ends them all, and waits for that.
    pub async fn shutdown(&mut self) {
        self.0.shutdown().await;
    }
}
