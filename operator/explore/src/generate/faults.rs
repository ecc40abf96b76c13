//! Chooses the times of the faults in a mixed run, so that each fault can be proven.

use std::{collections::BTreeSet, time::Duration};

use netsplit_spec::Fault;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::{
    actions::{Actions, LEADER},
    limits::time_to_measure,
    timing::{TIME_TO_NOTICE, time},
};
use crate::{
    Family, Kind,
    case::{kill_after_disk_failure, last_heal, lists_of},
};

/// The time after a heal in which no other fault may affect the same nodes or links. A heal is only proven by
/// a running node or an open link.
const HEAL_PROOF: Duration = Duration::from_millis(700);
/// The same after a power loss, which is healed later than planned by the time that undoing its writes took.
const POWER_HEAL_PROOF: Duration = Duration::from_secs(2);
/// The time that a fault needs to take effect.
const LEAD: Duration = Duration::from_millis(200);
/// A fault is left out if it still does not fit after this many random draws.
const DRAWS: usize = 8;

/// The faults of one run.
pub(super) struct Schedule<'a> {
    actions: Actions<'a>,
    /// The kinds that have not been tested. No other kind may [cure](Self::may_cure) what they do.
    new_kinds: &'a [Kind],
    placed: Vec<Placed>,
}

struct Placed {
    kind: Kind,
    fault: Fault,
    /// The nodes that the fault targets: all nodes of a node fault, or the smaller side of a link fault.
    targets: Vec<String>,
    /// The time from the fault's start during which no other fault may change its links, or stop the chain if it
    /// needs a working one.
    proof: Duration,
    /// The time from its heal during which no other fault may affect its nodes.
    heal_proof: Duration,
    /// The time that its nodes need after an earlier fault, before this one can be proven.
    warm_up: Duration,
}

impl<'a> Schedule<'a> {
    pub fn new(actions: Actions<'a>, new_kinds: &'a [Kind]) -> Self {
        Self { actions, new_kinds, placed: Vec::new() }
    }

    pub fn faults(&self) -> Vec<Fault> {
        let with_kill = |one: &Placed| [one.fault.clone()].into_iter().chain(self.kill_of(one));
        self.placed.iter().flat_map(with_kill).collect()
    }

    /// Returns the time from the heal of a full or failing disk to the kill of its node. An immediate kill would
    /// hide a node that goes on with damaged data, and then crashes or forks.
    fn kill_delay(&self) -> Duration {
        let timing = self.actions.timing;
        timing.settle.min(super::LONG_SETTLE).max(TIME_TO_NOTICE + timing.shortest)
    }

    /// Returns the total time from the disk failures to their kills, in which a correct node may be halted.
    pub fn halted_time(&self) -> Duration {
        self.placed.iter().filter_map(|one| Some(self.kill_of(one)?.at.saturating_sub(one.fault.at))).sum()
    }

    fn kill_of(&self, one: &Placed) -> Option<Fault> {
        let kill = kill_after_disk_failure(&one.fault).filter(|_| self.actions.limits.is_declared)?;
        Some(Fault::timed(last_heal(&one.fault) + self.kill_delay(), Fault::SHORTEST, kill))
    }

    pub fn kinds(&self) -> BTreeSet<Kind> {
        self.placed.iter().map(|one| one.kind).collect()
    }

    /// Adds a fault during the last one or just after it. The first fault always fits.
    pub fn add(&mut self, kind: Kind, random: &mut ChaCha8Rng) {
        let mut drawn = std::iter::repeat_with(|| self.draw(kind, random)).take(DRAWS);
        let fitting = drawn.find(|new| self.fits(new));
        self.placed.extend(fitting);
    }

    fn draw(&self, kind: Kind, random: &mut ChaCha8Rng) -> Placed {
        let Actions { limits, timing } = self.actions;
        let last = self.placed.last();
        let needs_working_chain = kind.needs_working_chain();
        let needs_started_node =
            needs_working_chain || kind.is_of_one_process() || (limits.is_declared && kind == Kind::Clock);
        let warm_up = if needs_started_node { timing.comeback } else { Duration::ZERO };
        let mut lasts = time(timing.shortest..=timing.longest, random);
        let at = last.map_or(timing.baseline, |last| {
            let healed = last_heal(&last.fault);
            let recovered = (last.heal_proof + HEAL_PROOF).max(timing.comeback);
            match random.random_range(0..3) {
                0 => time(last.fault.at..=healed, random),
                1 => healed + warm_up + time(last.heal_proof..=recovered, random),
                // In the other two cases, a node comes back while its links are broken. That would rarely
                // happen by chance.
                _ if last.is_of_nodes() => {
                    lasts = lasts.max(timing.start + LEAD).min(timing.longest);
                    healed.saturating_sub(LEAD)
                }
                _ => {
                    lasts = timing.shortest;
                    last.fault.at + LEAD
                }
            }
        });
        // Two in three faults target a node that the previous fault still affects, or that is recovering from
        // it.
        let aim = last.filter(|_| random.random_ratio(2, 3)).and_then(|last| last.targets.first());
        let mut what = self.actions.draw(kind, aim, random);
        let targets = lists_of(&mut what).swap_remove(0).clone();
        let mut fault = Fault::timed(at, lasts, what);
        let proof =
            if needs_working_chain { timing.shortest } else { time_to_measure(kind, limits.nodes.len()) };
        match kind {
            Kind::Flap => {
                fault.lasts = timing.shortest;
                fault.every = Some(timing.shortest + Duration::from_secs(1));
                fault.repeat = Some(random.random_range(2..=4));
            }
            Kind::Loss | Kind::Latency => fault.lasts = lasts.max(proof),
            Kind::KillProcess | Kind::RestartProcess => {
                fault.lasts = lasts.max(timing.shortest_for_a_process);
            }
            _ => {}
        }
        let heal_proof = match kind {
            Kind::PowerOff | Kind::TornWrites => POWER_HEAL_PROOF,
            Kind::FullDisk | Kind::DiskErrors if limits.is_declared => {
                self.kill_delay() + Fault::SHORTEST + HEAL_PROOF
            }
            // The new process has to answer.
            Kind::Upgrade | Kind::KillProcess | Kind::RestartProcess => HEAL_PROOF + timing.comeback,
            _ => HEAL_PROOF,
        };
        Placed { kind, fault, targets, proof, heal_proof, warm_up }
    }

    fn fits(&self, new: &Placed) -> bool {
        let Actions { limits, timing } = self.actions;
        let is_in_window =
            timing.window.is_none_or(|window| last_heal(&new.fault) <= timing.baseline + window);
        let crashed: BTreeSet<&String> =
            self.placed.iter().chain([new]).flat_map(Placed::ended_nodes).collect();
        let disturbs = |one: &Placed, other: &Placed| {
            one.hides(other) || (self.new_kinds.contains(&other.kind) && self.may_cure(one, other))
        };
        self.placed.is_empty()
            || (is_in_window
                && crashed.len() <= limits.most_crashed
                && !self.placed.iter().any(|old| disturbs(old, new) || disturbs(new, old)))
    }

    /// Returns whether `one` restarts a node that `other`, a fault of another kind, may have left hanging.
    fn may_cure(&self, one: &Placed, other: &Placed) -> bool {
        let restart_at = last_heal(self.kill_of(one).as_ref().unwrap_or(&one.fault));
        !one.ended_nodes().is_empty()
            && one.kind != other.kind
            && restart_at > other.fault.at
            && (one.may_target_node_of(other) || other.may_target_node_of(one))
    }
}

impl Placed {
    fn is_of_nodes(&self) -> bool {
        !matches!(Family::of(&self.fault.kind), Family::Cut | Family::Link)
    }

    fn may_target_node_of(&self, other: &Self) -> bool {
        self.targets.iter().any(|node| node == LEADER || other.targets.contains(node))
    }

    fn ended_nodes(&self) -> &[String] {
        if matches!(Family::of(&self.fault.kind), Family::Down | Family::LostWrites) {
            &self.targets
        } else {
            &[]
        }
    }

    /// Returns whether this fault can prevent `other`, or its heal, from being proven.
    fn hides(&self, other: &Self) -> bool {
        let is_near = self.fault.at < last_heal(&other.fault) + other.heal_proof
            && other.fault.at < last_heal(&self.fault) + self.heal_proof + other.warm_up;
        let shares_nodes = self.is_of_nodes() && other.is_of_nodes() && self.may_target_node_of(other);
        let is_measured = !other.proof.is_zero() && self.fault.at < other.fault.at + other.proof;
        // A second upgrade might change nothing.
        (self.kind == Kind::Upgrade && other.kind == Kind::Upgrade)
            || (is_near
                && (shares_nodes
                    || (is_measured && (other.kind.needs_working_chain() || !self.is_of_nodes()))))
    }
}
