//! Applies the faults of single processes while the node runs, and starts the processes that may run.

use std::{
    os::unix::process::ExitStatusExt as _,
    process::ExitStatus,
    time::{Duration, Instant},
};

use netsplit_container::kernel::{self, ProcessTable};
use netsplit_shim_protocol::{
    ProcessFault,
    exits::{Cause, Exit},
    launch_error::LaunchError,
    output::Tail,
    processes::{self, Process},
};
use nix::unistd::Pid;

use super::{Launcher, Phase};
use crate::member::Member;

impl Launcher<'_> {
    pub(super) fn suspend_and_start(&mut self, grace: Duration) -> Result<(), LaunchError> {
        self.apply_suspensions()?;
        let must_stop =
            |member: &Member| member.suspension == Some(ProcessFault::Ended) && member.pid.is_some();
        if let Some(index) = self.members.iter().rposition(must_stop) {
            return Ok(self.stop_alone(index, grace)?);
        }
        self.is_tailed |= self.members.iter().any(Member::is_tailed);
        let has_sidecars = self.has_sidecars();
        let upgrades = self.folder.filter(|_| has_sidecars);
        // Start nothing while a process is kept down, since those that depend on it would exit again.
        if self.members.iter().all(|member| !member.is_kept_down() || member.starts == 0) {
            for index in 0..self.members.len() {
                let started = self.members[index].start(has_sidecars, self.is_tailed, upgrades);
                if !started.inspect_err(|error| self.record_lost_program(index, error))? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Records an exit for a member that has run before and now lacks its program, as after an upgrade to a
    /// wrong image. The status of the node alone would not say which process has ended it.
    fn record_lost_program(&mut self, index: usize, error: &LaunchError) {
        let member = &self.members[index];
        if error.code == LaunchError::NOT_FOUND && member.starts > 0 {
            let status = ExitStatus::from_raw(i32::from(error.code) << 8);
            let exit = Exit::new(&member.name, status, Cause::ByItself, &Tail::default());
            self.add_to_journal(Exit { lines: vec![error.message.clone()], ..exit });
        }
    }

    pub(super) fn apply_suspensions(&mut self) -> Result<(), String> {
        let suspensions = self.folder.map(processes::read_suspensions).transpose();
        let suspensions =
            suspensions.map_err(|error| format!("cannot read which processes are suspended: {error}"))?;
        for member in &mut self.members {
            member.apply_suspensions(suspensions.as_deref().unwrap_or_default());
        }
        let is_any_kept_down = self.members.iter().any(Member::is_kept_down);
        self.members.iter_mut().for_each(|member| member.see_others(is_any_kept_down));
        Ok(())
    }

    /// Shuts one member down as a shutdown of the node would, with the same evidence of crashes.
    fn stop_alone(&mut self, index: usize, grace: Duration) -> Result<(), String> {
        self.earlier_kills = kernel::out_of_memory_kills();
        let member = &mut self.members[index];
        member.relay_output(&mut self.buffer)?;
        member.tail.begin_shutdown();
        member.is_ended = true;
        self.stopped_alone = Some(index);
        let stopped = self.stop_member(index, grace);
        self.stopped_alone = None;
        self.is_overdue = false;
        self.children.retain(|child| child.is_traced);
        // Members that depend on this one may have exited meanwhile.
        stopped.and_then(|()| self.record_postponed(0))?;
        if self.phase == Phase::Running {
            self.journal.note_survival();
        }
        Ok(())
    }

    /// Returns the processes of one member, parents first. The launcher's other orphans have no known owner.
    pub(super) fn own_processes(&self, index: usize, table: &ProcessTable) -> Vec<Pid> {
        let member = &self.members[index];
        let children = self.children.iter().filter(|child| child.member == index).map(|child| child.pid);
        let others: Vec<Pid> = match &member.container {
            Some(container) => container.processes(table).collect(),
            // The exit of an untraced child is only reported to its parent.
            None => children.filter(|pid| kernel::parent_of(*pid).is_some()).collect(),
        };
        table
            .families(member.pid.into_iter().chain(others.into_iter().filter(|pid| Some(*pid) != member.pid)))
    }

    /// Writes the states of the processes, and returns `false` if that failed and has to be retried. A full
    /// disk must not end the node. A fault that waits for these states is then reported as not proven.
    pub(super) fn report_states(&mut self) -> bool {
        if self.has_sidecars() {
            let now = Instant::now();
            self.members.iter_mut().for_each(|member| member.measure_memory(now));
        }
        let mut states: Vec<Process> = self.members.iter().map(Member::state).collect();
        // A start script may exit long before its children, and a heal cannot take a shutdown back.
        if let Some(index) = self.stopped_alone {
            states[index].runs = true;
            states[index].suspension = states[index].suspension.max(Some(ProcessFault::Ended));
        }
        let changed = self.folder.filter(|_| states != self.reported);
        if changed.is_some_and(|folder| processes::write_states(folder, &states).is_err()) {
            return false;
        }
        self.reported = states;
        true
    }
}
