//! Finds the advice that a Chain's `hints` give for a testnet that has failed to start.

use std::collections::BTreeSet;

use netsplit_proto::control::Node;

use crate::targets::{Launched, Target};

/// How much is read from the end of each log. Other processes may log much after the one that has failed.
const SEARCHED_BYTES: u64 = 64 << 10;

/// Returns a line for each hint whose text is in the log of one of these nodes, with the first such node.
/// Hints only add to an error, so a spec or a log that cannot be read gives none.
pub async fn find(target: &dyn Target, launched: &Launched, nodes: &[Node]) -> Vec<String> {
    let Ok(testnet) = launched.handle.current_spec().await else { return Vec::new() };
    let (mut given, mut lines) = (BTreeSet::new(), Vec::new());
    for node in nodes {
        let chain = testnet.group_of(&node.name).and_then(|group| testnet.declaration_of(group));
        let Some(chain) = chain.filter(|chain| !chain.hints.is_empty()) else { continue };
        let log = target.end_of_log(&launched.name, &node.name, SEARCHED_BYTES).await.unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        for (text, advice) in &chain.hints {
            if log.contains(text) && given.insert(advice.clone()) {
                lines.push(format!("hint for {}: {advice}", node.name));
            }
        }
    }
    lines
}
