//! Logs why no block is being decided.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use netsplit_bft::{MissingVotes, RoundState};
use netsplit_config::Genesis;
use netsplit_core::{Address, Height};
use tracing::warn;

/// The time by which a height must exceed the block time before it is logged. The interval between further
/// log lines doubles each time, up to [`LONGEST_PAUSE`].
const LATE: Duration = Duration::from_secs(3);
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

pub(crate) struct StallLog {
    /// The names of the genesis validators. Other validators are identified by their address.
    names: BTreeMap<Address, String>,
    block_time: Duration,
    height: Height,
    since: Instant,
    due: Instant,
}

impl StallLog {
    pub(crate) fn new(genesis: &Genesis, block_time: Duration) -> Self {
        let names = genesis.validators.iter().map(|validator| (validator.address, validator.name.clone()));
        let now = Instant::now();
        Self { names: names.collect(), block_time, height: 0, since: now, due: now }
    }

    /// Returns whether a stall should be logged now. Call this about once a second, with the height that is
    /// being decided.
    pub(super) fn is_due(&mut self, height: Height, now: Instant) -> bool {
        if std::mem::replace(&mut self.height, height) != height {
            self.since = now;
            self.due = now + self.block_time + LATE;
        }
        let is_due = now >= self.due;
        if is_due {
            self.due = now + (now - self.since).min(LONGEST_PAUSE);
        }
        is_due
    }

    pub(super) fn write(&self, round: &RoundState, missing: &MissingVotes) {
        let name =
            |address: &Address| self.names.get(address).cloned().unwrap_or_else(|| address.to_string());
        let names = |validators: &[Address]| {
            let mut names: Vec<String> = validators.iter().map(name).collect();
            names.sort();
            names.join(",")
        };
        warn!(
            height = round.height,
            round = round.round,
            step = round.step,
            seconds = self.since.elapsed().as_secs(),
            peers = round.peers,
            lacks_prevotes_of = names(&missing.prevotes),
            lacks_precommits_of = names(&missing.precommits),
            "no block is decided"
        );
    }
}
