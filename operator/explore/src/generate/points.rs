//! Makes the experiments that list crash points, and those that crash a node at one of them.

use std::{collections::BTreeSet, time::Duration};

use netsplit_spec::{
    CallKind, CrashPhase, CrashPoint, Expectation, Fault, FaultKind, LONGEST_WATCH, Milestone,
};
use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{Generator, Stream};
use crate::{Case, History, Kind, Pace, Point, Style, Variation, variation::GroupParameter};

/// The part of the highest sustained load that the testnets get. Some bugs need a write in flight, but a node that
/// has crashed must be able to catch up.
const LOAD_SHARE: u32 = 8;
/// A survey watches the running nodes for at least this long, and for at least this many blocks.
const SURVEY: (Duration, u32) = (Duration::from_secs(20), 30);
/// The limit for recovery in a survey, which may be the first run that measures a restart.
const SURVEY_RECOVERY: Duration = Duration::from_mins(5);
/// A recovery from a crash may take this many times as long as the usual restart.
const COMEBACKS: u32 = 5;
/// The highest `count` of a point. A later call may come only in some runs.
const MOST_COUNT: u64 = 8;
const JOIN: &str = "join";
const RESTART: &str = "restart";

/// What all runs on one testnet share.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    pub load: Option<u32>,
    pub variation: Variation,
}

impl Generator {
    /// Returns the load and the settings of a testnet for crash points. They change with `turn`.
    pub(crate) fn setting(&self, turn: u32, history: &History, borne_load: Option<u32>) -> Setting {
        let rate = borne_load.or(self.settings.storm_load).map_or(0, |rate| rate / LOAD_SHARE);
        let random = &mut self.random(Stream::PointSettings, turn);
        Setting {
            load: self.light_load().map(|light| rate.max(light)),
            variation: self.layout.draw(Style::Survey, turn, &history.settings, random),
        }
    }

    /// Adds to `spared` a parameter of the first of these nodes that the search has varied, and may leave at its default.
    /// Returns whether there was one.
    pub(crate) fn spare(
        &self,
        variation: &Variation,
        nodes: &[String],
        spared: &mut BTreeSet<GroupParameter>,
    ) -> bool {
        let more = nodes.iter().find_map(|node| self.layout.dispensable(variation, node, spared));
        more.map(|more| spared.extend(more)).is_some()
    }

    /// Returns an experiment that takes a node through all phases, so that their calls are listed.
    pub(crate) fn survey(&self, number: u32, setting: &Setting, pace: &Pace) -> Case {
        let limits = &self.limits;
        let within = self.timing(pace).give_up.max(SURVEY_RECOVERY);
        let voters = limits.honest.iter().rev().filter(|node| !limits.followers.contains(node));
        let restarted = voters.max_by_key(|node| setting.variation.count_on(node)).or(limits.honest.first());
        let nodes = restarted.into_iter().cloned().collect();
        let restart = if limits.can_restart {
            FaultKind::Restart { restart: nodes }
        } else {
            FaultKind::Kill { kill: nodes }
        };
        let mut faults = vec![named(RESTART, Fault::timed(self.survey_time(pace), Fault::SHORTEST, restart))];
        if let Some(joiner) = self.joiner() {
            let join = named(JOIN, Fault::timed(Duration::ZERO, Fault::SHORTEST, join(joiner)));
            faults.push(Fault { after: Some(RESTART.to_owned()), awaits: Some(Milestone::Progress), ..join });
        }
        self.listing(format!("survey-{number}"), faults, &[within], setting)
    }

    /// Returns an experiment that crashes a node at this point, on a testnet of this age.
    pub(crate) fn crash_at(
        &self,
        number: u32,
        (point, kind): (&Point, Kind),
        setting: &Setting,
        age: Duration,
        pace: &Pace,
    ) -> Case {
        let random = &mut self.random(Stream::Points, number);
        let mut timing = self.timing(pace);
        // A call that did not come may be one that a node makes only once, and a join gives it a new life.
        let may_renew =
            point.misses % 2 == 1 && matches!(point.phase, CrashPhase::Running | CrashPhase::Start);
        let renewed = self.joiner().filter(|joiner| may_renew && point.nodes.contains(*joiner));
        // The first run takes the node with the most features.
        let most = point.nodes.iter().map(|node| setting.variation.count_on(node)).max();
        let is_fit = |node: &&String| point.attempts > 0 || Some(setting.variation.count_on(node)) == most;
        let nodes: Vec<&String> = point.nodes.iter().filter(is_fit).collect();
        let node = Vec::from_iter(renewed.or(nodes.choose(random).copied()).cloned());

        if self.settings.recover.is_none() {
            let after_crash = pace.comeback().unwrap_or_default() * COMEBACKS;
            timing.extend_limits(after_crash.saturating_sub(timing.recover));
        }
        if renewed.is_some() || point.phase == CrashPhase::Join {
            timing.extend_limits(timing.give_up + age / 2);
        }
        // One file may hide many steps. Its first write has a point of its own, so a frequent sync may wait for a later call at once.
        let may_be_later = point.is_tried() || (point.call == CallKind::Sync && point.calls > MOST_COUNT);
        let count = if may_be_later { random.random_range(1..=point.calls.clamp(1, MOST_COUNT)) } else { 1 };
        let before = CrashPoint {
            call: point.call,
            path: Some(point.path.clone()),
            count: Some(count as u32).filter(|count| *count > 1),
            within: Some(if point.phase == CrashPhase::Running {
                self.survey_time(pace)
            } else {
                timing.give_up
            }),
            phase: point.phase,
        };
        let action = match kind {
            Kind::PowerOffPoints => FaultKind::PowerOff { power_off: node, torn: false },
            _ => FaultKind::Kill { kill: node },
        };
        let mut crash = named("crash", Fault::timed(Duration::ZERO, timing.downtime, action));
        crash.before = Some(before);
        let mut faults = Vec::new();
        if let Some(joiner) = renewed {
            faults.push(named(JOIN, Fault::timed(timing.baseline, Fault::SHORTEST, join(joiner))));
            crash.after = Some(JOIN.to_owned());
            crash.awaits = Some(Milestone::Progress);
        } else if point.phase != CrashPhase::FirstStart {
            crash.at = timing.baseline;
        }
        faults.push(crash);
        let mut case =
            self.listing(format!("point-{number}"), faults, &[timing.give_up, timing.recover], setting);
        case.experiment.baseline = Some(timing.baseline);
        case
    }

    /// Returns whether a fault may crash this node in this phase.
    pub(crate) fn may_crash(&self, node: &String, phase: CrashPhase) -> bool {
        let is_possible = match phase {
            CrashPhase::Running => true,
            CrashPhase::Shutdown | CrashPhase::Start => self.limits.can_restart,
            CrashPhase::Join => self.joiner() == Some(node),
            CrashPhase::FirstStart => !self.limits.has_genesis_time,
        };
        is_possible && self.limits.honest.contains(node)
    }

    fn listing(&self, name: String, faults: Vec<Fault>, limits: &[Duration], setting: &Setting) -> Case {
        let recoveries = limits.iter().map(|&within| Expectation::Recover { within, after: None });
        let mut experiment = self.experiment(name, faults, recoveries.collect());
        experiment.list_crash_points = true;
        self.with_standard_expectations(Case {
            experiment,
            load: setting.load,
            variation: setting.variation.clone(),
        })
    }

    fn survey_time(&self, pace: &Pace) -> Duration {
        let timing = self.timing(pace);
        (SURVEY.0.max(timing.block_time * SURVEY.1) + timing.finality * 2).min(LONGEST_WATCH)
    }

    fn joiner(&self) -> Option<&String> {
        self.limits.followers.first().filter(|_| self.limits.can_join)
    }
}

fn join(node: &str) -> FaultKind {
    FaultKind::Join { join: vec![node.to_owned()] }
}

fn named(name: &str, fault: Fault) -> Fault {
    Fault { name: Some(name.to_owned()), ..fault }
}
