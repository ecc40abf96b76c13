//! Checks of a user's own: `log`, `metric`, `query` and `script`, as they are written and as they are judged.

use std::{fmt, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::MAX_NAME;
use crate::form::{Form, HasForm, Written, between, selectors, text, words};
use crate::read::{self, declaration::source};
use crate::report::Report;
use crate::series::Series;
use crate::tree::Node;
use crate::units;
use crate::valid::NodeIndex;

/// The most bytes of a pattern, an expression or a command.
pub(crate) const MAX_SOURCE: usize = 8_192;

/// The most transactions that `durability` keeps: 40 MB.
pub const MAX_DURABLE: usize = 1_000_000;

fn bounded_source() -> Form<String> {
    source().with("minLength", 1).with("maxLength", MAX_SOURCE)
}

/// What the nodes log, line by line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(schema = json!({ "oneOf": [{ "required": ["never"] }, { "required": ["seen", "within"] }] }))]
pub struct LogCheck {
    /// A regular expression that no line of the run matches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub never: Option<String>,
    /// A regular expression that a line of each node matches in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub seen: Option<String>,
    /// The limit for `seen`, from the start of the run or the heal of `after`; up to 1h.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// For `seen`: a fault's name. Only lines from its start on count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a fault's name", MAX_NAME + "/100".len()))]
    pub after: Option<String>,
    /// Nodes or groups; all honest nodes by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// Bounds for a series of the nodes' own metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = json!({ "anyOf": [{ "required": ["atLeast"] }, { "required": ["atMost"] }] }))]
pub struct MetricCheck {
    /// A name, with labels or without: `peers{direction="out"}`. Each series that has them is checked.
    #[field(need = "series: peers", form = bounded_source())]
    pub series: String,
    /// The lowest value that is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<Bound>,
    /// The highest value that is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<Bound>,
    /// `end`, the default, or `always`: from the baseline's end on.
    #[serde(default)]
    #[field(form = words("time", &[When::End, When::Always], When::as_str), or = When::End)]
    pub when: When,
    /// Nodes or groups; all honest nodes by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// When a series has to be within its bounds.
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

/// Neither the reader nor JSON has NaN.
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

/// An expression over the nodes' API, at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[field(schema = json!({ "oneOf": [{ "required": ["holds"] }, { "required": ["equal"] }] }))]
pub struct QueryCheck {
    /// An expression that is true on each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub holds: Option<String>,
    /// An expression that has one value on all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub equal: Option<String>,
    /// The time in which it must become so, 1s to 1h; 5s by default.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// Nodes or groups; all honest nodes by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
}

/// A program of the user's. Its environment has the nodes' addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Script {
    /// The program and its arguments, with quotes as in a shell. No shell runs it.
    #[field(need = "run: ./check.sh", form = bounded_source())]
    pub run: String,
    /// On Kubernetes: the image of its pod, which has the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub image: Option<String>,
    /// On Kubernetes: the number of the user that runs it; by default the image's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, i32::MAX.unsigned_abs()))]
    pub user: Option<u32>,
}

impl Script {
    /// The program and its arguments; none if a quote is not closed.
    pub fn words(&self) -> Vec<String> {
        shlex::split(&self.run).unwrap_or_default()
    }
}

/// A program that has to end with code 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct ScriptCheck {
    #[serde(flatten)]
    #[field(flatten)]
    pub script: Script,
    /// Its deadline, from its start; up to 1h, 1m by default.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// When it starts, as the `at` of a fault; by default at the end of the run.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub at: Option<Duration>,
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
    /// Without it, no line may match.
    pub seen: Option<Seen>,
}

/// When a line has to be logged.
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
    pub at_least: Option<Bound>,
    pub at_most: Option<Bound>,
    pub when: When,
    pub of: Vec<NodeIndex>,
}

/// A `query` whose names are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidQuery {
    pub expression: String,
    /// Its values are compared between nodes. Otherwise each has to be true.
    pub is_compared: bool,
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    pub of: Vec<NodeIndex>,
}

/// A `script` with its defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidScript {
    pub script: Script,
    /// That of the experiment's file, as it was named.
    pub folder: Option<PathBuf>,
    #[serde(with = "units::serde_duration")]
    pub within: Duration,
    #[serde(with = "units::serde_duration_option")]
    pub at: Option<Duration>,
}
