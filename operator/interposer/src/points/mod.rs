//! Crash points: the orders that a listener gets, and what it reports about them.
//!
//! The orders are a JSON file next to the listener's socket. The listener reads it before each answer and before
//! each process starts, so an order that was written before a start applies to the first call after it.

pub mod pattern;
mod report;

use std::{
    io,
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};

pub use self::report::{DiskCall, PointReport, Reports, Stage, Tally};

/// The name of the file with the orders.
pub const FILE: &str = "crash-points";
/// How long a new node waits for its first orders, if its listener has [`Config::first_start`](crate::Config).
pub const FIRST_START_WAIT: Duration = Duration::from_secs(30);

/// What a system call does to the node's folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CallKind {
    Create,
    Write,
    Sync,
    Truncate,
    Rename,
    Remove,
    Mkdir,
}

/// The part of a node's life in which calls count. The listener sees a phase begin, and is told when it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Phase {
    /// All calls of a node that has not changed its folder yet.
    FirstStart,
    /// All calls from now on.
    Running,
    /// The calls from the next [`Request::Shutdown`](crate::protocol::Request::Shutdown) on.
    Shutdown,
    /// The calls of the processes that start from now on.
    Start,
    /// The same as `Start`.
    Join,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// A number that no other point of this node has ever had.
    pub id: u64,
    pub phase: Phase,
    pub call: CallKind,
    /// See [`pattern::matches`].
    pub pattern: String,
    /// The number of the matching call that is held, from 1.
    pub count: u64,
    /// The only process whose calls count and are held.
    pub process: Option<String>,
    /// Whether the counting is over. A call that is held already stays held.
    pub is_closed: bool,
}

/// An order to count all calls by phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    /// A new number ends the start of the present processes.
    pub round: u32,
    /// The phase in which new processes begin.
    pub next_start: Phase,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    pub points: Vec<Point>,
    pub survey: Option<Survey>,
}

impl Orders {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("orders are plain data")
    }

    pub fn decode(text: &str) -> io::Result<Self> {
        Ok(serde_json::from_str(text)?)
    }

    /// Returns the contents of [`FILE`] for these orders, with a lease that starts now.
    pub fn leased(&self, lease: Duration) -> io::Result<String> {
        Ok(serde_json::to_string(&(self, SystemTime::now() + lease))?)
    }

    /// Returns the orders in [`FILE`], and the end of their lease.
    pub fn read_leased(file: &str) -> io::Result<(Self, SystemTime)> {
        Ok(serde_json::from_str(file)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{frame, model::Random, protocol::Status};

    const CALLS: &[CallKind] = &[
        CallKind::Create,
        CallKind::Write,
        CallKind::Sync,
        CallKind::Truncate,
        CallKind::Rename,
        CallKind::Remove,
        CallKind::Mkdir,
    ];
    const PHASES: &[Phase] = &[Phase::FirstStart, Phase::Running, Phase::Shutdown, Phase::Start, Phase::Join];
    const STAGES: &[Stage] =
        &[Stage::Late, Stage::Lapsed, Stage::Counting, Stage::Held, Stage::Crashed, Stage::Closed];

    fn one_of<T: Copy>(random: &mut Random, all: &[T]) -> T {
        all[random.below(all.len() as u64) as usize]
    }

    fn text(random: &mut Random) -> String {
        (0..=random.below(8)).map(|_| one_of(random, &['a', ' ', '\n', '%', '*', '/', 'é'])).collect()
    }

    fn call(random: &mut Random) -> DiskCall {
        DiskCall {
            process: text(random),
            kind: one_of(random, CALLS),
            path: text(random),
            to: random.coin().then(|| text(random)),
        }
    }

    #[test]
    fn orders_and_reports_survive_encoding() {
        for seed in 0..200 {
            let random = &mut Random(seed);
            let point = |id| Point {
                id,
                phase: one_of(random, PHASES),
                call: one_of(random, CALLS),
                pattern: text(random),
                count: seed,
                process: random.coin().then(|| text(random)),
                is_closed: random.coin(),
            };
            let points = (0..seed % 3).map(point).collect();
            let survey = random.coin().then(|| Survey { round: 3, next_start: one_of(random, PHASES) });
            let orders = Orders { points, survey };
            let (read, until) =
                Orders::read_leased(&orders.leased(Duration::from_hours(1)).unwrap()).unwrap();
            assert!(read == orders && until > SystemTime::now());
            assert_eq!(Orders::decode(&orders.encode()).unwrap(), orders);

            let tally = |random: &mut Random| Tally { call: call(random), count: seed };
            let report = |id| PointReport {
                id,
                stage: one_of(random, STAGES),
                calls: seed,
                held: random.coin().then(|| call(random)),
                earlier: (0..random.below(3)).map(|_| tally(random)).collect(),
                similar: (0..random.below(3)).map(|_| tally(random)).collect(),
            };
            let points = (0..seed % 3).map(report).collect();
            let survey = (0..seed % 4).map(|_| (one_of(random, PHASES), tally(random))).collect();
            let status =
                Status { crash: Reports { points, survey, unlisted: seed % 2 }, ..Status::default() };
            assert_eq!(frame::from_bytes::<Status>(&frame::to_bytes(&status)).unwrap(), status);
        }
    }
}
