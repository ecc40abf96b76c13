//! The node queries behind user-defined checks, which scrape metrics and evaluate expressions over a node's
//! API.

use async_trait::async_trait;
use netsplit_plan::experiment::Answer;

use crate::ClientError;

/// Queries the nodes of one testnet, which are identified by their indexes. Each call has its own deadline.
#[async_trait]
pub trait Inspector: Send + Sync {
    /// Checks an expression without contacting any node. The error is a message for the user.
    fn check(&self, expression: &str) -> Result<(), String>;

    /// Evaluates an expression on each of these nodes concurrently.
    async fn evaluate(&self, expression: &str, nodes: &[usize]) -> Vec<Answer>;

    /// Evaluates one of the `checks` of a node's Chain, with the variables `peer` and `height`.
    async fn evaluate_check(&self, name: &str, node: usize, peer: usize, height: u64) -> Answer;

    /// Returns the node's own metrics, in the Prometheus text format. `port` chooses a named port.
    async fn scrape(&self, node: usize, port: Option<&str>) -> Result<String, ClientError>;
}
