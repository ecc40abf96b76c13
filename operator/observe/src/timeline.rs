//! The events that the observer records for nodes.

use std::fmt;

use serde::Serialize;

/// An event at one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeEvent {
    /// The time of the event, in Unix milliseconds.
    pub at_ms: u64,
    pub node: String,
    #[serde(flatten)]
    pub kind: NodeEventKind,
}

/// The kind of an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case", rename_all_fields = "camelCase")]
#[non_exhaustive]
pub enum NodeEventKind {
    /// The node's block stream has opened, starting at height `from`.
    Connected { from: u64 },
    /// The stream was interrupted, or could not be opened. This is reported once, until the stream opens
    /// again.
    Disconnected { reason: String },
    /// The node pruned these blocks before the observer could read them.
    Skipped { from: u64, to: u64 },
}

impl fmt::Display for NodeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = &self.node;
        match &self.kind {
            NodeEventKind::Connected { from } => write!(f, "{node}: following blocks from height {from}"),
            NodeEventKind::Disconnected { reason } => write!(f, "{node}: not followed: {reason}"),
            NodeEventKind::Skipped { from, to } => {
                write!(f, "{node}: blocks {from} to {to} were pruned before they were seen")
            }
        }
    }
}
