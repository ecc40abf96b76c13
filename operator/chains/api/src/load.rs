//! Transfers at a set rate, from many accounts over many nodes, measured from submit to final.
//!
//! A pacer gives credit by the clock, so that a late tick is made up for and never adds drift. Each node has
//! a lane, which owns a share of the accounts: one account always uses one node, so that its nonces arrive in
//! order. A tracker matches transaction ids with those of the final blocks.
//!
//! ```text
//! pacer --credit--> lane (a node, its accounts) --sign, submit--> node
//!                     ^ confirmed nonces                            | blocks with ids
//!                     +------------------- tracker <----------------+
//! ```
//!
//! Nothing here grows with the length of an outage: credit that cannot be used is dropped and counted, and an
//! account has at most [`LoadConfig::max_in_flight`] transfers that are not final.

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
mod signer;
mod submit;
mod tracker;
mod wallet;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

pub use finals::{Final, Finals, Keeping, Kept};
pub use report::{Bar, Latency, LoadReport, Transactions};
pub use sender::Sender;
pub use submit::{Refusal, RefusalKind, Submission, Submitter};
pub use wallet::{SignedTransfer, Wallet, account_count};

use crate::client::ChainClient;

/// Where a load comes from, and the nodes that it goes to.
#[derive(Clone)]
pub enum LoadSource {
    /// The wallet signs transfers, which may be sent again.
    Signed { wallet: Arc<dyn Wallet>, nodes: Vec<Arc<dyn Submitter>> },
    /// The senders make transactions themselves.
    Sent {
        senders: Vec<Arc<dyn Sender>>,
        /// The nodes whose blocks show them.
        followed: Vec<Arc<dyn ChainClient>>,
        accounts: usize,
        /// See [`Wallet::is_checked`].
        is_checked: bool,
    },
}

impl LoadSource {
    fn lanes(&self) -> usize {
        match self {
            Self::Signed { nodes, .. } => nodes.len(),
            Self::Sent { senders, .. } => senders.len(),
        }
    }

    fn accounts(&self) -> usize {
        match self {
            Self::Signed { wallet, .. } => wallet.accounts(),
            Self::Sent { accounts, .. } => *accounts,
        }
    }

    fn is_checked(&self) -> bool {
        match self {
            Self::Signed { wallet, .. } => wallet.is_checked(),
            Self::Sent { is_checked, .. } => *is_checked,
        }
    }
}

impl std::fmt::Debug for LoadSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadSource").finish_non_exhaustive()
    }
}

/// The configured load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadConfig {
    /// Transfers per second over all nodes, 1 to [`MAX_RATE`].
    pub rate: u32,
    /// For how long; until [`LoadGenerator::stop`] if none.
    pub duration: Option<Duration>,
    /// How long to wait at the end for transfers that are not final yet.
    pub settle: Duration,
    /// Most transfers of one account that are not final.
    pub max_in_flight: u64,
}

/// Highest rate that a generator takes, in transfers per second.
pub const MAX_RATE: u32 = 100_000;

/// A load waits at its end for this many times the usual time to finality.
const SETTLE_FINALITIES: u32 = 3;

impl LoadConfig {
    /// Load at that rate, until stopped.
    pub fn new(rate: u32) -> Self {
        Self { rate, duration: None, settle: Duration::from_secs(2), max_in_flight: 64 }
    }

    /// The same load for a chain whose blocks usually take that long to become final.
    #[must_use]
    pub fn final_after(self, usually: Duration) -> Self {
        Self { settle: self.settle.max(SETTLE_FINALITIES * usually), ..self }
    }

    /// The same load for that long.
    #[must_use]
    pub fn lasting(self, duration: Duration) -> Self {
        Self { duration: Some(duration), ..self }
    }
}

/// Why load cannot start.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum LoadError {
    #[error("a load of {rate} transfers a second is out of range: give 1 to {MAX_RATE}")]
    Rate { rate: u32 },
    #[error("load needs at least one node")]
    NoNodes,
    #[error("load over {nodes} nodes needs at least as many accounts, but there are {accounts}")]
    TooFewAccounts { accounts: usize, nodes: usize },
}

/// A running load. Dropping it ends it at once; [`finish`](Self::finish) waits for transfers in flight.
#[derive(Debug)]
pub struct LoadGenerator {
    stop: watch::Sender<bool>,
    live: watch::Receiver<LoadReport>,
    conductor: JoinHandle<LoadReport>,
}

impl LoadGenerator {
    /// Starts in the background of the current tokio runtime. Nodes that cannot be reached are tried again;
    /// their transfers of that time are dropped and counted.
    ///
    /// The clock starts when the accounts' nonces are known and a block stream is open, or after 3 s without.
    pub fn start(config: LoadConfig, source: LoadSource) -> Result<Self, LoadError> {
        Self::start_with(config, source, Finals::default())
    }

    /// The same; `finals` is told of each transaction that becomes final.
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
        let conductor = tokio::spawn(conductor::run(config, source, finals, stopped, publish));
        Ok(Self { stop, live, conductor })
    }

    /// The report so far, renewed four times a second.
    pub fn live(&self) -> watch::Receiver<LoadReport> {
        self.live.clone()
    }

    /// Ends the load: no new transfers; those in flight have [`LoadConfig::settle`] to become final.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits for the end of the load and gives the final report. Without a duration, call
    /// [`stop`](Self::stop) first.
    pub async fn finish(mut self) -> LoadReport {
        match (&mut self.conductor).await {
            Ok(report) => report,
            Err(error) => {
                // Only a panic ends it this way; the counts until then are still true.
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
