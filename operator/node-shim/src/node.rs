//! Starts, suspends, resumes and reaps the node's process.

use std::time::{Duration, Instant, SystemTime};

use netsplit_container::{kernel::is_stopped, sidecars};
use netsplit_launcher::{control, listeners::Listeners};
use netsplit_shim_protocol::{BY_SIGNAL, FaultAction, Lease, ProcessFault, Request, State, Status};
use nix::{
    errno::Errno,
    sys::{
        signal::Signal,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};

use super::{
    Failure,
    power::{self, PowerOff, Step},
    program::{Program, Started},
    say,
};

/// The time for which the shim waits for a first request before it starts the node anyway. The agent normally
/// starts before the node, and reports at once whether the node is suspended.
const FIRST_REQUEST: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Suspension {
    fault: ProcessFault,
    lease: Lease,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact about the node")]
pub(super) struct Node {
    pub(super) program: Program,
    /// The running launcher, which exits with the status of the node.
    child: Option<Pid>,
    /// The latest launcher, even after it has exited.
    pid: Option<Pid>,
    /// The state of the latest launcher.
    state: State,
    restarts: u32,
    /// The id of the upgrade with which the latest launcher was started.
    upgrade: u64,
    /// The time that the latest launcher may take to shut the node down.
    shutdown_limit: Duration,
    suspension: Option<Suspension>,
    /// Whether the node must start once no fault keeps it down, either for the first time or after a fault.
    needs_start: bool,
    /// Whether the node's data is deleted before its next start.
    must_wipe_data: bool,
    /// The time at which the node starts without a request. It is cleared by the first request.
    first_request_by: Option<Instant>,
    /// Whether a fault is ending the running process. Later requests take effect once it has exited.
    is_ending: bool,
    /// The time at which the launcher's process group gets SIGKILL, unless the launcher exits first.
    kill_at: Option<Instant>,
    /// The time at which the running launcher was first asked to kill the node.
    kill_asked_at: Option<SystemTime>,
    /// The signal by which the shim itself was asked to end.
    terminated_by: Option<Signal>,
    listeners: Option<Listeners>,
    power_off: Option<PowerOff>,
    /// Whether the node has exited on a failing disk, and stays down until no fault is left.
    awaits_release: bool,
    /// Whether a listener has stopped or died. Only a new container can run the node again.
    is_listener_lost: bool,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.listeners.iter().for_each(power::close);
    }
}

impl Node {
    pub(super) fn new(program: Program, listeners: Option<Listeners>, now: Instant) -> Self {
        Self {
            program,
            child: None,
            pid: None,
            state: State::Starting,
            restarts: 0,
            upgrade: 0,
            shutdown_limit: Duration::ZERO,
            suspension: None,
            needs_start: true,
            must_wipe_data: false,
            first_request_by: Some(now + FIRST_REQUEST),
            is_ending: false,
            kill_at: None,
            kill_asked_at: None,
            terminated_by: None,
            listeners,
            power_off: None,
            awaits_release: false,
            is_listener_lost: false,
        }
    }

    /// Handles a request. The process may not reach the requested state until a later [`Self::advance`].
    pub(super) fn handle(&mut self, request: Request, now: Instant) -> Result<Status, Failure> {
        let wanted = match request {
            Request::Status => return Ok(self.status(now)),
            Request::Free => None,
            Request::Suspend { fault, lease } => Some(Suspension { fault, lease: Lease::new(lease, now) }),
        };
        self.first_request_by = None;
        // A shim that is shutting down accepts no more suspensions.
        if self.terminated_by.is_none() {
            let is_new = self.fault() != wanted.as_ref().map(|suspension| suspension.fault);
            self.suspension = wanted;
            // A renewal sends no signal: the status must show a node that another process has stopped or
            // resumed.
            if is_new {
                self.begin_power_off()?;
                self.apply_fault(now);
            }
            self.start_if_needed()?;
        }
        Ok(self.status(now))
    }

    fn fault(&self) -> Option<ProcessFault> {
        self.suspension.as_ref().map(|suspension| suspension.fault)
    }

    /// Begins a power loss if the current fault is one. A node that is down already loses data, too.
    fn begin_power_off(&mut self) -> Result<(), Failure> {
        if let Some(ProcessFault::PoweredOff { torn_seed }) = self.fault()
            && let Some(listeners) = self.listeners.clone()
            && self.power_off.is_none()
        {
            let begun = PowerOff::begin(listeners, torn_seed, self.child.is_some());
            self.power_off = Some(begun.map_err(Failure::system("begin a power loss"))?);
        }
        Ok(())
    }

    /// Does what a power loss or a lost listener requires.
    fn follow_listeners(&mut self, now: Instant) {
        match self.power_off.as_mut().map(|power_off| power_off.advance(self.child.is_some())) {
            Some(Step::Kill) => self.kill(now),
            Some(Step::Finish) => self.power_off = None,
            Some(Step::Wait) | None => {}
        }
        if !self.is_listener_lost && self.listeners.as_ref().and_then(Listeners::lost).is_some() {
            self.is_listener_lost = true;
            self.kill(now);
        }
    }

    /// Sends a running process the signals that bring it into the state that the current fault asks for.
    fn apply_fault(&mut self, now: Instant) {
        let Some(launcher) = self.child else { return };
        let action = self.fault().map(|fault| fault.action(self.program.is_launched()));
        self.must_wipe_data |= action == Some(FaultAction::ShutDownAndWipe);
        match action {
            Some(FaultAction::PowerOff { .. }) if self.power_off.is_some() => {
                self.needs_start = true;
                self.is_ending = true;
            }
            Some(FaultAction::Kill | FaultAction::PowerOff { .. }) => self.kill(now),
            _ if self.is_ending => {}
            Some(FaultAction::ShutDown | FaultAction::ShutDownAndWipe) => self.end(now),
            Some(FaultAction::ShutDownAndKill { after_ms }) => {
                if let Err(error) = control::limit_shutdown(launcher, &self.program.folder, after_ms) {
                    say(format_args!("cannot limit the node's shutdown: {error}"));
                }
                self.end(now);
            }
            // The node was meant to fail and has not exited yet, but may be about to. Restart it now.
            None | Some(FaultAction::Resume) if self.needs_start => self.end(now),
            Some(FaultAction::AwaitExit) => {
                self.needs_start = true;
                self.signal(Signal::SIGCONT);
            }
            Some(FaultAction::Pause) => self.signal(Signal::SIGSTOP),
            None | Some(FaultAction::Resume) => self.signal(Signal::SIGCONT),
        }
    }

    fn kill(&mut self, now: Instant) {
        if self.child.is_some() {
            self.needs_start = true;
            self.is_ending = true;
            self.kill_at = Some(now + control::KILL_TIME);
            self.kill_asked_at.get_or_insert_with(SystemTime::now);
            sidecars::freeze();
            self.send("kill", |launcher| control::kill(launcher, &self.program.folder));
        }
    }

    /// Shuts the running process down. It is started again once no fault keeps it down.
    fn end(&mut self, now: Instant) {
        self.needs_start = true;
        self.is_ending = true;
        self.kill_at = Some(now + self.shutdown_limit);
        self.stop();
    }

    fn stop(&self) {
        sidecars::signal(Signal::SIGCONT);
        self.send("stop", control::stop);
    }

    fn start_if_needed(&mut self) -> Result<(), Failure> {
        let may = self.child.is_none() && self.first_request_by.is_none() && self.terminated_by.is_none();
        self.awaits_release &= self.suspension.is_some();
        let is_blocked = self.awaits_release || self.power_off.is_some() || self.is_listener_lost;
        if !may || is_blocked || !self.needs_start || self.fault().is_some_and(ProcessFault::is_down) {
            return Ok(());
        }
        if std::mem::take(&mut self.must_wipe_data) {
            let cannot = |error| {
                Failure::new(Failure::SYSTEM, format!("cannot mark the node's data for deletion: {error}"))
            };
            netsplit_launcher::folder::forget(".".as_ref()).map_err(cannot)?;
        }
        let Started { pid, upgrade, shutdown_limit } = self.program.start()?;
        self.upgrade = upgrade;
        self.shutdown_limit = shutdown_limit;
        self.needs_start = false;
        self.restarts += u32::from(self.pid.is_some());
        (self.child, self.pid, self.state) = (Some(pid), Some(pid), State::Running);
        if self.fault() == Some(ProcessFault::Paused) {
            self.signal(Signal::SIGSTOP);
        }
        Ok(())
    }

    /// Signals the launcher, its descendants and the sidecars' containers. The launcher's id cannot have been
    /// reused, because it has not been reaped.
    fn signal(&self, signal: Signal) {
        self.send("signal", |launcher| control::signal_all(launcher, signal));
        sidecars::signal(signal);
    }

    fn send(&self, verb: &str, action: impl FnOnce(Pid) -> nix::Result<()>) {
        match self.child.map(action) {
            None | Some(Ok(()) | Err(Errno::ESRCH)) => {}
            Some(Err(errno)) => say(format_args!("cannot {verb} the node: {errno}")),
        }
    }

    /// Shuts the node down, whether or not it is suspended, because the shim itself was asked to exit.
    pub(super) fn terminate(&mut self, signal: Signal) {
        (self.suspension, self.terminated_by) = (None, Some(signal));
        if !self.is_ending {
            self.stop();
        }
    }

    /// Returns the time at which [`Self::advance`] has to be called, unless something happens earlier.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let expires = self.suspension.as_ref().map(|suspension| suspension.lease.expires_at());
        [expires, self.first_request_by, self.kill_at].into_iter().flatten().min()
    }

    /// Reaps processes and handles expired deadlines. Returns the exit code once the node has ended for good.
    /// The shim's `other_children` are reaped too, and are then removed from that list.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        other_children: &mut Vec<Pid>,
    ) -> Result<Option<u8>, Failure> {
        if self.first_request_by.is_some_and(|until| until <= now) {
            say("no request from the pod's agent: starting the node without it");
            self.first_request_by = None;
        }
        if let Some(ended) = self.suspension.take_if(|suspension| suspension.lease.is_expired(now)) {
            say(format_args!(
                "the lease of a fault ({:?}) was not renewed: the node runs again",
                ended.fault
            ));
            self.apply_fault(now);
        }
        if self.kill_at.take_if(|at| *at <= now).is_some() {
            self.signal(Signal::SIGKILL);
        }
        let has_ended = self.reap(other_children);
        if has_ended && let Some(listeners) = &self.listeners {
            power::kill_orphans(other_children);
            listeners.check_exit();
        }
        if has_ended && !self.needs_start && self.fault() == Some(ProcessFault::MayExit) {
            self.needs_start = true;
            self.awaits_release = true;
        }
        self.follow_listeners(now);
        let is_wanted =
            self.terminated_by.is_none() && !self.is_listener_lost && (self.needs_start || !has_ended);
        if self.child.is_none() && self.power_off.is_none() && !is_wanted {
            return Ok(Some(self.exit_code()));
        }
        self.start_if_needed()?;
        Ok(None)
    }

    /// Reaps every child that has exited, including the node's orphans. Returns whether the node was among
    /// them.
    fn reap(&mut self, other_children: &mut Vec<Pid>) -> bool {
        let mut is_node = false;
        loop {
            let (pid, state) = match waitpid(None::<Pid>, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) => (pid, State::Exited(code)),
                Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, State::Killed(signal as i32)),
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return is_node,
                Ok(_) | Err(_) => continue,
            };
            other_children.retain(|other| *other != pid);
            if self.child.take_if(|child| *child == pid).is_some() {
                is_node = true;
                sidecars::signal(Signal::SIGKILL);
                if let Err(errno) = control::kill_remains(pid, &self.program.folder) {
                    say(format_args!("cannot kill the node's remaining processes: {errno}"));
                }
                if let Err(error) = netsplit_shim_protocol::exits::account_for_launcher(&self.program.folder)
                {
                    say(format_args!("cannot record the exit of the node: {error}"));
                }
                if let Some(asked_at) = self.kill_asked_at.take().filter(|_| self.kill_at.is_none())
                    && let Err(error) = control::account_for_late_kill(pid, &self.program.folder, asked_at)
                {
                    say(format_args!("cannot record the kill of the node: {error}"));
                }
                (self.state, self.is_ending, self.kill_at) = (state, false, None);
            }
        }
    }

    fn exit_code(&self) -> u8 {
        let code = match self.state {
            State::Exited(code) => code,
            State::Killed(signal) => BY_SIGNAL + signal,
            State::Starting | State::Running => {
                BY_SIGNAL + self.terminated_by.map_or(0, |signal| signal as i32)
            }
        };
        u8::try_from(code).unwrap_or(u8::MAX)
    }

    fn status(&self, now: Instant) -> Status {
        let left = self.suspension.as_ref().map(|suspension| suspension.lease.remaining(now));
        let has_survivors = self.child.is_none() && self.pid.is_some() && !sidecars::are_empty();
        let is_losing_power = self.power_off.as_ref().is_some_and(|power_off| power_off.ends_node);
        Status {
            state: if has_survivors || is_losing_power { State::Running } else { self.state },
            pid: self.pid.map(|pid| pid.as_raw().cast_unsigned()),
            paused: self
                .child
                .is_some_and(|launcher| is_stopped(control::node_pid(launcher, &self.program.folder)))
                && sidecars::are_paused(),
            suspension: self.fault(),
            left: left.unwrap_or_default(),
            restarts: self.restarts,
            upgrade: self.upgrade,
        }
    }
}
