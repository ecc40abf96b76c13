//! The load generator. It sends transfers at a set rate from many accounts to many nodes, and measures the
//! time from submission to finality.
//!
//! A pacer issues *credit*, which is permission to send a number of transfers. It computes the credit from
//! the clock, so a late tick is made up for and causes no drift. Each node has a *lane*, which owns a share
//! of the accounts. An account always uses the same node, so that its nonces arrive in order. A tracker
//! matches the ids of the sent transactions with those in the final blocks.
//!
//! ```text
//! pacer --credit--> lane (a node, its accounts) --sign, submit--> node
//!                     ^ confirmed nonces                            | blocks with ids
//!                     +------------------- tracker <----------------+
//! ```
//!
//! Memory use does not grow with the length of an outage. Credit that cannot be used is dropped and counted,
//! and an account has at most [`LoadConfig::max_in_flight`] transfers that are not final.

mod account;
mod conductor;
mod errors;
mod finals;
mod follower;
mod gate;
mod hang;
mod lane;
mod report;
mod sender;
mod sequenced;
mod signer;
mod tracker;
mod trial;

use std::sync::Arc;
use std::time::Duration;

use netsplit_chain_api::LoadSource;
use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use finals::{Final, Finals, Keeping, Kept};
pub use report::{Bar, Latency, LoadReport, Transactions};
pub use trial::{TrialError, finish_trial, trial};

use self::tracker::Tracker;

/// The configured load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadConfig {
    /// The number of transfers per second across all nodes, from 1 to [`MAX_RATE`].
    pub rate: u32,
    /// The duration of the load. If it is `None`, the load runs until [`LoadGenerator::stop`] is called.
    pub duration: Option<Duration>,
    /// How long to wait at the end for transfers that are not final yet.
    pub settle: Duration,
    /// The maximum number of transfers per account that are not final yet.
    pub max_in_flight: u64,
}

/// The highest rate that a generator accepts, in transfers per second.
pub const MAX_RATE: u32 = 100_000;

/// At its end, a load waits for this multiple of the usual time to finality.
const SETTLE_FINALITIES: u32 = 3;

impl LoadConfig {
    /// Creates a load that runs at this rate until it is stopped.
    pub fn new(rate: u32) -> Self {
        Self { rate, duration: None, settle: Duration::from_secs(2), max_in_flight: 64 }
    }

    /// Extends [`Self::settle`] for a chain whose blocks usually take this long to become final.
    #[must_use]
    pub fn final_after(self, usually: Duration) -> Self {
        Self { settle: self.settle.max(SETTLE_FINALITIES * usually), ..self }
    }

    /// Sets the duration of the load.
    #[must_use]
    pub fn lasting(self, duration: Duration) -> Self {
        Self { duration: Some(duration), ..self }
    }
}

/// Why load cannot start.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum LoadError {
    #[error("a load of {rate} transfers per second is out of range: use a rate from 1 to {MAX_RATE}")]
    Rate { rate: u32 },
    #[error("load needs at least one node")]
    NoNodes,
    #[error("load over {nodes} nodes needs at least as many accounts, but there are {accounts}")]
    TooFewAccounts { accounts: usize, nodes: usize },
}

/// A running load. Dropping it stops the load immediately, whereas [`finish`](Self::finish) waits for the
/// transfers in flight.
pub struct LoadGenerator {
    stop: watch::Sender<bool>,
    live: watch::Receiver<LoadReport>,
    conductor: JoinHandle<LoadReport>,
    tracker: Arc<Tracker>,
}

impl std::fmt::Debug for LoadGenerator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadGenerator").finish_non_exhaustive()
    }
}

impl LoadGenerator {
    /// Starts the load in the background on the current tokio runtime. Unreachable nodes are retried, and the
    /// transfers that are due for them in the meantime are dropped and counted.
    ///
    /// The load's clock starts once the accounts' nonces are known and a block stream is open. It waits for
    /// at most 3 s for that.
    pub fn start(config: LoadConfig, source: LoadSource) -> Result<Self, LoadError> {
        Self::start_with(config, source, Finals::default())
    }

    /// Starts the load like [`Self::start`], and records each transaction that becomes final in `finals`.
    pub fn start_with(config: LoadConfig, source: LoadSource, finals: Finals) -> Result<Self, LoadError> {
        if config.rate == 0 || config.rate > MAX_RATE {
            return Err(LoadError::Rate { rate: config.rate });
        }
        if source.lanes() == 0 {
            return Err(LoadError::NoNodes);
        }
        if source.accounts() < source.lanes() {
            return Err(LoadError::TooFewAccounts { accounts: source.accounts(), nodes: source.lanes() });
        }
        let (stop, stopped) = watch::channel(false);
        let nothing = LoadReport { signatures_checked: source.is_checked(), ..LoadReport::default() };
        let (publish, live) = watch::channel(nothing);
        let tracker = Arc::new(Tracker::new(&source, finals));
        let conductor = tokio::spawn(conductor::run(config, source, Arc::clone(&tracker), stopped, publish));
        Ok(Self { stop, live, conductor, tracker })
    }

    /// Records that a fault has ended these nodes. The pending transactions that they have created within `max_age`
    /// count as [stranded](LoadReport::stranded) unless they become final.
    pub fn strand(&self, nodes: &[String], max_age: Duration) {
        self.tracker.strand(nodes, max_age);
    }

    /// Returns the report so far, which is updated four times per second.
    pub fn live(&self) -> watch::Receiver<LoadReport> {
        self.live.clone()
    }

    /// Stops sending transfers. Those in flight have [`LoadConfig::settle`] to become final.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits for the load to end and returns the final report. If the load has no duration, call
    /// [`stop`](Self::stop) first.
    pub async fn finish(mut self) -> LoadReport {
        match (&mut self.conductor).await {
            Ok(report) => report,
            Err(error) => {
                // Only a panic ends the task in this way. The counts up to that point are still correct.
                tracing::error!(%error, "the load generator panicked");
                self.live.borrow().clone()
            }
        }
    }
}

impl Drop for LoadGenerator {
    fn drop(&mut self) {
        self.conductor.abort();
    }
}
