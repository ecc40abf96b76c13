//! The calls that netsplit makes to the nodes in the background. A Chain declares them, and a testnet asks for them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::check::experiment::bounded;
use crate::form::{Written, positive_duration, text};
use crate::read::declaration::source;
use crate::report::Report;
use crate::units::clip;
use crate::{Declaration, Testnet};

const INTERVALS: (Duration, Duration) = (Duration::from_millis(1), Duration::from_hours(1));

/// A call that a testnet can ask for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct BackgroundCall {
    /// An expression that calls one node. Its value is not used.
    #[field(need = "call: get('/status')", form = source(), or = String::new())]
    pub call: String,
    /// The time between two calls, from 1ms to 1h. The nodes take turns.
    #[serde(with = "crate::units::serde_duration")]
    #[field(need = "every: 100ms", form = positive_duration(), or = INTERVALS.0)]
    pub every: Duration,
}

/// A testnet's request for one of its Chain's background calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct BackgroundRequest {
    /// The name of the call in the Chain's `background`.
    #[field(need = "name: queries", form = text("the name of a call", 63), or = String::new())]
    pub name: String,
    /// The time between two calls, from 1ms to 1h. By default, the Chain decides.
    #[serde(default, with = "crate::units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    #[field(form = positive_duration())]
    pub every: Option<Duration>,
}

pub(crate) fn check_chain(report: &mut Report, chain: &Declaration) {
    for (name, call) in &chain.background {
        bounded(report, &format!("spec.background.{}.every", clip(name)), Some(call.every), INTERVALS);
    }
}

pub(crate) fn check_testnet(report: &mut Report, testnet: &Testnet) {
    let chains = testnet.declarations();
    let known: Vec<&str> =
        chains.iter().flat_map(|chain| chain.background.keys()).map(String::as_str).collect();
    for (n, BackgroundRequest { name, every }) in testnet.background.iter().enumerate() {
        bounded(report, &format!("spec.background[{n}].every"), *every, INTERVALS);
        let path = format!("spec.background[{n}].name");
        if !report.was_read(&path) || testnet.is_declaration_missing() {
            continue;
        }
        let chain = testnet.chain.as_str();
        if testnet.background[..n].iter().any(|earlier| earlier.name == *name) {
            report.problem(&path, format!("`{name}` is listed twice: remove one"));
        } else if known.is_empty() {
            report.problem(&path, format!("the chain `{chain}` has no background calls: remove it"));
        } else if !known.contains(&name.as_str()) {
            report.problem(
                &path,
                format!("the Chain `{chain}` has no call `{name}`: write one of {}", known.join(", ")),
            );
        }
    }
}
