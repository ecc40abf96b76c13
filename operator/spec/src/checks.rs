//! The user-defined checks `log`, `metric`, `query` and `script`, both as written and in their validated
//! form.

use std::{fmt, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::MAX_NAME;
use crate::form::{Form, HasForm, Written, at_least, between, selectors, text, words};
use crate::read::{self, declaration::source};
use crate::report::Report;
use crate::series::Series;
use crate::tree::Node;
use crate::units;
use crate::valid::NodeIndex;

/// The maximum size of a pattern, an expression or a command, in bytes.
pub(crate) const MAX_SOURCE: usize = 8_192;

/// The maximum number of transactions that `durability` tracks, which takes 40 MB.
pub const MAX_DURABLE: usize = 1_000_000;

pub(crate) fn bounded_source() -> Form<String> {
    source().with("minLength", 1).with("maxLength", MAX_SOURCE)
}

/// Returns the form of a reference to a fault, or to one of its occurrences.
pub(crate) fn fault_name() -> Form<String> {
    text("a fault's name", MAX_NAME + "/100".len())
}

/// A check of the nodes' logs, line by line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(schema = json!({ "oneOf": [{ "required": ["never"] }, { "required": ["seen", "within"] }] }))]
pub struct LogCheck {
    /// A regular expression that no line may match during the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub never: Option<String>,
    /// A regular expression that a line in each node's log must match before `within` has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub seen: Option<String>,
    /// The time limit for `seen`, up to 1h. It counts from the start of the run, or from the heal of the
    /// fault in `after`.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// With `seen`, the name of a fault. Only lines logged since the start of that fault count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = fault_name())]
    pub after: Option<String>,
    /// The nodes or groups to check. The default is all honest nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// Bounds for a series of the nodes' own metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = json!({ "anyOf": [{ "required": ["atLeast"] }, { "required": ["atMost"] }] }))]
pub struct MetricCheck {
    /// A metric name with optional labels, such as `peers{direction="out"}`. Every matching series is
    /// checked.
    #[field(need = "series: peers", form = bounded_source())]
    pub series: String,
    /// The port that serves the series, as a name from the Chain's `ports.named`. The default is the node's
    /// metrics port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub port: Option<String>,
    /// The lowest value that is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<Bound>,
    /// The highest value that is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<Bound>,
    /// When the bounds apply: at the `end` of the run (the default), or `always` after the baseline.
    #[serde(default)]
    #[field(form = words("time", &[When::End, When::Always], When::as_str), or = When::End)]
    pub when: When,
    /// The nodes or groups to check. The default is all honest nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// The time at which a series has to be within its bounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum When {
    #[default]
    End,
    Always,
}

impl When {
    fn as_str(self) -> &'static str {
        match self {
            Self::End => "end",
            Self::Always => "always",
        }
    }
}

/// A finite number.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Bound(pub f64);

/// A bound is never NaN, because the reader refuses it and JSON cannot express it.
impl Eq for Bound {}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl HasForm for Bound {
    fn form() -> Form<Self> {
        let parse = |text: &str| {
            let number = text.parse().ok().filter(|number: &f64| number.is_finite());
            number.map(Self).ok_or_else(|| {
                format!("`{}` is not a number: write for example `0`, `2.5` or `1e9`", units::clip(text))
            })
        };
        let read = move |report: &mut Report, node: &Node, path: &str| {
            read::unit(report, node, path, "a number", parse)
        };
        Form::new(read, || json!({ "type": "number" }))
    }
}

/// An expression that calls the nodes' API at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(schema = json!({ "oneOf": [{ "required": ["holds"] }, { "required": ["equal"] }] }))]
pub struct QueryCheck {
    /// An expression that must be true on every node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub holds: Option<String>,
    /// An expression that must have the same value on all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub equal: Option<String>,
    /// The time that the nodes have to satisfy the query, from 1s to 1h. The default is 5s.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// The nodes or groups to check. The default is all honest nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// A user-supplied program. It gets the nodes' addresses in environment variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Script {
    /// The program and its arguments, quoted as in a shell. The command is run without a shell.
    #[field(need = "run: ./check.sh", form = bounded_source())]
    pub run: String,
    /// On Kubernetes, the container image that contains the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub image: Option<String>,
    /// On Kubernetes, the ID of the user that runs the program. The default is the image's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, i32::MAX.unsigned_abs()))]
    pub user: Option<u32>,
}

impl Script {
    /// Returns the program and its arguments, or an empty list if a quote is not closed.
    pub fn words(&self) -> Vec<String> {
        shlex::split(&self.run).unwrap_or_default()
    }
}

/// A program that must exit with code 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct ScriptCheck {
    #[serde(flatten)]
    #[field(flatten)]
    pub script: Script,
    /// The time limit for the program, up to 1h. The default is 1m.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// When the program starts, measured like a fault's `at`. The default is the end of the run.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub at: Option<Duration>,
    /// An alternative to `at`: the program starts when the block at this height is final on any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = at_least(1))]
    pub height: Option<u64>,
    /// An alternative to `at`: the program starts this long after the previous script has succeeded, up to 24h.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub after_previous: Option<Duration>,
    /// The nodes or groups inside which the program runs, once in each node's folder. By default, it runs
    /// once, outside the nodes.
    #[serde(rename = "in", default, skip_serializing_if = "Option::is_none")]
    #[field(name = "in", form = selectors())]
    pub inside: Option<Vec<String>>,
}

impl ScriptCheck {
    /// The variables that a script inside a node can use in its command, as `$(NAME)`.
    pub const NODE_VARIABLES: [&str; 3] = ["NETSPLIT_NODE", "NETSPLIT_TESTNET", "NETSPLIT_PROGRAM"];

    /// Returns whether the script runs at the end of the run, because it has no start of its own.
    pub fn runs_at_end(&self) -> bool {
        self.at.is_none() && self.height.is_none() && self.after_previous.is_none()
    }
}

/// A check whose names are resolved. `of` is never empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValidCheck {
    Log(ValidLog),
    Metric(ValidMetric),
    Query(ValidQuery),
    Script(ValidScript),
    Durability,
}

/// A `log` whose names are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidLog {
    pub pattern: String,
    pub of: Vec<NodeIndex>,
    /// When a matching line must appear. If this is `None`, no line may match.
    pub seen: Option<Seen>,
}

/// The time by which a matching line has to be logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    /// An index into the experiment's faults.
    pub after: Option<usize>,
}

/// A `metric` whose names are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidMetric {
    pub series: Series,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<String>,
    pub at_least: Option<Bound>,
    pub at_most: Option<Bound>,
    pub when: When,
    pub of: Vec<NodeIndex>,
}

/// A `query` or a `check` whose names are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidQuery {
    pub expression: String,
    /// Whether the values must be equal on all nodes. Otherwise each value has to be true.
    pub is_compared: bool,
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    pub of: Vec<NodeIndex>,
    /// This is set if the query is one of the Chain's `checks`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_chain: Option<OfChain>,
}

/// What a check of a Chain has in addition to a `query`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfChain {
    pub name: String,
    pub about: Option<String>,
    /// See [`ChainCheck::each_block`](crate::ChainCheck::each_block).
    pub each_block: bool,
    /// The nodes that may answer for one another, if the check has [`ask_peers`](crate::ChainCheck::ask_peers).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<NodeIndex>,
}

/// A `script` with its defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidScript {
    pub script: Script,
    /// The folder of the experiment's file, as it was named.
    pub folder: Option<PathBuf>,
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    #[serde(with = "units::serde_duration_option")]
    pub at: Option<Duration>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub height: Option<u64>,
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub after_previous: Option<Duration>,
    /// The nodes inside which the script runs. If the list is empty, it runs once, outside the nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inside: Vec<NodeIndex>,
}
