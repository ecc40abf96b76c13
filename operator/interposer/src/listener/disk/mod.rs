//! Handles the calls that concern files: decodes each, applies the faults, and records what passes.

mod abandoned;
mod decode;
mod describe;
mod descriptors;
mod faults;
mod files;
mod outside;
mod paths;
mod peers;
mod points;
mod refusals;
mod space;
mod tracker;
mod unattached;
mod undo;

use std::{
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use nix::libc;

use self::{
    decode::{Operation, decode},
    descriptors::Descriptors,
    faults::{Faults, Needs},
    points::Points,
    refusals::Refusals,
    tracker::Tracker,
};
use super::{
    call::{Call, MAX_HELD, MemberId, Reply},
    now,
};
use crate::{
    Cause, CauseKind, Config, failed_to, outside_paths,
    protocol::{DiskFault, Loss, Role, Status},
};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The bounds of the list of files that got an error. It has to fit into the evidence.
const MAX_FAILED_FILES: usize = 8;
const MAX_FAILED_PATH: usize = 255;

pub struct Disk {
    pub faults: Faults,
    pub tracker: Tracker,
    pub points: Points,
    /// The calls that wait at a crash point. Each thread has at most one.
    frozen: Vec<Call>,
    /// The delayed syncs, with the times of their arrival.
    held: Vec<(Call, Duration)>,
    refusals: Refusals,
    descriptors: Descriptors,
    /// The first files that got an error since calls last began to fail.
    failed_files: Vec<PathBuf>,
    next_sweep: Duration,
    /// The time since which some disk fault has been in force, if one is.
    faulty_since: Duration,
}

impl Disk {
    pub fn new(data: &Path, config: &Config) -> io::Result<Self> {
        let action = format!("track {} with the state folder {}", data.display(), config.state.display());
        Ok(Self {
            faults: Faults::default(),
            tracker: Tracker::new(data, config).map_err(failed_to(action))?,
            points: Points::new(config),
            frozen: Vec::new(),
            held: Vec::new(),
            refusals: Refusals::default(),
            descriptors: Descriptors::default(),
            failed_files: Vec::new(),
            next_sweep: now(),
            faulty_since: now(),
        })
    }

    pub fn set_fault(&mut self, fault: DiskFault, lease: Duration) {
        self.note_bypass();
        let before = self.faults.active(now());
        if fault.fails_calls() && !before.fails_calls() {
            self.failed_files.clear();
        }
        if fault.full && !before.full {
            self.tracker.note_mapped_space();
        }
        if fault != DiskFault::default() && before == DiskFault::default() {
            self.tracker
                .causes
                .retain(|cause| !matches!(cause.kind, CauseKind::TooManyCalls | CauseKind::DiskBypassed));
            self.faulty_since = now();
        }
        self.faults.set(fault, now() + lease);
    }

    /// Notes that the node or one of its sidecars is starting.
    pub fn note_start(&mut self, member: MemberId, name: &str) {
        self.points.attach(member, name);
        self.tracker.outside.note_start();
        self.refusals.note_start();
    }

    pub fn on_call(&mut self, call: Call) -> io::Result<()> {
        self.handle(call, true)
    }

    /// Releases the calls that are due, and returns the time until it has to be called again.
    pub fn advance(&mut self) -> io::Result<Duration> {
        let now = now();
        let mut due = if self.points.advance() { std::mem::take(&mut self.frozen) } else { Vec::new() };
        let syncs = self.held.extract_if(.., |(_, since)| self.faults.release_time(*since) <= now);
        due.extend(syncs.map(|(call, _)| call));
        for call in due {
            // The call of a thread that was killed meanwhile has never begun.
            if call.is_waiting() {
                self.handle(call, false)?;
            }
        }
        if self.next_sweep <= now {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.note_bypass();
            self.tracker.sweep();
        }
        let releases = self.held.iter().map(|(_, since)| self.faults.release_time(*since));
        Ok(releases.fold(self.next_sweep, Duration::min).saturating_sub(now))
    }

    pub fn power_loss(&mut self, torn_seed: Option<u64>, causes: &mut Vec<Cause>) -> Loss {
        self.held.clear();
        self.faults.stall_until = Duration::ZERO;
        self.tracker.power_loss(torn_seed, causes)
    }

    pub fn report(&self, status: &mut Status) {
        status.features.disk = true;
        status.disk_lease = self.faults.lease(now());
        status.fault = self.faults.active(now());
        status.is_stalled = now() < self.faults.stall_until;
        status.counts = self.faults.counts;
        status.failed_files = self.failed_files.iter().map(Into::into).collect();
        status.crash = self.points.report();
        self.refusals.report(status);
        status.causes.extend_from_slice(&self.tracker.causes);
    }

    /// Notes a write that the present fault has not reached. The cause lasts until the next fault begins.
    fn note_bypass(&mut self) {
        let fault = self.faults.active(now());
        if fault != DiskFault::default()
            && let Some(path) = self.tracker.outside.changed_since(self.faulty_since)
        {
            Cause::new(CauseKind::DiskBypassed, outside_paths::describe(path))
                .add_to(&mut self.tracker.causes);
        }
        if fault.full
            && let Some(path) = self.tracker.grown_mapping()
        {
            let detail = format!(
                "{}: it got new blocks through a mapping; use `errors` instead of `full`",
                path.display()
            );
            Cause::new(CauseKind::DiskBypassed, detail).add_to(&mut self.tracker.causes);
        }
    }

    fn note_failed_file(&mut self, path: &Path) {
        let path = Some(self.tracker.folder.relative(path)).filter(|path| path != Path::new(""));
        let path = path.unwrap_or_else(|| ".".into());
        let fits = self.failed_files.len() < MAX_FAILED_FILES && path.as_os_str().len() <= MAX_FAILED_PATH;
        if fits && !self.failed_files.contains(&path) {
            self.failed_files.push(path);
        }
    }

    fn handle(&mut self, call: Call, may_hold: bool) -> io::Result<()> {
        self.tracker.begin(&call);
        // A node that had crashed at the point would not log or answer either.
        if self.points.is_frozen(call.member) {
            self.frozen.push(call);
            return Ok(());
        }
        if self.descriptors.is_write_to_stream(&call) {
            return call.reply(Reply::Continue);
        }
        let operation = decode(&call, &self.tracker.folder).unwrap_or_else(|error| {
            self.tracker.miss(&call, &error);
            Operation::Other
        });
        let now = now();
        let fault = self.faults.active(now);
        let is_affected = call.role != Role::Command;
        match &operation {
            Operation::Refused(name) => {
                if is_affected {
                    self.refusals.add(name, now);
                }
                return call.reply(Reply::Fail(libc::ENOSYS));
            }
            Operation::FreeSpace { file, buffer } if is_affected && file.is_inside && fault.full => {
                let written = files::statfs_without_space(&file.link)
                    .and_then(|bytes| call.memory()?.0.write_all_at(&bytes, *buffer));
                // The kernel reports a bad address or descriptor itself.
                return call.reply(if written.is_ok() { Reply::Return(0) } else { Reply::Continue });
            }
            _ => {}
        }
        let needs = if is_affected { operation.needs(fault.full) } else { Needs::default() };
        if needs.write || needs.sync {
            self.refusals.note_work(now);
        }
        if may_hold && needs.sync && self.faults.delays_sync(now) {
            if self.held.len() < MAX_HELD {
                self.held.push((call, now));
                return Ok(());
            }
            Cause::new(CauseKind::TooManyCalls, format!("{MAX_HELD} syncs")).add_to(&mut self.tracker.causes);
        }
        if self.points.is_active()
            && operation.touches_folder()
            && !self
                .points
                .admits(call.member, |process| operation.describe(&call, &self.tracker.folder, process))
        {
            self.frozen.push(call);
            return Ok(());
        }
        if let Some(errno) = self.faults.error(needs, now) {
            if let Some(path) = operation.path() {
                self.note_failed_file(path);
            }
            if needs.sync && fault.fail_syncs {
                self.tracker.fail_sync(&call, &operation);
            }
            return call.reply(Reply::Fail(errno));
        }
        if let Err(error) = self.tracker.record(&call, operation) {
            self.tracker.miss(&call, &error);
        }
        call.reply(Reply::Continue)
    }
}
