//! The messages to one viewer. Each is made when the last one was sent, so a slow viewer gets fewer and none
//! is queued.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use netsplit_live_view::{Monitor, snapshot::Chain};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep, timeout_at};

/// How often all parts are compared. A new block does not wait for that.
const WHOLE_EVERY: Duration = Duration::from_millis(500);
/// A block is sent when its first node has it. The heights of the others follow this much later.
const OTHERS_AFTER: Duration = Duration::from_millis(100);
/// Bounds the messages of a chain with very short block times.
const LEAST_PAUSE: Duration = Duration::from_millis(25);

pub(crate) struct Updates {
    monitor: Weak<Monitor>,
    sent: Map<String, Value>,
    height: u64,
    whole_at: Instant,
    heights_at: Instant,
}

impl Updates {
    pub fn new(monitor: &Arc<Monitor>) -> Self {
        Self {
            monitor: Arc::downgrade(monitor),
            sent: Map::new(),
            height: 0,
            whole_at: Instant::now(),
            heights_at: Instant::now(),
        }
    }

    pub fn is_of(&self, monitor: &Arc<Monitor>) -> bool {
        self.monitor.ptr_eq(&Arc::downgrade(monitor))
    }

    /// A JSON object with the parts of a snapshot that have changed.
    pub async fn next(&mut self, monitor: &Monitor) -> String {
        sleep(LEAST_PAUSE).await;
        let due = self.whole_at.min(self.heights_at);
        let has_block = timeout_at(due, monitor.until_above(self.height)).await.is_ok();
        self.heights_at = Instant::now() + if has_block { OTHERS_AFTER } else { 2 * WHOLE_EVERY };
        if Instant::now() < self.whole_at {
            let chain = monitor.chain();
            self.height = height(&chain);
            return json!({ "chain": chain }).to_string();
        }
        self.whole_at = Instant::now() + WHOLE_EVERY;
        let snapshot = monitor.snapshot().await;
        self.height = height(&snapshot.chain);
        let Value::Object(mut parts) = json!(snapshot) else { unreachable!("a snapshot is a struct") };
        parts.retain(|name, part| self.sent.get(name) != Some(part));
        self.sent.extend(parts.clone());
        Value::Object(parts).to_string()
    }
}

fn height(chain: &Chain) -> u64 {
    chain.blocks.first().map_or(0, |newest| newest.height)
}
