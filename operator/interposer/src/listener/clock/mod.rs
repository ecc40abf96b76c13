//! Shifts the wall clock, by giving each program a vDSO that adds an offset to the kernel's time.

mod deadline;
mod exec;
mod page;
mod reading;
mod tracee;
mod vdso;
mod wait;

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

pub(super) use self::deadline::SYS_FUTEX_WAIT;
use self::{deadline::Deadline, page::SharedPage, vdso::KernelVdso, wait::Wait};
use super::{
    call::{Call, MAX_HELD, Reply},
    now,
};
use crate::{
    Cause, CauseKind,
    protocol::{Request, Role, Status},
};

const MAX_TRACERS: usize = 1024;
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// What the event loop shares with the threads that trace an exec.
struct Shared {
    page: SharedPage,
    kernel: KernelVdso,
    /// The first miss since the node last started.
    latent_miss: Mutex<Option<Cause>>,
    /// The first miss of a program that may have run during the latest fault.
    cause: Mutex<Option<Cause>>,
}

impl Shared {
    fn latent_miss(&self) -> MutexGuard<'_, Option<Cause>> {
        self.latent_miss.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cause(&self) -> MutexGuard<'_, Option<Cause>> {
        self.cause.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn miss(&self, thread: u32, error: &io::Error) {
        self.latent_miss().get_or_insert_with(|| {
            Cause::new(CauseKind::ClockNotShifted, format!("thread {thread}: {error}"))
        });
        if !self.page.lease().is_zero() {
            self.confirm_miss();
        }
    }

    fn confirm_miss(&self) {
        if let Some(miss) = &*self.latent_miss() {
            self.cause().get_or_insert_with(|| miss.clone());
        }
    }
}

pub struct Clock {
    shared: Arc<Shared>,
    waits: Vec<Wait>,
    next_poll: Duration,
}

impl Clock {
    pub fn new() -> io::Result<Self> {
        let shared = Shared {
            page: SharedPage::new()?,
            kernel: KernelVdso::read()?,
            latent_miss: Mutex::default(),
            cause: Mutex::default(),
        };
        Ok(Self { shared: Arc::new(shared), waits: Vec::new(), next_poll: now() })
    }

    pub fn shift(&mut self, offset_ms: i64, lease: Duration) {
        let is_fault = !lease.is_zero() && offset_ms != 0;
        if is_fault && self.shared.page.lease().is_zero() {
            *self.shared.cause() = None;
        }
        self.shared.page.shift(offset_ms, lease);
        if is_fault {
            self.shared.confirm_miss();
        }
    }

    /// Forgets the programs that were missed between faults. No attached process may be left.
    pub fn forget_programs(&self) {
        *self.shared.latent_miss() = None;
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

    /// Returns whether the call reads or awaits the wall clock.
    pub fn handles(call: &Call) -> bool {
        reading::CALLS.contains(&call.number) || deadline::CALLS.contains(&call.number)
    }

    pub fn on_call(&mut self, call: &Call) -> io::Result<()> {
        if self.shared.page.lease().is_zero() {
            return call.reply(Reply::Continue);
        }
        let reply =
            if reading::CALLS.contains(&call.number) { self.read(call).map(Some) } else { self.wait(call) };
        match reply {
            Ok(reply) => reply.map_or(Ok(()), |reply| call.reply(reply)),
            Err(error) => {
                self.miss(call, &error);
                call.reply(Reply::Continue)
            }
        }
    }

    fn read(&self, call: &Call) -> io::Result<Reply> {
        let result = reading::answer(call, self.shared.page.offset_ms())?;
        if result.is_some() && call.role == Role::Node {
            self.shared.page.note_reading();
        }
        Ok(result.map_or(Reply::Continue, Reply::Return))
    }

    /// Returns `None` if the listener holds the call.
    fn wait(&mut self, call: &Call) -> io::Result<Option<Reply>> {
        match deadline::of(call)? {
            Some(Deadline::Fixed(what)) => Err(io::Error::other(format!("it awaits a time with {what}"))),
            Some(Deadline::Shiftable) if self.waits.len() >= MAX_HELD => {
                Err(io::Error::other("too many threads wait for a time"))
            }
            Some(Deadline::Shiftable) => {
                let Some(wait) = Wait::new(call)? else { return Ok(Some(Reply::Continue)) };
                self.waits.push(wait);
                Ok(None)
            }
            None => Ok(Some(Reply::Continue)),
        }
    }

    /// Ends the waits that are over, and returns the time until it has to be called again.
    pub fn advance(&mut self) -> io::Result<Option<Duration>> {
        let start = now();
        if self.next_poll <= start {
            let shifted_now = self.shared.page.shifted_now();
            for index in (0..self.waits.len()).rev() {
                if let Some(reply) = self.waits[index].poll(start, shifted_now) {
                    self.waits.swap_remove(index).call.reply(reply)?;
                }
            }
            // Polling many waits can take longer than the interval, and must leave time for other calls.
            self.next_poll = now() + WAIT_POLL_INTERVAL;
        }
        Ok((!self.waits.is_empty()).then(|| self.next_poll.saturating_sub(now())))
    }

    /// A missed program is a cause if it may have run during a fault, and in the answer to a request for an
    /// offset, even without a lease.
    pub fn report(&self, status: &mut Status, request: Request) {
        status.features.clock = true;
        status.clock_lease = self.shared.page.lease();
        status.offset_ms = if status.clock_lease.is_zero() { 0 } else { self.shared.page.offset_ms() };
        status.readings = self.shared.page.readings();
        let asks_for_offset = matches!(request, Request::Clock { offset_ms, .. } if offset_ms != 0);
        let latent = self.shared.latent_miss().clone().filter(|_| asks_for_offset);
        status.causes.extend(self.shared.cause().clone().or(latent));
    }
}
