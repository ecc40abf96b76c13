//! Decides which experiment runs next, from the verdicts so far.
//!
//! A [`Generator`] draws experiments from a seed. A [`Search`] hands them out, and repeats and shrinks those
//! that fail. A [`sweep`] bisects one field. This crate is pure: the caller runs each experiment and reports
//! how long it took.
//!
//! # Where to change what
//!
//! * `generate/` draws the faults.
//! * `variation/` draws the settings of the nodes.
//! * `points.rs` chooses the next crash point, and `search/point_runs.rs` when and on which testnet it is tried.
//! * `known.rs` matches failures against the findings that a team has accepted.
//! * `smaller.rs` and `finding.rs` shrink a failure.
//! * `trial.rs`, `finding.rs` and `search.rs` decide whether two failures are the same.
//! * `history/review.rs` decides when a recovery is too doubtful for its verdict to count.
//! * `policy.rs` decides which runs get a second try, and which keep a search from passing.
//! * `hangs.rs` decides when a node that hangs before the first fault is a finding.
//! * `storm_load.rs` chooses the load of storms.
//! * `history.rs`, `pace.rs` and `coverage.rs` record what the generator needs to know about earlier runs.
//! * `search/migration.rs` reads the searches of earlier releases.
//! * `concurrency.rs` decides how many testnets run at a time.
//!
//! If you change how a search behaves, update `docs/guides/explore.md` and `docs/reference/explore.md`.

mod case;
mod concurrency;
mod coverage;
mod crash;
mod finding;
mod generate;
mod hangs;
mod history;
mod kind;
mod known;
mod pace;
mod points;
mod policy;
mod search;
mod smaller;
mod storm_load;
pub mod sweep;
#[cfg(test)]
mod testing;
mod trial;
mod variation;

pub use case::Case;
pub use coverage::Pairs;
pub use crash::{MAX_PANIC_LINES, go_trace, may_be_one_crash, panic_text, without_backtrace};
pub use finding::{Finding, Original, Rate, Stage};
pub use generate::{Drawn, Generator, Refusal, Settings, Style, UpgradePath};
pub use history::{HeadSample, Heads, History, Measured, MeasuredFault, Storm, Unproven};
pub use kind::{Family, Kind};
pub use known::Signature;
pub use pace::Pace;
pub use points::{Point, Points, SeenCalls};
pub use search::{Counts, Event, Job, Limits, Programs, Purpose, Search};
pub use trial::{Failure, Symptom, Trial};
pub use variation::{SettingRecord, SettingState, SettingsTried, Variation};
