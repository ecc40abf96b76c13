//! Produces the messages for one viewer. Each message is built only after the previous one has been sent, so
//! a slow viewer gets fewer messages and none are queued.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use netsplit_live_view::{Monitor, snapshot::Chain};
use serde_json::{Map, Value, json};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

/// How often the whole snapshot is checked for changes. A new block is sent without waiting for this.
const WHOLE_EVERY: Duration = Duration::from_millis(500);
/// The delay before the other nodes' heights are sent. The block itself is sent as soon as the first node has
/// it.
const OTHERS_AFTER: Duration = Duration::from_millis(100);
/// The minimum time between messages, which limits their rate for a chain with very short block times.
const LEAST_PAUSE: Duration = Duration::from_millis(25);

pub(crate) struct Updates {
    monitor: Weak<Monitor>,
    end: watch::Receiver<bool>,
    is_over: bool,
    sent: Map<String, Value>,
    height: u64,
    whole_at: Instant,
    heights_at: Instant,
}

impl Updates {
    pub fn new(monitor: &Arc<Monitor>) -> Self {
        Self {
            monitor: Arc::downgrade(monitor),
            end: monitor.watch_end(),
            is_over: false,
            sent: Map::new(),
            height: 0,
            whole_at: Instant::now(),
            heights_at: Instant::now(),
        }
    }

    /// Returns whether this monitor has further updates for the viewer.
    pub fn continue_with(&self, monitor: &Arc<Monitor>) -> bool {
        !self.is_over && self.monitor.ptr_eq(&Arc::downgrade(monitor))
    }

    /// Waits for the next update, and returns a JSON object with the parts of the snapshot that have changed.
    pub async fn next(&mut self, monitor: &Monitor) -> String {
        sleep(LEAST_PAUSE).await;
        let due = self.whole_at.min(self.heights_at);
        let has_block = tokio::select! {
            waited = timeout_at(due, monitor.until_above(self.height)) => waited.is_ok(),
            _ = self.end.wait_for(|has_ended| *has_ended) => false,
        };
        self.heights_at = Instant::now() + if has_block { OTHERS_AFTER } else { 2 * WHOLE_EVERY };
        if Instant::now() < self.whole_at && !*self.end.borrow() {
            let chain = monitor.chain();
            self.height = height(&chain);
            return json!({ "chain": chain }).to_string();
        }
        self.whole_at = Instant::now() + WHOLE_EVERY;
        let snapshot = monitor.snapshot().await;
        self.height = height(&snapshot.chain);
        self.is_over = snapshot.has_ended;
        let Value::Object(mut parts) = json!(snapshot) else { unreachable!("a snapshot is a struct") };
        parts.retain(|name, part| self.sent.get(name) != Some(part));
        self.sent.extend(parts.clone());
        Value::Object(parts).to_string()
    }
}

fn height(chain: &Chain) -> u64 {
    chain.blocks.first().map_or(0, |newest| newest.height)
}
