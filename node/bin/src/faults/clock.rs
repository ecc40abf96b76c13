//! The fault settings that a test can apply to a running node under a lease, and the clock that applies their
//! offset.

use std::sync::Arc;
use std::time::{Duration, Instant};

use netsplit_node_runtime::clock::Clock;
pub(crate) use netsplit_proto::admin::NodeFaults as Setting;
use parking_lot::Mutex;

/// The maximum amount by which the time between two readings reduces a lease. The lease of a paused process
/// cannot be renewed, yet the process must resume with its setting intact. A lease therefore counts only the
/// time in which the process runs.
const LONGEST_STEP: Duration = Duration::from_secs(1);
/// How often a running process reads its setting, so that all of its running time counts against the lease.
const TICK: Duration = Duration::from_millis(250);

/// The node's current fault setting, and the clock that it shifts.
pub(crate) struct Adjustable {
    right: Clock,
    set: Mutex<Option<Set>>,
}

#[derive(Clone, Copy)]
struct Set {
    /// The setting, with its `lease_ms` set to 0. The lease is tracked in `lease_left`.
    setting: Setting,
    lease_left: Duration,
    /// The time of the last reading, on the monotonic clock, which faults cannot change.
    read_at: Instant,
    delayed_writes: u64,
}

/// A snapshot of the current time and fault setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub time_ms: u64,
    pub setting: Setting,
    pub delayed_writes: u64,
    pub lease_left: Duration,
}

impl Adjustable {
    pub(crate) fn new(right: Clock) -> Arc<Self> {
        Arc::new(Self { right, set: Mutex::new(None) })
    }

    /// Returns the clock that all other parts of the node read.
    pub(crate) fn clock(self: &Arc<Self>) -> Clock {
        let adjustable = Arc::clone(self);
        Arc::new(move || adjustable.read().time_ms)
    }

    /// Reads the setting periodically, so that the lease expires even if nothing else reads the clock. Never
    /// returns.
    pub(crate) async fn count_lease(&self) {
        loop {
            tokio::time::sleep(TICK).await;
            self.read();
        }
    }

    pub(crate) fn read(&self) -> Reading {
        self.read_at(Instant::now())
    }

    fn read_at(&self, now: Instant) -> Reading {
        let set = self.set.lock().as_mut().map(|set| {
            let step = now.saturating_duration_since(set.read_at).min(LONGEST_STEP);
            set.lease_left = set.lease_left.saturating_sub(step);
            set.read_at = set.read_at.max(now);
            *set
        });
        let set = set.filter(|set| !set.lease_left.is_zero());
        let setting = set.map_or_default(|set| set.setting);
        Reading {
            time_ms: (self.right)().saturating_add_signed(setting.offset_ms),
            setting,
            delayed_writes: set.map_or(0, |set| set.delayed_writes),
            lease_left: set.map_or(Duration::ZERO, |set| set.lease_left),
        }
    }

    /// Replaces the previous setting with `setting`, which lasts until its lease expires. The default setting
    /// clears all faults.
    pub(crate) fn set(&self, setting: Setting) {
        let lease_left = Duration::from_millis(setting.lease_ms);
        let setting = Setting { lease_ms: 0, ..setting };
        let mut set = self.set.lock();
        let before = set.filter(|set| set.setting.write_delay_ms == setting.write_delay_ms);
        let delayed_writes = before.map_or(0, |set| set.delayed_writes);
        *set = (setting != Setting::default()).then_some(Set {
            setting,
            lease_left,
            read_at: Instant::now(),
            delayed_writes,
        });
    }

    /// Counts a delayed write, provided that `delay_ms` is still the configured delay.
    pub(crate) fn count_delayed(&self, delay_ms: u32) {
        if let Some(set) = self.set.lock().as_mut().filter(|set| set.setting.write_delay_ms == delay_ms) {
            set.delayed_writes += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_ends_with_its_lease() {
        let adjustable = Adjustable::new(Arc::new(|| 1_000));
        let set = |offset_ms, lease_ms| adjustable.set(Setting { offset_ms, lease_ms, ..Setting::default() });
        let clock = adjustable.clock();
        assert_eq!(clock(), 1_000);
        set(2_000, 60_000);
        assert_eq!((clock(), adjustable.read().setting.offset_ms), (3_000, 2_000));
        assert!(adjustable.read().lease_left > Duration::from_secs(50));
        // The clock does not go back beyond 1970.
        set(-2_000, 60_000);
        assert_eq!(clock(), 0);
        set(0, 60_000);
        let right = Reading {
            time_ms: 1_000,
            setting: Setting::default(),
            delayed_writes: 0,
            lease_left: Duration::ZERO,
        };
        assert_eq!(adjustable.read(), right);
        set(500, 0);
        assert_eq!(adjustable.read(), right, "its lease was not renewed");
    }

    #[test]
    fn a_pause_of_the_process_does_not_use_up_the_lease() {
        let adjustable = Adjustable::new(Arc::new(|| 1_000));
        adjustable.set(Setting { offset_ms: 2_000, lease_ms: 5_000, ..Setting::default() });
        let resumed = Instant::now() + Duration::from_mins(1);
        let time_after = |seconds| adjustable.read_at(resumed + Duration::from_secs(seconds)).time_ms;
        assert_eq!([0, 1, 2, 3, 4].map(time_after), [3_000, 3_000, 3_000, 3_000, 1_000]);
    }
}
