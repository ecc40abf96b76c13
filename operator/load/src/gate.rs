//! Passes credit from the pacer to one lane.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

/// The state that the pacer shares with one lane.
pub(super) struct Gate {
    credit: AtomicU64,
    /// The credit issued since the last call of [`Self::newly_due`].
    due: AtomicU64,
    closed: AtomicBool,
    wake: Notify,
    ready: watch::Sender<bool>,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            credit: AtomicU64::new(0),
            due: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            wake: Notify::new(),
            ready: watch::Sender::new(false),
        }
    }
}

impl Gate {
    pub fn give(&self, credit: u64) {
        if credit > 0 {
            self.credit.fetch_add(credit, Ordering::Relaxed);
            self.due.fetch_add(credit, Ordering::Relaxed);
            self.wake.notify_one();
        }
    }

    /// Returns the credit that was issued since the last call, whether or not it has been spent.
    pub fn newly_due(&self) -> u64 {
        self.due.swap(0, Ordering::Relaxed)
    }

    /// Returns how many transfers may be sent now. Only the lane spends credit, so the number never shrinks
    /// unexpectedly.
    pub fn credit(&self) -> u64 {
        self.credit.load(Ordering::Relaxed)
    }

    /// Spends credit. The amount must not exceed what [`credit`](Self::credit) returned.
    pub fn spend(&self, credit: u64) {
        self.credit.fetch_sub(credit, Ordering::Relaxed);
    }

    /// Removes and returns the unused credit. Call this after the lane has ended.
    pub fn take_credit(&self) -> u64 {
        self.credit.swap(0, Ordering::Relaxed)
    }

    /// Signals that no more credit will be issued. The lane ends when it has spent the rest.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Resolves when there is new credit or the gate closes.
    pub fn changed(&self) -> Notified<'_> {
        self.wake.notified()
    }

    /// Signals that the lane knows the nonces of all its accounts.
    pub fn set_ready(&self) {
        self.ready.send_if_modified(|ready| !std::mem::replace(ready, true));
    }

    /// Waits until the lane knows the nonces of all its accounts.
    pub async fn ready(&self) {
        let mut ready = self.ready.subscribe();
        if ready.wait_for(|ready| *ready).await.is_err() {
            unreachable!("the sender lives as long as self");
        }
    }
}
