//! One step of a run: the order in which its observations are added to the record, and then judged.

use super::{
    Fate, Observed, Phase, Problem, Reason, State, TimelineKind, Verdict,
    block_time::Fresh,
    ending::EarlyProblems,
    faults::FaultState,
    finality::highest_head,
    history::Condition,
    limits::{PROOF_MS, STEP_GAP_MS},
    log::{Log, seconds},
    nodes::{NodeState, Suspension, Trackers},
    others::Others,
    span::Span,
};

impl State {
    pub(super) fn advance(&mut self, log: &mut Log, observed: &Observed) -> Option<Verdict> {
        for text in std::mem::take(&mut self.notes) {
            log.note(TimelineKind::Note, text);
        }
        self.see_host(log, observed);
        let watched_ms = log.now_ms.saturating_sub(self.last_step_ms).min(STEP_GAP_MS);
        let mut invalid = Vec::new();
        // Take the suspensions as of the previous step, because the step that shows a node running again also
        // shows the restart that its fault caused.
        let mut suspensions: Vec<Suspension> =
            (0..self.nodes.list.len()).map(|node| self.suspension_of(node, observed)).collect();
        invalid.extend(self.see_points(log, watched_ms, observed));
        let had_faults = !self.faults.iter().all(FaultState::is_over);
        for n in 0..self.faults.len() {
            let up = self.seen_up(observed, n);
            let is_paused = self.awaits_paused_node(n);
            if is_paused {
                self.note_returns(n, observed, &up);
            }
            let watched_ms = if is_paused || self.awaits_its_node(n) { 0 } else { watched_ms };
            let fault = &mut self.faults[n];
            let healing = fault.heal_requested_at_ms.is_some();
            invalid.extend(
                fault.see(log, watched_ms, observed, &up).map(|problem| problem.of_fault(&fault.plan.id)),
            );
            if !healing && fault.heal_requested_at_ms.is_some() {
                self.note_heal_request(n);
            }
        }
        for text in &observed.notes {
            log.note(TimelineKind::Note, text);
        }
        for text in &observed.reconnections {
            log.note(TimelineKind::Reconnect, text);
        }
        self.note_suspensions(log.now_ms, &observed.other_faults);
        for (node, suspension) in suspensions.iter_mut().enumerate() {
            suspension.stays_ended = self.history.is(node, Condition::Down);
        }
        // A manual fault continues whatever other links do.
        if !self.is_manual {
            self.others.see(log, self.started_ms, &observed.other_faults);
            self.others.see_restarts(log, &self.nodes, &observed.nodes);
            self.name_other_fault(log.now_ms, &mut invalid);
            invalid.extend(self.see_emulation(observed));
            invalid.extend(self.see_links(log, watched_ms, observed));
        }
        self.note_unseen(log.now_ms, observed, &suspensions);
        self.see_lost_blocks(log, observed);
        let fresh = self.see_nodes(log, observed, &suspensions);
        if self.phase.is_after_baseline() {
            self.agreement.see_earlier(self.nodes.list.iter().enumerate().filter_map(|(index, node)| {
                let block = observed.node(index, &node.name)?.common_block.as_ref()?;
                Some((index, block.height, block.id.as_str()))
            }));
        }
        self.note_answers(log.now_ms);
        self.see_listeners(log, watched_ms, &observed.listeners);
        self.closing.see(watched_ms, observed.audit.as_deref(), &self.nodes, &mut self.agreement);
        if !self.is_manual && self.phase != Phase::Pending {
            self.falls.see(self.started_ms, self.finality.depth, &self.nodes, observed);
        }
        self.acceptance.see(observed.accepted.as_ref());
        if !self.is_manual {
            self.wrong_success = self.wrong_success.take().or_else(|| observed.accepted.as_ref()?.failure());
            self.see_joins(log, observed);
        }
        let height_before = self.nodes.height;
        self.see_misbehaviour(log, observed);
        self.note_head(log.now_ms, observed);
        self.note_finality(log, &fresh);
        self.see_recoveries(log.now_ms, observed, &fresh);
        self.measure_pace(log.now_ms, observed);
        self.note_outage(observed);
        invalid.extend(self.see_halts(log, observed));
        self.note_obstacles(log.now_ms);
        self.see_stops(log.now_ms, observed, &fresh);
        self.note_election(log, &observed.validators);
        self.see_voting_powers(log, observed);
        if self.phase.is_after_baseline() {
            let top = if self.finality.depth > 0 { observed.branches.top } else { highest_head(observed) };
            let may_be_unseen = |at_ms| self.nodes.may_hide_head_of(log.now_ms, at_ms);
            self.closing.see_heights(log.now_ms, had_faults, self.nodes.height, top, may_be_unseen);
            self.see_load(log.now_ms, observed);
            self.with_judges(log.now_ms, false, |judge, record| judge.see(record, observed, &fresh));
            self.see_watches(log, observed, watched_ms);
        } else {
            if self.phase == Phase::Baseline {
                self.with_judges(log.now_ms, false, |judge, record| judge.see_baseline(record, observed));
            }
            self.judge_first_start(log, observed, &fresh);
        }
        invalid.extend(self.without_effect());
        let interrupted = observed.abort.as_ref().map(|why| Problem::new(Reason::Interrupted, why.as_str()));
        let abort = interrupted.or_else(|| self.exceeded_abort(log.now_ms));
        self.end_early(log, EarlyProblems { spoiled: observed.spoiled.clone(), invalid, abort });
        if self.ending.is_none() && !(self.phase == Phase::Pending && observed.is_preparing) {
            let phase_before = self.phase;
            self.move_on(log, height_before, observed);
            if !phase_before.is_after_baseline() && self.phase.is_after_baseline() {
                self.see_load(log.now_ms, observed);
            }
            if phase_before == Phase::Pending && self.phase != Phase::Pending && !self.is_manual {
                for earlier in Others::earlier(self.started_ms, &observed.other_faults) {
                    log.note(TimelineKind::Note, earlier);
                }
            }
            self.note_affected();
        }
        if self.ending.is_some() {
            self.faults.iter_mut().for_each(|fault| fault.heal(log.now_ms));
        }
        for fault in &mut self.faults {
            fault.act(log);
        }
        self.finish(log, watched_ms, observed)
    }

    /// Records what the nodes have reported, and returns their new blocks.
    fn see_nodes(&mut self, log: &mut Log, observed: &Observed, suspensions: &[Suspension]) -> Vec<Fresh> {
        let trackers = Trackers {
            agreement: &mut self.agreement,
            validity: self.validity.as_mut(),
            history: &mut self.history,
        };
        self.nodes.see(log, observed, suspensions, trackers)
    }

    fn see_stops(&mut self, now_ms: u64, observed: &Observed, fresh: &[Fresh]) {
        let mut stops = std::mem::take(&mut self.stops);
        stops.see(&self.record(now_ms, false), observed, fresh);
        self.stops = stops;
    }

    /// Adds a recent fault from outside the run, such as a manual restart, to the text of each problem. It
    /// may be the reason why one of the run's own faults did not work.
    fn name_other_fault(&self, now_ms: u64, problems: &mut [Problem]) {
        if problems.is_empty() {
            return;
        }
        let lately = Span::new(now_ms.saturating_sub(PROOF_MS), now_ms);
        let Some(other) = self.record(now_ms, false).other_fault(lately) else { return };
        for problem in problems {
            problem.text = format!("{}; {}", problem.text, other.text);
        }
    }

    /// Records the load. Call it at each step, starting with the one that ends the baseline.
    fn see_load(&mut self, now_ms: u64, observed: &Observed) {
        let is_auditing = self.closing.began_ms.is_some();
        if let Some(load) = observed.load.as_ref().filter(|_| !is_auditing) {
            let affected: Vec<bool> =
                (0..self.nodes.list.len()).map(|node| self.history.is(node, Condition::Affected)).collect();
            self.load.see_send_errors(now_ms, load, &self.nodes, &affected);
        }
        let silent_ms = now_ms.saturating_sub(self.nodes.advanced_at_ms().unwrap_or(now_ms));
        self.load.see_silence(silent_ms, observed.load.as_ref(), is_auditing);
        self.load.see_heights(self.heights(observed), &observed.committed_by_height, is_auditing);
        self.load.see_stranded(&observed.stranded);
        self.load.see(now_ms, observed.load.as_ref(), self.closing.began_ms);
    }

    /// Returns whether this is a proven manual fault that affects a node which does
    /// not answer now. The fault also applies in a new pod, which may need longer to start than a proof is
    /// allowed to take.
    fn awaits_its_node(&self, fault: usize) -> bool {
        let fault = &self.faults[fault];
        let kind = fault.plan.effect.kind();
        let is_away = |node: &usize| !self.nodes.list[*node].is_watched();
        // The pod of a node that a fault keeps down still exists, and proves its links.
        let has_no_pod = |node: &usize| is_away(node) && !self.nodes.list[*node].is_down_as_asked();
        let mut ends = kind.link_sets().iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to));
        self.is_manual
            && fault.is_active()
            && fault.was_proven()
            && fault.plan.effect.process().is_none()
            && (kind.nodes().iter().any(is_away) || ends.any(has_no_pod))
    }

    /// Records the pressure on the host, and the reason if this step is late.
    fn see_host(&mut self, log: &mut Log, observed: &Observed) {
        let mut from_ms = self.last_step_ms;
        if std::mem::take(&mut self.is_resumed) {
            let span = Span::new(from_ms, log.now_ms);
            self.gaps.add(span);
            self.nodes.unwatched_since(from_ms, log.now_ms);
            log.note_at(from_ms, TimelineKind::Note, self.record(log.now_ms, false).not_driven(span).text);
            from_ms = log.now_ms;
        } else if log.now_ms.saturating_sub(from_ms) > STEP_GAP_MS {
            // The same process reads the blocks, so the blocks from this gap arrive only now.
            self.nodes.unwatched_since(from_ms, log.now_ms);
        }
        if let Some(text) = self.pressure.record(from_ms, log.now_ms, &observed.host) {
            log.note(TimelineKind::HostOverloaded, format!("host overloaded: {text}"));
        }
    }

    /// Returns for each node whether it runs, or `None` if another fault suspends it or it has exited right
    /// after its start. The list is empty if the fault waits for no node.
    fn seen_up(&self, observed: &Observed, fault: usize) -> Vec<Option<bool>> {
        if !self.faults[fault].waits_for_nodes() {
            return Vec::new();
        }
        let runs = |name: &str| {
            let fate = Fate::of(&self.faults[fault], name, observed);
            let mut running = observed.nodes.iter().filter(|seen| seen.name == name && seen.up);
            // The node's status may be older than the fault's, and still show the process that has exited.
            fate == Some(Fate::Survived)
                || running.any(|seen| fate != Some(Fate::Exited { restarts: seen.restarts }))
        };
        let others = || self.faults.iter().enumerate().filter(|(other, _)| *other != fault);
        let nodes = self.nodes.list.iter().enumerate();
        let is_awaited = |n: usize, node: &NodeState| {
            !node.has_failed_to_return() && !others().any(|(_, other)| other.suspends_now(n))
        };
        nodes.map(|(n, node)| is_awaited(n, node).then(|| runs(&node.name))).collect()
    }

    fn suspension_of(&self, node: usize, observed: &Observed) -> Suspension {
        let is = |condition| self.history.is(node, condition);
        let has_other_fault = observed.other_faults.iter().any(|other| other.healed_at_ms.is_none());
        let failing_disk = self.failing_disk(node, observed);
        let is_shut_down = self.faults.iter().any(|it| it.plan.effect.is_shutdown() && it.suspends(node));
        Suspension {
            // The exit of one process under a failing disk also stops the others, whose disk fails too.
            may_hang: (failing_disk.is_some() && !is_shut_down)
                || self.faults.iter().any(|fault| fault.holds_call_of(node)),
            failing_disk,
            is_signalled: is(Condition::Signalled) && !has_other_fault,
            is_suspended: is(Condition::Suspended),
            is_ended: is(Condition::Down),
            stays_ended: false,
            is_frozen: is(Condition::Stopped) && !is(Condition::Down),
            is_partial: is(Condition::Suspended) && !is(Condition::Stopped),
            is_partly_ended: is(Condition::PartlyDown),
        }
    }

    /// Returns a problem if the link emulation has lost packets, or let them pass unshaped, since the run
    /// began.
    fn see_emulation(&mut self, observed: &Observed) -> Option<Problem> {
        let errors = observed.emulation_faults.as_ref()?;
        let earlier = self.earlier_emulation_faults.get_or_insert_with(|| errors.clone());
        let new = errors.iter().find(|error| !earlier.contains(error))?;
        let text = format!("the link emulation failed: {new}");
        Some(Problem::new(Reason::LinkEmulationFailed, text))
    }

    /// Returns a problem if a link has differed from the testnet's `links` for more than [`PROOF_MS`], unless
    /// a busy host made it late.
    fn see_links(&mut self, log: &mut Log, watched_ms: u64, observed: &Observed) -> Option<Problem> {
        self.late_links.see(watched_ms, observed);
        let step = Span::new(log.now_ms - watched_ms, log.now_ms);
        if let Some(problem) = observed.link_problem.as_ref().filter(|_| self.late_links.is_overload())
            && let Some(text) = self.pressure.record_late_link(step, problem)
        {
            log.note(TimelineKind::HostOverloaded, format!("host overloaded: {text}"));
        }
        let Some(problem) = observed.link_problem.as_ref().filter(|_| !self.late_links.is_explained()) else {
            self.links_off_ms = 0;
            return None;
        };
        self.links_off_ms = self.links_off_ms.saturating_add(watched_ms);
        (self.links_off_ms > PROOF_MS).then(|| {
            let lasted = seconds(PROOF_MS);
            let text = format!("a link differed from the testnet's `links` for {lasted}: {problem}");
            Problem::new(Reason::LinkNotAsConfigured, text)
        })
    }
}
