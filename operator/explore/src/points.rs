//! Records the crash points that a search has seen and tried, and chooses the next one.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use netsplit_spec::{CallKind, CrashPhase, CrashPoint};
use serde::{Deserialize, Serialize};

use crate::{Case, Kind, Trial};

/// The maximum number of points. A node whose file names follow no known pattern has a new one for each file.
const MOST_POINTS: usize = 2_000;
/// A point that has never come is given up after this many runs that waited for it.
const MOST_MISSES: u32 = 3;

/// The calls of one kind that a node has made.
#[derive(Clone, Debug)]
pub struct SeenCalls {
    pub node: String,
    pub phase: CrashPhase,
    pub call: CallKind,
    pub path: String,
    pub calls: u64,
}

/// The calls that the earlier runs on a testnet have listed.
#[derive(Debug, Default)]
pub(crate) struct Totals(BTreeMap<(String, CrashPhase, CallKind, String), u64>);

impl Totals {
    /// Returns the calls of the latest run. A run lists all calls since the start of its testnet.
    pub fn news(&mut self, listed: &[SeenCalls]) -> Vec<SeenCalls> {
        let news = |seen: &SeenCalls| {
            let key = (seen.node.clone(), seen.phase, seen.call, seen.path.clone());
            let earlier = self.0.insert(key, seen.calls).unwrap_or(0);
            let calls = seen.calls.checked_sub(earlier).unwrap_or(seen.calls);
            (calls > 0).then(|| SeenCalls { calls, ..seen.clone() })
        };
        listed.iter().filter_map(news).collect()
    }
}

/// One crash point, and what became of its runs. The JSON keys are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    pub phase: CrashPhase,
    pub call: CallKind,
    pub path: String,
    /// The highest number of calls on one node in one run.
    pub calls: u64,
    /// The number of runs that have passed or failed after a crash at this point, by kind.
    pub crashes: BTreeMap<Kind, u32>,
    /// The kinds with which a run has failed. They are not tried again.
    pub failed: BTreeSet<Kind>,
    /// The number of runs in which the call did not come.
    pub misses: u32,
    /// The number of runs that were started for this point.
    pub attempts: u32,
    /// The nodes that have made the call with their current settings.
    pub nodes: BTreeSet<String>,
}

/// Returns the folder of a point's file, or `.` for the node's own.
pub(crate) fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or(".", |(folder, _)| folder)
}

impl Point {
    pub fn folder(&self) -> &str {
        folder_of(&self.path)
    }

    pub fn file(&self) -> &str {
        self.path.rsplit_once('/').map_or(&self.path, |(_, file)| file)
    }

    pub fn is_tried(&self) -> bool {
        !self.crashes.is_empty()
    }

    /// Returns whether runs have waited for the point, and it has come in none of them.
    pub fn is_never_reached(&self) -> bool {
        self.misses > 0 && !self.is_tried()
    }

    /// Returns the kind for the next run. The kinds alternate. A kill leaves the same files before and after a sync,
    /// so such a point begins with a power loss.
    pub(crate) fn next_kind(&self, kinds: &[Kind]) -> Option<Kind> {
        let first = if self.call == CallKind::Sync { Kind::PowerOffPoints } else { Kind::KillPoints };
        let left = kinds.iter().copied().filter(|kind| !self.failed.contains(kind));
        left.min_by_key(|kind| (self.crashes.get(kind), *kind != first))
    }

    /// Returns the file's new name, if the call is a rename of a running node. Those of a start are mostly routine.
    fn rename(&self) -> Option<&str> {
        (self.call == CallKind::Rename && self.phase == CrashPhase::Running).then(|| self.file())
    }

    fn is_open(&self, kinds: &[Kind]) -> bool {
        let is_given_up = self.misses >= MOST_MISSES + self.crashes.values().sum::<u32>();
        !self.nodes.is_empty() && !is_given_up && self.next_kind(kinds).is_some()
    }
}

/// The points of a phase or a folder, and how many of them have had their run in this pass.
#[derive(Clone, Copy, Default)]
struct Share {
    points: u32,
    turns: u32,
}

impl Share {
    /// Returns how strong the claim to the next turn is, by the Sainte-Laguë method.
    fn claim(self) -> u32 {
        self.points * 1_000 / (2 * self.turns + 1)
    }
}

/// The points, in the order in which they were first seen.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Points(Vec<Point>);

impl Points {
    pub fn all(&self) -> &[Point] {
        &self.0
    }

    /// Returns whether a point that can be tried has had no run.
    pub(crate) fn has_new(&self) -> bool {
        self.new_phases().next().is_some()
    }

    /// Returns the phase of each such point.
    pub(crate) fn new_phases(&self) -> impl Iterator<Item = CrashPhase> {
        self.0.iter().filter(|point| point.attempts == 0 && !point.nodes.is_empty()).map(|point| point.phase)
    }

    /// Returns the point for the next run, among the phases that `is_wanted`.
    ///
    /// No point gets another run while one has had fewer, and the [minor](Self::minor) points end such a pass. The phases
    /// take turns. So do the folders of a phase, in proportion to their points. A folder begins with a rename that no
    /// other folder has had, because a rename completes a change of several steps. Its most frequent calls follow, which
    /// carry its data and are the most likely to come.
    pub(crate) fn next(&self, kinds: &[Kind], is_wanted: impl Fn(CrashPhase) -> bool) -> Option<&Point> {
        let open = || self.0.iter().enumerate().filter(|(_, it)| is_wanted(it.phase) && it.is_open(kinds));
        let pass = open().map(|(_, point)| point.attempts).min()?;
        let mut shares: BTreeMap<(CrashPhase, Option<&str>), Share> = BTreeMap::new();
        let mut renamed = BTreeSet::new();
        for point in &self.0 {
            let has_had_turn = point.attempts > pass;
            renamed.extend(point.rename().filter(|_| has_had_turn));
            for folder in [None, Some(point.folder())] {
                let share = shares.entry((point.phase, folder)).or_default();
                share.points += 1;
                share.turns += u32::from(has_had_turn);
            }
        }
        let is_minor = self.minor();
        let due = open().filter(|(_, point)| point.attempts == pass);
        let (_, point) = due.min_by_key(|(order, point)| {
            let share = |folder| shares[&(point.phase, folder)];
            let is_new_rename = point.rename().is_some_and(|rename| !renamed.contains(rename));
            let in_phase = Reverse((share(Some(point.folder())).claim(), is_new_rename, point.calls, *order));
            (is_minor(point), share(None).turns, point.phase, in_phase)
        })?;
        Some(point)
    }

    /// Returns a test for the points that are least likely to show something new. These are the writes to a file that
    /// is never synced, such as a log or a lock, and the calls of a running node that go on into its shutdown.
    fn minor(&self) -> impl Fn(&Point) -> bool {
        let calls = |is_wanted: fn(&Point) -> bool| -> BTreeSet<(CallKind, &str)> {
            self.0.iter().filter(|it| is_wanted(it)).map(|it| (it.call, it.path.as_str())).collect()
        };
        let (syncs, running) =
            (calls(|it| it.call == CallKind::Sync), calls(|it| it.phase == CrashPhase::Running));
        move |point| {
            let path = point.path.as_str();
            matches!(point.call, CallKind::Create | CallKind::Write)
                && !syncs.contains(&(CallKind::Sync, path))
                || point.phase == CrashPhase::Shutdown && running.contains(&(point.call, path))
        }
    }

    /// Forgets which nodes make the calls, because their settings have changed.
    pub(crate) fn forget_nodes(&mut self) {
        self.0.iter_mut().for_each(|point| point.nodes.clear());
    }

    /// Adds the calls that the nodes have made in a run of this case.
    pub(crate) fn learn<'a>(&mut self, case: &Case, seen: impl Iterator<Item = &'a SeenCalls>) {
        // A start that follows a crash in one of these phases is listed as a part of that phase.
        let crashed = crash_point(case).map(|point| point.phase);
        let blurred = crashed
            .filter(|phase| matches!(phase, CrashPhase::FirstStart | CrashPhase::Start | CrashPhase::Join));
        for SeenCalls { node, phase, call, path, calls } in seen {
            if Some(*phase) == blurred || path.is_empty() || path.len() > CrashPoint::MAX_PATH {
                continue;
            }
            if self.find(*phase, *call, path).is_none() && self.0.len() < MOST_POINTS {
                self.0.push(Point {
                    phase: *phase,
                    call: *call,
                    path: path.clone(),
                    calls: 0,
                    crashes: BTreeMap::new(),
                    failed: BTreeSet::new(),
                    misses: 0,
                    attempts: 0,
                    nodes: BTreeSet::new(),
                });
            }
            if let Some(point) = self.find(*phase, *call, path) {
                point.calls = point.calls.max(*calls);
                point.nodes.insert(node.clone());
            }
        }
    }

    pub(crate) fn record_attempt(&mut self, case: &Case) {
        if let Some(point) = self.of(case) {
            point.attempts += 1;
        }
    }

    pub(crate) fn record_miss(&mut self, case: &Case) {
        if let Some(point) = self.of(case) {
            point.misses += 1;
        }
    }

    /// Records the verdict of a run whose node has crashed at its point.
    pub(crate) fn record_crash(&mut self, case: &Case, trial: &Trial) {
        let kind = case.crash().and_then(Kind::of).filter(|_| trial.is_judged());
        if let Some((point, kind)) = self.of(case).zip(kind) {
            *point.crashes.entry(kind).or_default() += 1;
            point.failed.extend((*trial != Trial::Passed).then_some(kind));
        }
    }

    fn of(&mut self, case: &Case) -> Option<&mut Point> {
        let point = crash_point(case)?;
        self.find(point.phase, point.call, point.pattern())
    }

    fn find(&mut self, phase: CrashPhase, call: CallKind, path: &str) -> Option<&mut Point> {
        self.0.iter_mut().find(|point| point.phase == phase && point.call == call && point.path == path)
    }
}

fn crash_point(case: &Case) -> Option<&CrashPoint> {
    case.crash()?.before.as_ref()
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{
        CallKind::{Remove, Rename, Sync, Write},
        CrashPhase::{Running, Shutdown, Start},
    };

    use super::*;
    use crate::testing::{FOUR, documents};

    /// Returns the positions of these points, in the order of their first runs.
    fn order(seen: &[(CrashPhase, CallKind, &str, u64)]) -> Vec<usize> {
        let calls = |&(phase, call, path, calls): &(_, _, &str, _)| SeenCalls {
            node: "n-0".to_owned(),
            phase,
            call,
            path: path.to_owned(),
            calls,
        };
        let seen: Vec<SeenCalls> = seen.iter().map(calls).collect();
        let mut points = Points::default();
        points.learn(&Case::of(documents("", FOUR, "").1), seen.iter());
        let next = |_| {
            let next = points.next(&[Kind::KillPoints], |_| true).unwrap();
            let position = points.0.iter().position(|point| point == next).unwrap();
            points.0[position].attempts += 1;
            position
        };
        seen.iter().map(next).collect()
    }

    #[test]
    fn a_folder_begins_with_a_new_rename_or_else_with_its_most_frequent_call() {
        let folders = |phase| {
            order(&[
                (phase, Rename, "a/head", 1),
                (phase, Sync, "a/log", 90),
                (phase, Remove, "a/old", 2),
                (phase, Rename, "b/head", 1),
                (phase, Sync, "b/log", 90),
                (phase, Remove, "b/old", 2),
            ])
        };
        assert_eq!(folders(Running), [3, 1, 4, 2, 5, 0]);
        assert_eq!(folders(Start), [4, 1, 5, 2, 3, 0]);
    }

    #[test]
    fn folders_take_turns_in_proportion_to_their_points() {
        let seen = [("a/1", 5), ("a/2", 4), ("a/3", 3), ("a/4", 2), ("b/1", 9)];
        assert_eq!(order(&seen.map(|(path, calls)| (Start, Sync, path, calls))), [0, 1, 4, 2, 3]);
    }

    #[test]
    fn unsynced_files_and_the_last_calls_before_a_shutdown_come_last() {
        let seen = [
            (Running, Write, "LOG", 90),
            (Running, Write, "data", 2),
            (Shutdown, Write, "data", 9),
            (Shutdown, Remove, "lock", 1),
            (Start, Sync, "data", 1),
        ];
        assert_eq!(order(&seen), [1, 3, 4, 0, 2]);
    }
}
