//! The expectations that an experiment has of a chain.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::MAX_NAME;
use crate::checks::{LogCheck, MetricCheck, QueryCheck, ScriptCheck};
use crate::form::{Form, Written, rate, selectors, share, text};
use crate::read::expectation::{forks_have_limit, latency_has_limit};
use crate::units::{self, Share};

/// A requirement that the chain must meet, or the run fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Expectation {
    /// No node may finalize a block from `within` after the fault's start until its heal.
    #[field(need = "{within: 5s}")]
    Stall {
        /// The time in which the chain must halt, such as 5s. The maximum is 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The name of the fault. The default is the fault that starts last.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// Soon after the fault's heal, every node must finalize a block that is higher than all blocks from
    /// before the heal.
    #[field(need = "{within: 5s}")]
    Recover {
        /// The time limit after the heal, such as 5s. The maximum is 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The name of the fault. The default is the fault that is healed last.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// The chain's highest final height must never stay the same for longer than `within`.
    Progress {
        /// The time limit, which must be longer than `blockTime` and at most 1h. The default is 5s.
        #[serde(default = "Expectation::default_progress", with = "units::serde_duration")]
        #[field(or = Expectation::DEFAULT_PROGRESS)]
        within: Duration,
    },
    /// No two nodes may finalize different blocks at the same height.
    Agreement {},
    /// No two nodes may compute different states from the same block.
    Validity {},
    /// Limits for the latency of the load's transfers that are finalized after the baseline.
    #[field(need = "{p99: 500ms}")]
    Latency(LatencyLimits),
    /// A minimum rate of finalized transfers, measured from the end of the baseline to the end of the run.
    #[field(need = "{atLeast: 90/s}")]
    Throughput {
        /// The minimum number of the load's transfers that are finalized per second, such as 90/s.
        #[field(need = "atLeast: 90/s", form = rate(), or = 0)]
        at_least: u32,
    },
    /// The given nodes must keep an honest outbound peer.
    #[field(need = "{of: [full-0], within: 5s}")]
    HonestPeer {
        /// The nodes or groups to check.
        #[field(need = "of: [full-0]", form = selectors(), or = Vec::new())]
        of: Vec<String>,
        /// The longest time that a node may be without an honest outbound peer, such as 5s.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
    },
    /// Spies must rarely guess which node a transfer of the load was submitted to.
    #[field(need = "{guessedAtMost: 30%}")]
    Anonymity {
        /// The maximum share of correct guesses, such as 30%.
        #[field(need = "guessedAtMost: 30%", form = share("a share such as `30%`"), or = Share::ALL)]
        guessed_at_most: Share,
    },
    /// Soon after the fault's heal, all nodes must agree on a new block, which does not have to be final.
    #[field(need = "{within: 5s}")]
    Converge {
        /// The time limit after the heal, such as 5s. The maximum is 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The name of the fault. The default is the fault that is healed last.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// Limits for the mined blocks that end up on a losing branch.
    #[field(need = "{deepest: 2, stale: 10%}")]
    Forks(ForkLimits),
    /// After the baseline, one node is given a file, and all others must download it.
    #[field(need = "{size: 20MB, within: 30s}")]
    Download(crate::Download),
    /// A pattern must never appear in the nodes' logs, or must appear in time.
    #[field(need = "{never: panic}")]
    Log(LogCheck),
    /// A series of the nodes' own metrics must be within bounds.
    #[field(need = "{series: peers, atLeast: 1}")]
    Metric(MetricCheck),
    /// An expression that calls the nodes' API must be true on every node, or equal on all of them.
    #[field(need = "{holds: EXPRESSION}")]
    Query(QueryCheck),
    /// A program of your own must exit with code 0.
    #[field(need = "{run: ./check.sh}")]
    Script(ScriptCheck),
    /// Every transaction of the load that was reported as final must be in the final chain exactly once at
    /// the end.
    Durability {},
    /// One of the `checks` of the testnet's Chain must hold.
    #[field(need = "{name: pruning}")]
    Check(crate::NamedCheck),
}

/// Returns the form of a fault's name, which may end with the number of an occurrence, as in `crash/2`.
fn occurrence() -> Form<String> {
    text("a fault's name", MAX_NAME + "/100".len())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(check = forks_have_limit, schema = json!({ "minProperties": 1 }))]
pub struct ForkLimits {
    /// The maximum number of blocks in one losing branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deepest: Option<u32>,
    /// The maximum share of mined blocks that end up on a losing branch, such as 10%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `10%`"))]
    pub stale: Option<Share>,
}

/// The longest time from the submission of a transfer to its finality, by percentile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(check = latency_has_limit, schema = json!({ "minProperties": 1 }))]
pub struct LatencyLimits {
    /// The maximum time from submission to finality at the 50th percentile, such as 500ms.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p50: Option<Duration>,
    /// The maximum time from submission to finality at the 90th percentile.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p90: Option<Duration>,
    /// The maximum time from submission to finality at the 99th percentile.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p99: Option<Duration>,
}

impl LatencyLimits {
    /// Returns the name, the quantile and the value of each limit that is set.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, f64, Duration)> {
        [("p50", 0.5, self.p50), ("p90", 0.9, self.p90), ("p99", 0.99, self.p99)]
            .into_iter()
            .filter_map(|(name, share, limit)| Some((name, share, limit?)))
    }
}

impl Expectation {
    pub const DEFAULT_PROGRESS: Duration = Duration::from_secs(5);

    fn default_progress() -> Duration {
        Self::DEFAULT_PROGRESS
    }
}
