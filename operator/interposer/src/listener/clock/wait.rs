//! A wait until a time of the shifted clock. The kernel would use the true time, so the listener waits instead.

use std::{io, time::Duration};

use nix::libc;

use crate::listener::{
    call::{Call, Memory, Reply},
    now,
};

/// The listener sees a futex change, but not a `FUTEX_WAKE`. Spurious wake-ups are allowed, and replace it.
const WAKE_INTERVAL: Duration = Duration::from_millis(50);
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The kernel's own result of an interrupted sleep: it becomes `EINTR` after a handler, or else a restart.
const ERESTARTNOHAND: i32 = 514;

pub struct Wait {
    pub call: Call,
    memory: Memory,
    deadline: Duration,
    next_check: Duration,
    seemed_signalled: bool,
}

impl Wait {
    /// Returns `None` if the time is invalid, which the kernel reports itself.
    pub fn new(call: &Call) -> io::Result<Option<Self>> {
        let memory = call.memory()?;
        let (address, interval) = match call.number {
            libc::SYS_futex => (call.args[3], WAKE_INTERVAL),
            _ => (call.args[2], SIGNAL_POLL_INTERVAL),
        };
        Ok(match (memory.word(address, 0), memory.word(address, 1)) {
            (Ok(seconds), Ok(nanos @ 0..1_000_000_000)) if i64::try_from(seconds).is_ok() => Some(Self {
                call: call.clone(),
                memory,
                deadline: Duration::new(seconds, nanos as u32),
                next_check: now() + interval,
                seemed_signalled: false,
            }),
            _ => None,
        })
    }

    /// Returns the reply if the wait is over.
    pub fn poll(&mut self, now: Duration, shifted_now: Option<Duration>) -> Option<Reply> {
        let Some(shifted_now) = shifted_now else { return Some(Reply::Continue) };
        let is_due = self.deadline <= shifted_now;
        if self.call.number == libc::SYS_futex {
            return match self.memory.read(self.call.args[0]).map(u32::from_ne_bytes) {
                Err(_) => Some(Reply::Continue),
                Ok(value) if value != self.call.args[2] as u32 => Some(Reply::Fail(libc::EAGAIN)),
                Ok(_) if is_due => Some(Reply::Fail(libc::ETIMEDOUT)),
                Ok(_) => (self.next_check <= now).then_some(Reply::Return(0)),
            };
        }
        if !is_due && self.next_check <= now {
            self.next_check = now + SIGNAL_POLL_INTERVAL;
            // The filter defers signals for the sake of syncs, but a sleep has to end. A thread that merely
            // waits for a lock in the kernel looks the same for a moment, so it takes two observations.
            let before = std::mem::replace(&mut self.seemed_signalled, self.call.seems_signalled());
            if (before && self.seemed_signalled) || !self.call.is_waiting() {
                return Some(Reply::Fail(ERESTARTNOHAND));
            }
        }
        is_due.then_some(Reply::Return(0))
    }
}
