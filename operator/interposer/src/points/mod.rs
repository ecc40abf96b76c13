//! Crash points: the orders that a listener gets, and what it reports about them.
//!
//! The orders are a file next to the listener's socket. The listener reads it before each answer and before each
//! process starts, so an order that was written before a start applies to the first call after it.
//!
//! ```text
//! until UNIX_MS
//! point ID PHASE CALL COUNT IS_CLOSED PROCESS PATTERN     PROCESS is empty for all processes
//! survey ROUND PHASE
//! ```

pub mod pattern;
mod report;

use std::{
    fmt, io,
    str::FromStr,
    time::{Duration, SystemTime},
};

pub use self::report::{DiskCall, PointReport, Reports, Stage, Tally};
use crate::{
    invalid,
    protocol::{escape, parse, unescape_text},
};

/// The name of the file with the orders.
pub const FILE: &str = "crash-points";
/// How long a new node waits for its first orders, if its listener has [`Config::first_start`](crate::Config).
pub const FIRST_START_WAIT: Duration = Duration::from_secs(30);

/// Defines an enum whose variants are written as these words.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($(#[$own:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$own])* $variant,)+ }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant),+];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $(Self::$variant => $word,)+ })
            }
        }

        impl std::str::FromStr for $name {
            type Err = &'static str;

            fn from_str(word: &str) -> Result<Self, Self::Err> {
                match word {
                    $($word => Ok(Self::$variant),)+
                    _ => Err(concat!("expected one of", $(" ", $word),+)),
                }
            }
        }
    };
}
use words;

words! {
    /// What a system call does to the node's folder.
    CallKind {
        Create = "create",
        Write = "write",
        Sync = "sync",
        Truncate = "truncate",
        Rename = "rename",
        Remove = "remove",
        Mkdir = "mkdir",
    }
}

words! {
    /// The part of a node's life in which calls count. The listener sees a phase begin, and is told when it ends.
    Phase {
        /// All calls of a node that has not changed its folder yet.
        FirstStart = "first-start",
        /// All calls from now on.
        Running = "running",
        /// The calls from the next [`Request::Shutdown`](crate::protocol::Request::Shutdown) on.
        Shutdown = "shutdown",
        /// The calls of the processes that start from now on.
        Start = "start",
        /// The same as `Start`.
        Join = "join",
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survey {
    /// A new number ends the start of the present processes.
    pub round: u32,
    /// The phase in which new processes begin.
    pub next_start: Phase,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    pub points: Vec<Point>,
    pub survey: Option<Survey>,
}

impl Orders {
    /// Returns the contents of [`FILE`] for the text of some orders, with a lease that starts now.
    pub fn leased(text: &str, lease: Duration) -> String {
        let until = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() + lease;
        format!("until {}\n{text}", until.as_millis())
    }

    /// Returns the orders in [`FILE`], and the end of their lease.
    pub fn read(file: &str) -> io::Result<(Self, SystemTime)> {
        let parts = file.strip_prefix("until ").and_then(|rest| rest.split_once('\n'));
        let (until, text) = parts.ok_or_else(|| invalid("the crash points have no lease"))?;
        Ok((text.parse()?, SystemTime::UNIX_EPOCH + Duration::from_millis(parse(until)?)))
    }
}

impl fmt::Display for Orders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Point { id, phase, call, pattern, count, process, is_closed } in &self.points {
            let process = process.as_deref().unwrap_or_default();
            let (process, pattern) = (escape(&process), escape(pattern));
            writeln!(f, "point {id} {phase} {call} {count} {is_closed} {process} {pattern}")?;
        }
        self.survey
            .iter()
            .try_for_each(|Survey { round, next_start }| writeln!(f, "survey {round} {next_start}"))
    }
}

impl FromStr for Orders {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let mut orders = Self::default();
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["point", id, phase, call, count, is_closed, process, pattern] => orders.points.push(Point {
                    id: parse(id)?,
                    phase: parse(phase)?,
                    call: parse(call)?,
                    pattern: unescape_text(pattern)?,
                    count: parse(count)?,
                    process: Some(unescape_text(process)?).filter(|name| !name.is_empty()),
                    is_closed: parse(is_closed)?,
                }),
                ["survey", round, next_start] => {
                    orders.survey = Some(Survey { round: parse(round)?, next_start: parse(next_start)? });
                }
                _ => return Err(invalid(format!("the crash points have the unknown line {line:?}"))),
            }
        }
        Ok(orders)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{model::Random, protocol::Status};

    fn one_of<T: Copy>(random: &mut Random, all: &[T]) -> T {
        all[random.below(all.len() as u64) as usize]
    }

    fn text(random: &mut Random) -> String {
        (0..=random.below(8)).map(|_| one_of(random, &['a', ' ', '\n', '%', '*', '/', 'é'])).collect()
    }

    fn call(random: &mut Random) -> DiskCall {
        DiskCall {
            process: text(random),
            kind: one_of(random, CallKind::ALL),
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
                phase: one_of(random, Phase::ALL),
                call: one_of(random, CallKind::ALL),
                pattern: text(random),
                count: seed,
                process: random.coin().then(|| text(random)),
                is_closed: random.coin(),
            };
            let points = (0..seed % 3).map(point).collect();
            let survey = random.coin().then(|| Survey { round: 3, next_start: one_of(random, Phase::ALL) });
            let orders = Orders { points, survey };
            let (read, until) =
                Orders::read(&Orders::leased(&orders.to_string(), Duration::from_hours(1))).unwrap();
            assert!(read == orders && until > SystemTime::now());

            let tally = |random: &mut Random| Tally { call: call(random), count: seed };
            let report = |id| PointReport {
                id,
                stage: one_of(random, Stage::ALL),
                calls: seed,
                held: random.coin().then(|| call(random)),
                earlier: (0..random.below(3)).map(|_| tally(random)).collect(),
                similar: (0..random.below(3)).map(|_| tally(random)).collect(),
            };
            let points = (0..seed % 3).map(report).collect();
            let survey = (0..seed % 4).map(|_| (one_of(random, Phase::ALL), tally(random))).collect();
            let status =
                Status { crash: Reports { points, survey, unlisted: seed % 2 }, ..Status::default() };
            assert_eq!(status.to_string().parse::<Status>().unwrap(), status);
        }
    }
}
