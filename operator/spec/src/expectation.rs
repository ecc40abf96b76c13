//! What an experiment expects of a chain.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::MAX_NAME;
use crate::checks::{LogCheck, MetricCheck, QueryCheck, ScriptCheck};
use crate::form::{Form, Written, rate, selectors, share, text};
use crate::read::expectation::{forks_have_limit, latency_has_limit};
use crate::units::{self, Share};

/// What must be observed, else the run fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Expectation {
    /// From `within` after the fault's start until its heal, no node finalizes a block.
    #[field(need = "{within: 5s}")]
    Stall {
        /// The limit, such as 5s; up to 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The fault's name; by default the last to start.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// At most `within` after the fault's heal, every node finalizes a block higher than all before the heal.
    #[field(need = "{within: 5s}")]
    Recover {
        /// The limit, such as 5s; up to 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The fault's name; by default the last to heal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// The chain's highest final height rises at least once in every `within`.
    Progress {
        /// The limit, longer than `blockTime` and up to 1h; 5s by default.
        #[serde(default = "Expectation::default_progress", with = "units::serde_duration")]
        #[field(or = Expectation::DEFAULT_PROGRESS)]
        within: Duration,
    },
    /// No two nodes finalize different blocks at one height.
    Agreement {},
    /// No two nodes compute different states from one block.
    Validity {},
    /// Limits for the latency of the load's transfers that are finalized after the baseline.
    #[field(need = "{p99: 500ms}")]
    Latency(LatencyLimits),
    /// How many of the load's transfers are finalized a second, from the baseline's end to the run's.
    #[field(need = "{atLeast: 90/s}")]
    Throughput {
        /// Finalized transfers a second, such as 90/s.
        #[field(need = "atLeast: 90/s", form = rate(), or = 0)]
        at_least: u32,
    },
    /// These nodes keep an honest outbound peer.
    #[field(need = "{of: [full-0], within: 5s}")]
    HonestPeer {
        /// Nodes or groups.
        #[field(need = "of: [full-0]", form = selectors(), or = Vec::new())]
        of: Vec<String>,
        /// The longest time without one, such as 5s.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
    },
    /// Spies seldom guess at which node a transfer of the load was handed in.
    #[field(need = "{guessedAtMost: 30%}")]
    Anonymity {
        /// The largest share of right guesses, such as 30%.
        #[field(need = "guessedAtMost: 30%", form = share("a share such as `30%`"), or = Share::ALL)]
        guessed_at_most: Share,
    },
    /// At most `within` after the fault's heal, all nodes agree on a new block, which need not be final.
    #[field(need = "{within: 5s}")]
    Converge {
        /// The limit, such as 5s; up to 1h.
        #[serde(with = "units::serde_duration")]
        #[field(need = "within: 5s", or = Duration::ZERO)]
        within: Duration,
        /// The fault's name; by default the last to heal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[field(form = occurrence())]
        after: Option<String>,
    },
    /// Limits for the mined blocks that lose.
    #[field(need = "{deepest: 2, stale: 10%}")]
    Forks(ForkLimits),
    /// After the baseline one node gets a file, and all others fetch it.
    #[field(need = "{size: 20MB, within: 30s}")]
    Download(crate::Download),
    /// No line of the nodes' logs matches a pattern, or one does in time.
    #[field(need = "{never: panic}")]
    Log(LogCheck),
    /// A series of the nodes' own metrics is within bounds.
    #[field(need = "{series: peers, atLeast: 1}")]
    Metric(MetricCheck),
    /// An expression over the nodes' API is true, or equal on all nodes.
    #[field(need = "{holds: EXPRESSION}")]
    Query(QueryCheck),
    /// A program of your own ends with code 0.
    #[field(need = "{run: ./check.sh}")]
    Script(ScriptCheck),
    /// Each transaction of the load that was reported final is in the final chain at the end, exactly once.
    Durability {},
}

/// A fault's name, or that with the number of an occurrence.
fn occurrence() -> Form<String> {
    text("a fault's name", MAX_NAME + "/100".len())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(check = forks_have_limit, schema = json!({ "minProperties": 1 }))]
pub struct ForkLimits {
    /// The most blocks of one losing branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deepest: Option<u32>,
    /// Their largest share of all mined blocks, such as 10%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `10%`"))]
    pub stale: Option<Share>,
}

/// The longest time from the submission of a transfer to its finality, by percentile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(check = latency_has_limit, schema = json!({ "minProperties": 1 }))]
pub struct LatencyLimits {
    /// For 50% of the transfers, such as 500ms.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p50: Option<Duration>,
    /// For 90% of the transfers.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p90: Option<Duration>,
    /// For 99% of the transfers.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p99: Option<Duration>,
}

impl LatencyLimits {
    /// The configured limits: name, share of the transfers, limit.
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
