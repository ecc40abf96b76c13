//! The page that the listener shares with all programs. It holds the offset, its lease and the proof.

use std::{
    fs::File,
    io,
    mem::offset_of,
    os::fd::AsRawFd as _,
    path::Path,
    sync::atomic::{AtomicI64, AtomicU32, AtomicUsize, Ordering::SeqCst},
    time::{Duration, UNIX_EPOCH},
};

use nix::{
    libc,
    sys::memfd::{MFdFlags, memfd_create},
};

use crate::{
    model::PAGE,
    protocol::{ClockReading, Role},
};

const SLOTS: usize = 169;
const NANOS_PER_MS: i64 = 1_000_000;

/// All times are in nanoseconds.
#[repr(C)]
pub struct Layout {
    pub offset: AtomicI64,
    /// The true Unix time at which the lease expires. Programs check it, so it needs no running listener.
    pub until: AtomicI64,
    /// Programs that find no free slot share the first one.
    slots: [Slot; SLOTS],
    /// Receives the readings of sidecars, which are not reported.
    ignored: Slot,
}

/// The latest shifted reading of a program, which it records itself.
#[repr(C)]
pub struct Slot {
    pub read_at: AtomicI64,
    pub applied: AtomicI64,
    pid: AtomicU32,
}

const _: () = assert!(size_of::<Layout>() <= PAGE as usize);

pub struct SharedPage {
    pub file: File,
    layout: &'static Layout,
    next_slot: AtomicUsize,
}

impl SharedPage {
    #[allow(unsafe_code, reason = "shared memory has no safe interface")]
    pub fn new() -> io::Result<Self> {
        let file = File::from(memfd_create("netsplit-clock", MFdFlags::MFD_CLOEXEC)?);
        file.set_len(PAGE)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: The kernel chooses an unused address, so no existing memory changes.
        let address = unsafe {
            libc::mmap(std::ptr::null_mut(), PAGE as usize, access, libc::MAP_SHARED, file.as_raw_fd(), 0)
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: The mapping is aligned, large enough and never unmapped. `Layout` has only atomic integers,
        // which are valid with any value and may be changed by other processes.
        let layout = unsafe { &*address.cast::<Layout>() };
        Ok(Self { file, layout, next_slot: AtomicUsize::new(0) })
    }

    pub fn shift(&self, offset_ms: i64, lease: Duration) {
        if offset_ms == 0 || lease.is_zero() {
            self.layout.until.store(0, SeqCst);
            return;
        }
        if self.lease().is_zero() {
            // The readings of an earlier fault do not prove this one.
            self.layout.slots.iter().for_each(|slot| slot.applied.store(0, SeqCst));
        }
        self.layout.offset.store(offset_ms * NANOS_PER_MS, SeqCst);
        self.layout.until.store(true_now() + lease.as_nanos() as i64, SeqCst);
    }

    pub fn offset_ms(&self) -> i64 {
        self.layout.offset.load(SeqCst) / NANOS_PER_MS
    }

    pub fn lease(&self) -> Duration {
        Duration::from_nanos(self.layout.until.load(SeqCst).saturating_sub(true_now()).max(0) as u64)
    }

    /// Returns the Unix time that the programs see, or `None` if that is the true time.
    pub fn shifted_now(&self) -> Option<Duration> {
        let nanos = true_now().saturating_add(self.layout.offset.load(SeqCst));
        (!self.lease().is_zero()).then_some(Duration::from_nanos(nanos as u64))
    }

    /// Assigns a slot to a new program, and returns its offset in the page.
    ///
    /// Slots are reused in turn, so that the reading of a short-lived program stays visible for a while.
    pub fn assign_slot(&self, pid: u32, role: Role) -> u64 {
        if role != Role::Node {
            return offset_of!(Layout, ignored) as u64;
        }
        let slots = &self.layout.slots;
        let take = |index: &usize| {
            let owner = slots[*index].pid.load(SeqCst);
            !Path::new(&format!("/proc/{owner}")).exists()
                && slots[*index].pid.compare_exchange(owner, pid, SeqCst, SeqCst).is_ok()
        };
        let mut candidates = (1..SLOTS).map(|_| 1 + self.next_slot.fetch_add(1, SeqCst) % (SLOTS - 1));
        let own = slots.iter().position(|slot| slot.pid.load(SeqCst) == pid);
        let index = own.or_else(|| candidates.find(take)).unwrap_or(0);
        slots[index].applied.store(0, SeqCst);
        (offset_of!(Layout, slots) + index * size_of::<Slot>()) as u64
    }

    /// Records a shifted reading that the listener has answered.
    pub fn note_reading(&self) {
        let shared = &self.layout.slots[0];
        shared.read_at.store(true_now(), SeqCst);
        shared.applied.store(self.layout.offset.load(SeqCst), SeqCst);
    }

    pub fn readings(&self) -> Vec<ClockReading> {
        let offset = self.layout.offset.load(SeqCst);
        let reading = |slot: &Slot| ClockReading {
            pid: slot.pid.load(SeqCst),
            at_ms: slot.read_at.load(SeqCst) / NANOS_PER_MS,
            offset_ms: offset / NANOS_PER_MS,
        };
        self.layout
            .slots
            .iter()
            .filter(|slot| offset != 0 && slot.applied.load(SeqCst) == offset)
            .map(reading)
            .collect()
    }
}

fn true_now() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as i64
}
