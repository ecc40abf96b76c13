//! Recovers typed fields from the sentences of earlier releases, which stored nothing else.
//!
//! This is the only module that parses a verdict's sentences. Its phrases are those of the stored files, so they
//! must not follow when a sentence is reworded.

use netsplit_plan::experiment::{ExitMoment, ExitStatus, ExpectationKind, Expected, Facts, NodeExit, Reason};
use netsplit_spec::parse_duration;

const KINDS: [(&str, ExpectationKind); 17] = [
    ("stall ", ExpectationKind::Stall),
    ("recover ", ExpectationKind::Recover),
    ("progress ", ExpectationKind::Progress),
    ("agreement", ExpectationKind::Agreement),
    ("validity", ExpectationKind::Validity),
    ("latency ", ExpectationKind::Latency),
    ("throughput ", ExpectationKind::Throughput),
    ("an honest peer ", ExpectationKind::HonestPeer),
    ("at most ", ExpectationKind::Anonymity),
    ("converge ", ExpectationKind::Converge),
    ("forks ", ExpectationKind::Forks),
    ("download ", ExpectationKind::Download),
    ("log ", ExpectationKind::Log),
    ("metric ", ExpectationKind::Metric),
    ("query ", ExpectationKind::Query),
    ("script ", ExpectationKind::Script),
    ("durability", ExpectationKind::Durability),
];

/// Returns what the expectation with this text demands. A limit is read only if it follows the first word.
pub fn expected(text: &str) -> Expected {
    let kind = KINDS.iter().find(|(start, _)| text.starts_with(start)).map_or_default(|(_, kind)| *kind);
    let quoted = text.split('`').nth(1).map(str::to_owned);
    let mut expected = Expected { kind, ..Expected::default() };
    match kind {
        ExpectationKind::Metric => {
            expected.selector = quoted;
            expected.is_range = text.contains(" and at most ");
        }
        ExpectationKind::Stall
        | ExpectationKind::Recover
        | ExpectationKind::Converge
        | ExpectationKind::Progress => {
            let limit = text.split(' ').nth(2).and_then(|limit| parse_duration(limit).ok());
            expected.limit_ms = limit.map(|limit| limit.as_millis() as u64);
            expected.after = quoted;
        }
        _ => {}
    }
    expected
}

/// Returns the facts in the sentence of a reason, or in the detail of an expectation.
pub fn facts(reason: &Reason, text: &str) -> Facts {
    let quote = match reason {
        Reason::LineLogged => {
            text.split_once(" logged at ").and_then(|(own, rest)| Some((own, rest.split_once(": ")?.1)))
        }
        _ => text.split_once("; it logged: "),
    };
    // What a node has logged says nothing about what netsplit has observed.
    let own = quote.map_or(text, |(own, _)| own);
    let mut facts = Facts {
        message: quote.map(|(_, message)| message.to_owned()),
        silent: own.contains("did not answer the final audit")
            || (own.contains("block stream") && own.contains("was disconnected")),
        standstill: own.contains("no new block for"),
        ..Facts::default()
    };
    // The detail of an expectation has a colon only after the name of an earlier turn.
    if *reason == Reason::NodeExited
        && !own.starts_with("in `")
        && let Some((what, status)) = own.split_once(": ")
    {
        facts.add_nodes(what.split(' ').next());
        facts.process = what.split('`').nth(1).map(str::to_owned);
        facts.exit = Some(exit(what, status));
        return facts;
    }
    if *reason == Reason::MetricOutOfBounds {
        facts.series = own.split_once(" was ").map(|(series, _)| series.to_owned());
    }
    // The names of faults are in backticks, and that of a node ends with its number.
    let words =
        own.split('`').step_by(2).flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '-'));
    let is_node = |word: &&str| {
        word.rsplit_once('-')
            .is_some_and(|(group, number)| !group.is_empty() && number.parse::<u32>().is_ok())
    };
    facts.add_nodes(words.filter(is_node));
    facts
}

fn exit(what: &str, status: &str) -> NodeExit {
    let moment = if what.contains("in its shutdown") {
        ExitMoment::InShutdown
    } else if what.contains("after a power loss") {
        ExitMoment::AfterPowerLoss
    } else {
        ExitMoment::DuringRun
    };
    let at_start = status.strip_suffix(" at its start");
    NodeExit {
        status: exit_status(at_start.unwrap_or(status)),
        moment,
        at_start: at_start.is_some(),
        at_ms: None,
        child_of: what.split('`').nth(3).map(str::to_owned),
        kubelet_reason: None,
    }
}

pub(super) fn exit_status(text: &str) -> ExitStatus {
    let number = |start: &str| text.strip_prefix(start)?.strip_suffix(')')?.parse::<i32>().ok();
    let status = number("exited (").map(ExitStatus::Code).or(number("killed (").map(ExitStatus::Signal));
    status.unwrap_or_else(|| ExitStatus::Other(text.to_owned()))
}
