//! A wrapper around the consensus log's storage, which records metrics and lets a test simulate a slow or
//! full disk.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use netsplit_bft::LogStorage;

use crate::faults::clock::{Adjustable, Setting};
use netsplit_node_runtime::metrics::Metrics;

/// How often a delayed write checks whether the delay is still set.
const POLL: Duration = Duration::from_millis(50);

pub(crate) struct Measured<L> {
    pub inner: L,
    pub metrics: Arc<Metrics>,
    pub adjustable: Arc<Adjustable>,
}

impl<L> Measured<L> {
    /// Applies the current disk fault to a write, by either failing or delaying it.
    fn disturb(&self) -> io::Result<()> {
        let Setting { write_delay_ms, disk_full, .. } = self.adjustable.read().setting;
        if disk_full {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full, as a test has set it"));
        }
        if write_delay_ms > 0 {
            delay_write(&self.adjustable, write_delay_ms);
        }
        Ok(())
    }
}

/// Sleeps for the write delay, but returns early if the delay is removed. Otherwise the node would stay
/// blocked after the heal, while its time to recover is already being measured.
fn delay_write(adjustable: &Adjustable, delay_ms: u32) {
    let began = Instant::now();
    adjustable.count_delayed(delay_ms);
    let delay = || Duration::from_millis(adjustable.read().setting.write_delay_ms.into());
    while let Some(left) = delay().checked_sub(began.elapsed()) {
        std::thread::sleep(left.min(POLL));
    }
}

impl<L: LogStorage> LogStorage for Measured<L> {
    fn segments(&mut self) -> io::Result<Vec<u64>> {
        self.inner.segments()
    }

    fn read(&mut self, segment: u64) -> io::Result<Vec<u8>> {
        self.inner.read(segment)
    }

    fn resume(&mut self, segment: u64, len: u64) -> io::Result<()> {
        self.inner.resume(segment, len)
    }

    fn create(&mut self, segment: u64, content: &[u8]) -> io::Result<()> {
        self.disturb()?;
        self.inner.create(segment, content)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.disturb()?;
        self.metrics.wal_bytes.inc_by(bytes.len() as u64);
        self.inner.append(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        let start = Instant::now();
        self.inner.sync()?;
        self.metrics.wal_sync.observe(start.elapsed().as_secs_f64());
        self.metrics.wal_syncs.inc();
        Ok(())
    }

    fn remove(&mut self, segment: u64) -> io::Result<()> {
        self.inner.remove(segment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_delayed_in_full_but_not_beyond_the_end_of_the_setting() {
        let took = |write_delay_ms, lease_ms| {
            let adjustable = Adjustable::new(Arc::new(|| 0));
            let began = Instant::now();
            adjustable.set(Setting { write_delay_ms, lease_ms, ..Setting::default() });
            delay_write(&adjustable, write_delay_ms);
            began.elapsed()
        };
        assert!(took(120, 60_000) >= Duration::from_millis(120));
        assert!(took(60_000, 120) < Duration::from_secs(30));
    }
}
