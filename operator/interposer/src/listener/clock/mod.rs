//! Shifts the wall clock, by giving each program a vDSO that adds an offset to the kernel's time.

mod exec;
mod page;
mod tracee;
mod vdso;
mod wait;

use std::{
    io,
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};

use self::{page::SharedPage, vdso::KernelVdso, wait::Wait};
use super::{
    call::{Call, MAX_HELD, Reply},
    now,
};
use crate::{
    Cause, CauseKind,
    protocol::{Request, Status},
};

const MAX_TRACERS: usize = 1024;
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// What the event loop shares with the threads that trace an exec.
struct Shared {
    page: SharedPage,
    kernel: KernelVdso,
    first_miss: OnceLock<Cause>,
}

impl Shared {
    fn miss(&self, thread: u32, error: &io::Error) {
        self.first_miss
            .get_or_init(|| Cause::new(CauseKind::ClockNotShifted, format!("thread {thread}: {error}")));
    }
}

pub struct Clock {
    shared: Arc<Shared>,
    waits: Vec<Wait>,
    next_poll: Duration,
    was_shifted: bool,
}

impl Clock {
    pub fn new() -> io::Result<Self> {
        let shared =
            Shared { page: SharedPage::new()?, kernel: KernelVdso::read()?, first_miss: OnceLock::new() };
        Ok(Self { shared: Arc::new(shared), waits: Vec::new(), next_poll: now(), was_shifted: false })
    }

    pub fn shift(&mut self, offset_ms: i64, lease: Duration) {
        self.was_shifted |= !lease.is_zero() && offset_ms != 0;
        self.shared.page.shift(offset_ms, lease);
    }

    pub fn miss(&self, call: &Call, error: &io::Error) {
        if call.is_waiting() {
            self.shared.miss(call.thread, error);
        }
    }

    pub fn on_exec(&self, call: &Call) -> io::Result<()> {
        if call.args[..2] == exec::PAGE_REQUEST {
            return call.reply_with_file(&self.shared.page.file);
        }
        self.start_tracer(call.clone()).or_else(|error| {
            self.miss(call, &error);
            call.reply(Reply::Continue)
        })
    }

    /// Each exec gets a thread, because the node's other calls must be answered meanwhile.
    fn start_tracer(&self, call: Call) -> io::Result<()> {
        if Arc::strong_count(&self.shared) > MAX_TRACERS {
            return Err(io::Error::other("too many programs start at once"));
        }
        let shared = Arc::clone(&self.shared);
        thread::Builder::new().spawn(move || exec::trace(&call, &shared)).map(drop)
    }

    pub fn on_wait(&mut self, call: &Call) -> io::Result<()> {
        if self.shared.page.shifted_now().is_some() {
            match Wait::new(call) {
                Ok(Some(wait)) if self.waits.len() < MAX_HELD => {
                    self.waits.push(wait);
                    return Ok(());
                }
                Ok(Some(_)) => self.miss(call, &io::Error::other("too many threads wait for a time")),
                Ok(None) => {}
                Err(error) => self.miss(call, &error),
            }
        }
        call.reply(Reply::Continue)
    }

    /// Ends the waits that are over, and returns the time until it has to be called again.
    pub fn advance(&mut self) -> io::Result<Option<Duration>> {
        let now = now();
        if self.next_poll <= now {
            self.next_poll = now + WAIT_POLL_INTERVAL;
            let shifted_now = self.shared.page.shifted_now();
            for index in (0..self.waits.len()).rev() {
                if let Some(reply) = self.waits[index].poll(now, shifted_now) {
                    self.waits.swap_remove(index).call.reply(reply)?;
                }
            }
        }
        Ok((!self.waits.is_empty()).then(|| self.next_poll.saturating_sub(now)))
    }

    /// A missed program is a cause once the clock has been shifted, and in the answer to any `clock` request.
    pub fn report(&self, status: &mut Status, request: Request) {
        status.features.clock = true;
        status.clock_lease = self.shared.page.lease();
        status.readings = self.shared.page.readings();
        if self.was_shifted || matches!(request, Request::Clock { .. }) {
            status.causes.extend(self.shared.first_miss.get().cloned());
        }
    }
}
