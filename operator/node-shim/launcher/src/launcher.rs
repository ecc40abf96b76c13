//! The launcher as the parent of a node's processes. It starts them, relays their output, shuts them down and
//! records their exits. They are its descendants, except for a sidecar in a
//! [container of its own](netsplit_container::sidecars).
//!
//! A process that exits by itself ends the node. There is one exception: while a fault keeps one process
//! down, others may exit because they depend on it, and they then restart with it in their usual order. A
//! crash always ends the node.
//!
//! A shutdown stops the node first, and then the sidecars in the reverse order of their start. When its turn
//! comes, each of them and each of its children gets one SIGTERM, and SIGKILL after the grace period. A
//! process that relays the output of another one gets its SIGTERM only after that one has exited, and its
//! SIGKILL a little later than the others.

mod suspensions;

use std::{
    os::{fd::AsFd as _, unix::process::ExitStatusExt as _},
    path::Path,
    process::ExitStatus,
    time::{Duration, Instant},
};

use netsplit_container::{
    channel::Channel,
    kernel::{self, ProcessTable, TICK, send},
    reaper,
};
use netsplit_shim_protocol::{
    ProcessFault,
    exits::{Cause, Exit, Journal},
    launch,
    launch_error::LaunchError,
    node_log::say,
    processes::Process,
};
use nix::{
    libc::SIGKILL,
    poll::{PollFd, PollFlags},
    sys::{
        prctl,
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::{Pid, getpid},
};

use crate::{
    control::{self, KILL_REQUEST},
    listeners,
    member::Member,
    relays::Readers,
    tails,
};

/// The size of the relay buffer, which is the default capacity of a pipe. With a smaller buffer, the lines of
/// two processes could be mixed.
const BUFFER_BYTES: usize = 64 << 10;

/// The launcher's phases, in ascending order. It never returns to an earlier phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    ShuttingDown,
    Killing,
}

/// A descendant of a member that was running when the node was stopped.
struct Child {
    pid: Pid,
    name: String,
    /// The index of that member.
    member: usize,
    /// Whether the launcher traces this child. If not, its status is seen only if it outlives its parent.
    is_traced: bool,
}

/// A process that was reaped.
struct Ended {
    pid: Pid,
    /// The index of the member that it was, or that it descends from.
    member: usize,
    exit: Exit,
}

struct Launcher<'a> {
    /// The members in the order of their start. The last one is the node's own process.
    members: Vec<Member>,
    children: Vec<Child>,
    /// The folder that is shared with the backend. Without one, the launcher exchanges nothing with a
    /// backend.
    folder: Option<&'a Path>,
    signals: SignalFd,
    journal: Journal,
    phase: Phase,
    /// The member that a fault is shutting down alone.
    stopped_alone: Option<usize>,
    /// [`kernel::out_of_memory_kills`] at the start, and then at the request to shut down.
    earlier_kills: Option<u64>,
    /// Whether the grace period of the member that is being stopped has expired.
    is_overdue: bool,
    /// The [limit of the shutdown](control::limit_shutdown), until the first SIGTERM turns it into `kill_at`.
    kill_after: Option<Duration>,
    kill_at: Option<Instant>,
    /// Whether the launcher had no descendant when it last reaped. This saves a scan of all processes.
    has_no_children: bool,
    /// Whether `tail` has relayed the output of a member, under this launcher or the previous one.
    is_tailed: bool,
    /// The relays among the processes of the member that is being stopped.
    readers: Readers,
    /// Exits whose last lines may still be in a relay, or that wait for the status of an untraced child.
    postponed: Vec<Ended>,
    /// The states that were last written.
    reported: Vec<Process>,
    buffer: Vec<u8>,
}

/// Runs the members until the node has ended, and returns the status that represents the whole node.
pub(crate) fn run(
    members: Vec<Member>,
    grace: Duration,
    folder: Option<&Path>,
) -> Result<ExitStatus, LaunchError> {
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, KILL_REQUEST]);
    signals.thread_block().map_err(|errno| format!("cannot block signals: {errno}"))?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        .map_err(|errno| format!("cannot receive signals: {errno}"))?;
    prctl::set_child_subreaper(true).map_err(|errno| format!("cannot adopt the node's orphans: {errno}"))?;
    let mut launcher = Launcher {
        members,
        children: Vec::new(),
        folder,
        signals,
        journal: Journal::new(folder),
        phase: Phase::Running,
        stopped_alone: None,
        earlier_kills: kernel::out_of_memory_kills(),
        is_overdue: false,
        kill_after: None,
        kill_at: None,
        has_no_children: false,
        is_tailed: tails::take_marker(),
        readers: Readers::default(),
        postponed: Vec::new(),
        reported: Vec::new(),
        buffer: vec![0; BUFFER_BYTES],
    };
    // The previous launcher may have been killed together with its parent.
    launcher.set_unfinished(false);
    let supervised = launcher.supervise(grace);
    // A kill gives no process the time to panic, so no evidence can be lost.
    launcher.set_unfinished(launcher.phase != Phase::Killing);
    let stopped = launcher.shut_down(grace);
    launcher.set_unfinished(false);
    supervised.and(stopped.map_err(LaunchError::from)).map(|()| launcher.status())
}

impl Launcher<'_> {
    fn has_sidecars(&self) -> bool {
        self.members.len() > 1
    }

    fn supervise(&mut self, grace: Duration) -> Result<(), LaunchError> {
        let captured: Vec<Channel> = self.members.iter().filter_map(Member::captured).collect();
        let mut next_tick = Some(Instant::now());
        while self.phase == Phase::Running {
            if next_tick.is_some_and(|at| at <= Instant::now()) {
                self.suspend_and_start(grace)?;
                let is_reported = self.report_states();
                // A fault never targets a single process of a node without sidecars, so that needs no tick.
                let is_waiting = !is_reported || self.members.iter().any(Member::is_starting);
                next_tick = (self.has_sidecars() || is_waiting).then(|| Instant::now() + TICK);
            }
            let next_check =
                self.members.iter_mut().filter_map(|member| member.check_redirection(&captured)).min();
            self.wait(next_tick.into_iter().chain(next_check).min())?;
        }
        Ok(())
    }

    fn set_unfinished(&self, is_unfinished: bool) {
        if let Err(error) = self.journal.set_unfinished(is_unfinished) {
            say(&format!("cannot record whether the node is shutting down: {error}"));
        }
    }

    fn enter(&mut self, phase: Phase) {
        if self.phase == Phase::Running {
            self.members.iter_mut().for_each(|member| member.tail.begin_shutdown());
        }
        self.phase = self.phase.max(phase);
    }

    fn shut_down(&mut self, grace: Duration) -> Result<(), String> {
        self.enter(Phase::ShuttingDown);
        match self.folder.map_or(Ok(None), control::take_shutdown_limit) {
            Ok(limit) => self.kill_after = limit,
            Err(error) => say(&format!("cannot read the limit of the shutdown: {error}")),
        }
        // A sidecar or its child may exit before its turn, for example because the node is gone.
        if self.has_sidecars() {
            let table = ProcessTable::read();
            for index in 0..self.members.len() {
                let family = table.families(self.members[index].pid);
                self.follow_children(index, &family);
                // A kill without a shutdown gives no process the time to panic.
                if self.phase != Phase::Killing {
                    self.members[index].follow_outputs(&family, &Readers::among(&family));
                }
            }
        }
        (0..self.members.len()).rev().try_for_each(|index| self.stop_member(index, grace))
    }

    fn stop_member(&mut self, index: usize, grace: Duration) -> Result<(), String> {
        let mut left = self.processes_of(index);
        self.follow_children(index, &left);
        let mut others = left.clone();
        if self.phase != Phase::Killing {
            self.readers = Readers::among(&left);
            self.members[index].follow_outputs(&left, &self.readers);
            others.retain(|pid| !self.readers.contains(*pid));
            listeners::announce_shutdown();
            send(&others, Signal::SIGTERM);
            // A paused process handles SIGTERM only once it is resumed.
            send(&left, Signal::SIGCONT);
            if let Some(after) = self.kill_after.take() {
                self.kill_at = Some(Instant::now() + after);
            }
        }
        let deadline = Instant::now() + grace;
        let mut next_tick = Instant::now() + TICK;
        while !left.is_empty() {
            if Instant::now() >= next_tick {
                self.members.iter_mut().for_each(|member| member.evidence.refresh());
                // Faults of the other processes do not wait for the shutdown of a single one.
                if self.phase == Phase::Running {
                    self.apply_suspensions()?;
                    self.report_states();
                }
                next_tick = Instant::now() + TICK;
            }
            if self.kill_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.enter(Phase::Killing);
            }
            self.is_overdue = Instant::now() >= deadline;
            let is_killed_with_input = self.phase == Phase::Killing && self.readers.are_behind();
            if is_killed_with_input || Instant::now() >= deadline + launch::RELAY_OVERTIME {
                self.give_up_relays(index);
            }
            let is_killed_alone =
                self.stopped_alone.is_some() && self.members[index].suspension == Some(ProcessFault::Killed);
            self.members[index].is_killed |= is_killed_alone;
            let must_kill = self.is_overdue || self.phase == Phase::Killing || is_killed_alone;
            if must_kill {
                self.kill_member(index, &others);
            }
            let has_exits = self.wait(Some(self.kill_at.map_or(next_tick, |at| at.min(next_tick))))?;
            send(&self.readers.take_due(Instant::now(), self.members[index].wrote_at), Signal::SIGTERM);
            // Once the member has exited, all remaining processes descend from orphans, whose exits wake the
            // launcher.
            if must_kill || (has_exits && self.members[index].pid.is_none()) {
                left = self.processes_of(index);
            }
        }
        self.readers = Readers::default();
        if self.has_untraced_child(index) {
            self.members[index].evidence.note_lost_status();
        }
        self.record_postponed(index)?;
        self.members[index].finish_line();
        Ok(())
    }

    /// Returns whether a member has an untraced child whose status is still missing.
    fn has_untraced_child(&self, member: usize) -> bool {
        self.children.iter().any(|child| child.member == member && !child.is_traced)
    }

    /// Sends SIGKILL to a member's processes. While relays have more output to pass on, it kills only
    /// `writers`, which are the processes other than relays that were running when the member was stopped.
    fn kill_member(&self, index: usize, writers: &[Pid]) {
        let mut victims = self.processes_of(index);
        if self.phase != Phase::Killing && !self.readers.is_empty() {
            victims.retain(|pid| writers.contains(pid));
        }
        send(&victims, Signal::SIGKILL);
    }

    /// Stops waiting for the remaining relays. They are killed next, so the last lines of the processes that
    /// have exited are lost.
    fn give_up_relays(&mut self, index: usize) {
        if !std::mem::take(&mut self.readers).is_empty() {
            self.members[index].evidence.note_unfinished_relay();
        }
    }

    /// Records the postponed exits, once this member has stopped. It skips the members that stop later, whose
    /// relays may still be running.
    fn record_postponed(&mut self, index: usize) -> Result<(), String> {
        let stopped: Vec<Ended> = self.postponed.extract_if(.., |ended| ended.member >= index).collect();
        for Ended { pid, member, exit } in stopped {
            self.members[member].relay_output(&mut self.buffer)?;
            let complete = Exit::new(&exit.process, exit.status, exit.cause, &self.members[member].tail);
            self.record(Ended { pid, member, exit: Exit { child_of: exit.child_of, ..complete } });
        }
        Ok(())
    }

    /// Returns all processes of the node, parents first, except those of the members that are stopped later.
    fn processes_of(&self, index: usize) -> Vec<Pid> {
        if self.has_no_children {
            return Vec::new();
        }
        let table = ProcessTable::read();
        if self.stopped_alone.is_some() {
            return self.own_processes(index, &table);
        }
        let later_members = self.members[..index].iter().filter_map(|member| member.pid);
        let later_children = self.children.iter().filter(|child| child.member < index).map(|child| child.pid);
        let spared = table.families(later_members.chain(later_children));
        let launcher = getpid();
        let member = &self.members[index];
        let contained = member.container.iter().flat_map(|container| container.processes(&table));
        let others = contained.filter(|pid| Some(*pid) != member.pid).chain([launcher]);
        let mut all = table.families(member.pid.into_iter().chain(others));
        all.retain(|pid| *pid != launcher && !spared.contains(pid));
        all
    }

    /// Makes sure that the exits of these processes are recorded as those of a member's children.
    fn follow_children(&mut self, member: usize, pids: &[Pid]) {
        for &pid in pids {
            let is_known = self.members.iter().any(|known| known.pid == Some(pid))
                || self.children.iter().any(|known| known.pid == pid);
            if !is_known && let Some(name) = kernel::name_of_running(pid) {
                let is_traced = self.members[member].trace(pid);
                // A process that has just exited cannot be traced either.
                if is_traced || kernel::name_of_running(pid).is_some() {
                    self.children.push(Child { pid, name, member, is_traced });
                }
            }
        }
    }

    /// Waits for a signal, output or the deadline, and handles what has happened. Returns whether a process
    /// has exited.
    fn wait(&mut self, until: Option<Instant>) -> Result<bool, String> {
        self.poll(until)?;
        while let Some(info) =
            self.signals.read_signal().map_err(|errno| format!("cannot receive signals: {errno}"))?
        {
            match Signal::try_from(info.ssi_signo.cast_signed()) {
                Ok(KILL_REQUEST) => self.enter(Phase::Killing),
                Ok(Signal::SIGTERM | Signal::SIGINT) if self.phase == Phase::Running => {
                    self.earlier_kills = kernel::out_of_memory_kills();
                    self.enter(Phase::ShuttingDown);
                    // The node may need its sidecars to shut down.
                    if self.has_sidecars() {
                        send(&kernel::family_of(getpid())[1..], Signal::SIGCONT);
                    }
                }
                _ => {}
            }
        }
        let mut reaped =
            reaper::reap().map_err(|errno| format!("cannot wait for the node's processes: {errno}"))?;
        for container in self.members.iter_mut().rev().filter_map(|member| member.container.as_mut()) {
            let contained = container.reap();
            reaped.has_no_children &= contained.has_no_children;
            // A sidecar's exit comes first, since it may have caused the others.
            reaped.exits = [contained.exits, reaped.exits].concat();
        }
        // Relay the output after reaping, so that the last lines of the reaped processes are complete.
        for member in &mut self.members {
            member.relay_output(&mut self.buffer)?;
        }
        let mut ends_node = false;
        for &(pid, status) in &reaped.exits {
            let Some(ended) = self.exit_of(pid, status) else { continue };
            ends_node |= ended.exit.cause == Cause::ByItself;
            let is_incomplete =
                self.members[ended.member].evidence.is_relayed(pid) || self.has_untraced_child(ended.member);
            if self.readers.is_empty() && self.postponed.is_empty() && !is_incomplete {
                self.record(ended);
            } else {
                self.postponed.push(ended);
            }
        }
        if ends_node {
            self.enter(Phase::ShuttingDown);
        }
        // While the node runs, a member may be started again.
        self.has_no_children = reaped.has_no_children && self.phase != Phase::Running;
        Ok(!reaped.exits.is_empty())
    }

    fn poll(&self, until: Option<Instant>) -> Result<(), String> {
        let fds = self.members.iter().map(Member::output).chain([self.signals.as_fd()]);
        let fds = fds.chain(self.members.iter().filter_map(|member| member.container.as_ref()?.fd()));
        let mut fds: Vec<PollFd<'_>> = fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        kernel::poll_until(&mut fds, until).map(drop).map_err(|errno| format!("cannot wait: {errno}"))
    }

    /// Forgets a process that was reaped, and describes its exit. Returns `None` for an orphan that is not
    /// followed.
    fn exit_of(&mut self, pid: Pid, status: ExitStatus) -> Option<Ended> {
        if let Some(index) = self.members.iter().position(|member| member.pid == Some(pid)) {
            let cause = self.cause(index, status);
            let member = &mut self.members[index];
            member.pid = None;
            member.status = Some(status);
            return Some(Ended {
                pid,
                member: index,
                exit: Exit::new(&member.name, status, cause, &member.tail),
            });
        }
        let position = self.children.iter().position(|child| child.pid == pid)?;
        let child = self.children.swap_remove(position);
        self.members[child.member].evidence.note_exit_of_child(status);
        let parent = &self.members[child.member];
        let exit = Exit::new(&child.name, status, self.cause(child.member, status), &parent.tail);
        Some(Ended { pid, member: child.member, exit: Exit { child_of: Some(parent.name.clone()), ..exit } })
    }

    fn cause(&self, member: usize, status: ExitStatus) -> Cause {
        let is_sigkill = status.signal() == Some(SIGKILL);
        let is_any_kept_down = self.members.iter().any(Member::is_kept_down);
        let is_ended = self.members[member].is_ended;
        match self.phase {
            _ if is_sigkill && self.members[member].is_killed => Cause::Killed,
            Phase::Killing if is_sigkill => Cause::Killed,
            Phase::ShuttingDown if is_sigkill && self.is_overdue => Cause::GraceExpired,
            Phase::ShuttingDown | Phase::Killing => Cause::Shutdown,
            Phase::Running if is_ended && is_sigkill && self.is_overdue => Cause::GraceExpired,
            Phase::Running if is_ended => Cause::Shutdown,
            Phase::Running if self.members[member].may_depend(status, is_any_kept_down) => Cause::Dependency,
            Phase::Running => Cause::ByItself,
        }
    }

    fn record(&mut self, Ended { pid, member, mut exit }: Ended) {
        self.members[member].evidence.complete(pid, &mut exit);
        if exit.is_killed_by_others() {
            let container = self.members[member].container.as_ref();
            let peak_bytes = container.map_or_else(kernel::peak_bytes_of_children, |own| own.peak_bytes);
            exit.out_of_memory_bytes =
                peak_bytes.filter(|_| kernel::out_of_memory_kills() > self.earlier_kills);
            // The real status was lost with the container.
            exit.may_hide_panic |= peak_bytes.is_none() && exit.cause != Cause::ByItself;
        }
        if exit.child_of.is_none() {
            self.members[member].finish_line();
        }
        let Exit { process, status, .. } = &exit;
        // Without sidecars there is no notice, so that the log ends with the node's own last lines.
        match exit.cause {
            Cause::ByItself if self.has_sidecars() => {
                say(&format!("`{process}` has exited ({status}), which ends the node"));
            }
            Cause::Dependency => {
                say(&format!("`{process}` has exited ({status}), and starts again after the fault"));
            }
            _ => {}
        }
        self.add_to_journal(exit);
    }

    fn add_to_journal(&mut self, exit: Exit) {
        if let Err(error) = self.journal.add(exit) {
            say(&format!("cannot record the exit of a process: {error}"));
        }
    }

    fn status(&self) -> ExitStatus {
        let killed = (self.phase == Phase::Killing).then(|| ExitStatus::from_raw(SIGKILL));
        let own = self.members.last().and_then(|node| node.status);
        self.journal.decisive_exit().map(|exit| exit.status).or(killed).or(own).unwrap_or_default()
    }
}
