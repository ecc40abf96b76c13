//! Decides which experiment runs next, from the verdicts so far.
//!
//! A [`Generator`] draws experiments from a seed. A [`Search`] hands them out, and repeats and shrinks those
//! that fail. A [`sweep`] bisects one field. This crate is pure: the caller runs each experiment and reports
//! how long it took.
//!
//! # Where to change what
//!
//! * `generate/` draws the faults.
//! * `smaller.rs` and `finding.rs` shrink a failure.
//! * `trial.rs` and `search.rs` decide whether two failures are the same.
//! * `retry_queue.rs` decides which Invalid runs get a second try.
//! * `storm_load.rs` chooses the load of storms.
//! * `pace.rs` decides how many testnets run at a time.
//!
//! If you change how a search behaves, update `docs/guides/explore.md`.

mod case;
mod crash;
mod finding;
mod generate;
mod kind;
mod pace;
mod retry_queue;
mod search;
mod smaller;
mod storm_load;
pub mod sweep;
mod trial;

pub use case::Case;
pub use crash::{MAX_PANIC_LINES, may_be_one_crash, panic_text, without_backtrace};
pub use finding::{Finding, Original, Rate, Stage};
pub use generate::{Drawn, Generator, Refusal, Settings, Style};
pub use kind::{Family, Kind};
pub use search::{Counts, Event, Job, Limits, Pair, Purpose, Search};
pub use trial::{Failure, Symptom, Trial};
