//! What a user's own checks ask of a node: its metrics, and expressions over its API.

use async_trait::async_trait;
use netsplit_plan::experiment::Answer;

use crate::ClientError;

/// Asks the nodes of one testnet, by their indexes. Each call has a deadline of its own.
#[async_trait]
pub trait Inspector: Send + Sync {
    /// Fails for an expression that cannot be right, with a sentence. No node is asked.
    fn check(&self, expression: &str) -> Result<(), String>;

    /// The value of an expression on each of these nodes, which are asked at the same time.
    async fn evaluate(&self, expression: &str, nodes: &[usize]) -> Vec<Answer>;

    /// The node's own metrics, in the text format of Prometheus.
    async fn scrape(&self, node: usize) -> Result<String, ClientError>;
}
