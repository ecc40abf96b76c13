//! What faults and defects do to the processes of a node, and what the node's API shows as a result.

use super::{Chain, Node, are_apart};
use crate::world::{Cause, Defect, Ending, Exit, NODES, Process, Reaction, STEP_MS, Sidecar, Stop, What};

/// How long a node that [exits](Reaction::Exits) survives a failing disk.
const DISK_EXIT_MS: u64 = 1_000;
/// How many blocks a node without data fetches in one step.
const FETCHED_BLOCKS: u64 = 16;
/// How a process exits after an error of its own.
const ERROR: Ending = Ending::Code(7);

/// What becomes of a call to a node.
#[derive(Clone, Copy)]
pub enum Api {
    Refuses,
    Hangs,
    Answers(Heights),
}

#[derive(Clone, Copy)]
pub struct Heights {
    pub last_final: u64,
    pub head: u64,
}

impl Node {
    /// Returns whether the node receives and relays blocks.
    pub(super) fn takes_part(self) -> bool {
        self.answers()
            && self.to_replay + self.to_fetch == 0
            && self.failing_ms == 0
            && !self.has_stopped(Process::Node)
    }

    pub fn is_stopping(self) -> bool {
        self.stopping_ms > 0
    }

    pub(super) fn has_stopped(self, process: Process) -> bool {
        self.stopped.is_some_and(|(stopped, _)| stopped == process)
    }

    /// Returns the heights that the node reports, which are too low while it or its sidecar is catching up.
    pub fn shown(self) -> Heights {
        let behind = (self.to_replay + self.to_fetch).max(self.unknown_to_sidecar);
        Heights { last_final: self.height.saturating_sub(behind), head: self.head.saturating_sub(behind) }
    }
}

impl Chain {
    /// Returns the state of a node's API on a declared chain.
    pub fn api(&self, index: usize, now_ms: u64) -> Api {
        let node = self.nodes[index];
        let server =
            if self.world.sidecar() == Some(Sidecar::Api) { Process::Sidecar } else { Process::Node };
        let is_closed = node.is_stopping() && server == Process::Node;
        match node.stopped.filter(|(process, _)| *process == server) {
            _ if !node.is_up() || is_closed || self.is_stream_broken(index, now_ms) => Api::Refuses,
            Some((_, Stop::Kill | Stop::Restart)) => Api::Refuses,
            Some((_, Stop::Pause)) => Api::Hangs,
            None if node.is_paused || self.world.hang(index, now_ms).is_some() => Api::Hangs,
            None => Api::Answers(node.shown()),
        }
    }

    /// Returns whether the sidecar that serves a node's API does not learn of new blocks.
    pub(super) fn is_api_cut_off(&self, index: usize) -> bool {
        let node = self.nodes[index];
        self.world.sidecar() == Some(Sidecar::Api)
            && (node.is_stopping() || node.has_stopped(Process::Sidecar))
    }

    /// Replaces the set of active faults. Slow shutdowns and failing disks need one call in every step.
    pub fn set_faults(&mut self, faults: Vec<What>, now_ms: u64) {
        for index in 0..NODES {
            let own: Vec<&What> = faults.iter().filter(|what| what.suspends(index)).collect();
            self.stop_one_process(index, &own, now_ms);
            self.stop_node(index, &own, now_ms);
        }
        self.faults = faults;
    }

    fn stop_one_process(&mut self, index: usize, faults: &[&What], now_ms: u64) {
        let stopped = faults.iter().find_map(|what| match what {
            What::OneProcess(_, process, stop) => Some((*process, *stop)),
            _ => None,
        });
        let node = &mut self.nodes[index];
        if std::mem::replace(&mut node.stopped, stopped) == stopped {
            return;
        }
        match stopped {
            Some((process, Stop::Kill)) => self.history.exits[index].push(Exit::killed(process)),
            Some((process, Stop::Restart)) => self.history.exits[index].push(Exit::graceful(process)),
            Some((_, Stop::Pause)) => {}
            None => node.started_ms = now_ms,
        }
    }

    fn stop_node(&mut self, index: usize, faults: &[&What], now_ms: u64) {
        let node = &mut self.nodes[index];
        let reaction = faults.iter().find_map(|what| what.reaction());
        node.failing_ms = if reaction.is_some() { node.failing_ms + STEP_MS } else { 0 };
        node.is_paused = faults.iter().any(|what| what.pauses(index));
        let gets_sigkill = faults.iter().any(|what| what.is_kill());
        let gets_sigterm = faults.iter().any(|what| what.is_shutdown());
        let gives_up = reaction == Some(Reaction::Exits) && node.failing_ms > DISK_EXIT_MS;
        let is_stopping =
            gets_sigterm && !gets_sigkill && node.answers() && node.stopping_ms < self.world.shutdown_ms();
        node.stopping_ms = if is_stopping { node.stopping_ms + STEP_MS } else { 0 };
        let is_killed = gets_sigkill || gives_up || gets_sigterm && !is_stopping;
        if is_killed && node.is_up() {
            match () {
                () if gets_sigkill => self.kill(index),
                () if gives_up => self.exit_by_itself(index, Process::Node),
                () => self.shut_down(index),
            }
        }
        let node = &mut self.nodes[index];
        if is_killed && faults.iter().any(|what| matches!(what, What::Join(_))) {
            node.to_fetch = node.head;
        }
        if node.is_killed && !is_killed {
            node.restarts += 1;
            node.started_ms = now_ms;
            node.shutdown = None;
            node.to_replay = self.world.declared.as_ref().map_or(0, |declared| declared.replayed_blocks);
        }
        node.is_killed = is_killed;
    }

    fn kill(&mut self, index: usize) {
        let exits = &mut self.history.exits[index];
        exits.extend(self.world.declared.as_ref().map(|_| Exit::killed(Process::Node)));
        exits.extend(self.world.sidecar().map(|_| Exit::killed(Process::Sidecar)));
    }

    fn exit_by_itself(&mut self, index: usize, process: Process) {
        self.history.exits[index].push(Exit { process, ending: ERROR, cause: Cause::ByItself });
        self.nodes[index].shutdown = Some(ERROR);
    }

    fn shut_down(&mut self, index: usize) {
        let crash = match self.world.defect {
            Some(Defect::CrashInShutdown { node, exit }) if node == index => Some(exit),
            _ => None,
        };
        let crash_of = |process| crash.filter(|exit| exit.process == process);
        let own = crash_of(Process::Node)
            .unwrap_or(Exit { ending: self.world.shutdown, ..Exit::graceful(Process::Node) });
        let sidecar = self.world.sidecar().map(|_| Exit::graceful(Process::Sidecar));
        let exits = [crash_of(Process::Child), Some(own), crash_of(Process::Sidecar).or(sidecar)];
        self.history.exits[index].extend(exits.into_iter().flatten());
        self.history.has_crashed_in_shutdown |= crash.is_some();
        self.nodes[index].shutdown = Some(own.ending);
    }

    /// Lets a process exit if the defect says so. Only a process that has run for some steps can do that.
    pub(super) fn crash(&mut self, now_ms: u64) {
        let can_crash =
            |node: Node| !node.is_killed && !node.is_stopping() && now_ms >= node.started_ms + 3 * STEP_MS;
        match self.world.defect {
            Some(Defect::Crash { node, at_ms }) if at_ms == now_ms && can_crash(self.nodes[node]) => {
                self.nodes[node].is_crashed = true;
                self.history.crashed_ms = Some(now_ms);
            }
            Some(Defect::SidecarExits { node, at_ms }) => {
                let is_free = !self.faults.iter().any(|what| what.suspends(node));
                if at_ms == now_ms && is_free && can_crash(self.nodes[node]) {
                    self.exit_by_itself(node, Process::Sidecar);
                    self.history.crashed_ms = Some(now_ms);
                }
                // The node counts as running until its own process has shut down, too.
                self.nodes[node].is_crashed =
                    self.history.crashed_ms.is_some() && now_ms >= at_ms + self.world.shutdown_ms();
            }
            _ => {}
        }
    }

    /// Lets the nodes and their sidecars work through the blocks that they are missing.
    pub(super) fn catch_up(&mut self) {
        for index in 0..NODES {
            if !self.nodes[index].answers() {
                continue;
            }
            let is_source =
                |other: usize| self.nodes[other].takes_part() && !are_apart(&self.faults(), index, other);
            let can_fetch = self.nodes[index].to_fetch > 0 && (0..NODES).any(is_source);
            let is_api_cut_off = self.is_api_cut_off(index);
            let node = &mut self.nodes[index];
            node.to_replay = node.to_replay.saturating_sub(1);
            if can_fetch {
                node.to_fetch = node.to_fetch.saturating_sub(FETCHED_BLOCKS);
            }
            if !is_api_cut_off {
                node.unknown_to_sidecar = node.unknown_to_sidecar.saturating_sub(1);
            }
        }
    }
}
