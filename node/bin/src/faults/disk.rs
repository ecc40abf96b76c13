//! The log's storage, measured, on a disk that a test may slow down or fill.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use netsplit_bft::LogStorage;

use crate::faults::clock::{Adjustable, Setting};
use netsplit_node_runtime::metrics::Metrics;

pub(crate) struct Measured<L> {
    pub inner: L,
    pub metrics: Arc<Metrics>,
    pub adjustable: Arc<Adjustable>,
}

impl<L> Measured<L> {
    /// Does what a test has set to each write.
    fn disturb(&self) -> io::Result<()> {
        let Setting { write_delay_ms, disk_full, .. } = self.adjustable.read().setting;
        if disk_full {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full, as a test has set it"));
        }
        if write_delay_ms > 0 {
            std::thread::sleep(Duration::from_millis(write_delay_ms.into()));
            self.adjustable.count_delayed(write_delay_ms);
        }
        Ok(())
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
