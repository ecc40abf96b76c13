//! The Markdown report of a finding. Its reader maintains the node and does not know netsplit, so the text
//! avoids netsplit's own terms.

mod steps;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use anyhow::{Context as _, Result};
use netsplit_explore::{Failure, Finding, Stage};
use netsplit_host::shell::quoted;
use netsplit_outcome::{RunOutcome, migration};
use netsplit_plan::experiment::{ExitCause, Facts, Reason};
use netsplit_spec::format_duration;
use serde::Deserialize;

use super::{
    counted,
    folder::{EXPERIMENT, REPORT},
};
use crate::{
    HTML, JSON, about, logs,
    markdown::{escaped, fenced, table},
};

pub(super) const FIRST_LINE: &str = "<!-- netsplit rewrites this file during a search. Edit a copy. -->";
/// The maximum number of nodes whose logs are quoted.
const MAX_LOGS: usize = 2;
const IDS: &str = " The IDs above are abbreviated. If a node reports an ID in another form than 64 hex digits, \
                   the BLAKE3 hash of that text is shown instead, so look the block up by its height.";
const OUTDATED: &str = " The programs have changed since then, and later runs are not counted.";

/// What a finding's report says about the testnet, beyond what its run has recorded.
#[derive(Debug, Default)]
pub struct Setup {
    /// A few sentences about the nodes and their load.
    pub summary: String,
    /// The commands that prepare and start the nodes, as lines for a shell.
    pub commands: Vec<String>,
    /// The environment variables that have selected the nodes' programs.
    pub variables: Vec<(String, String)>,
    /// The value of `--timeout`.
    pub timeout: Option<Duration>,
}

/// The content of a run's `report.json`.
#[derive(Deserialize)]
pub(super) struct Run {
    about: About,
    #[serde(flatten)]
    pub outcome: RunOutcome,
}

impl Run {
    pub fn read(dir: &Path) -> Result<Self> {
        let file = dir.join(JSON);
        let unreadable = || format!("cannot read {}", file.display());
        let bytes = fs::read(&file).with_context(unreadable)?;
        let mut json = serde_json::from_slice(&bytes).with_context(unreadable)?;
        migration::outcome(&mut json);
        serde_json::from_value(json).with_context(unreadable)
    }
}

#[derive(Deserialize)]
struct About {
    version: String,
    repeat: String,
}

/// Renders the report. `dir` contains the report of a failed run of the finding's smallest case.
pub(super) fn render(finding: &Finding, setup: &Setup, dir: &Path) -> Result<String> {
    let Run { about, outcome } = Run::read(dir)?;
    let (title, expected) = title_and_expectation(&finding.failure);
    let versions: Vec<_> = outcome.software.iter().map(crate::rows::software).collect();
    let shows_ids = finding.failure.symptom.reason == Reason::Fork;
    let settings = finding.case.variation.lines();
    let settings = (!settings.is_empty())
        .then(|| format!("These settings differ from the defaults: {}.", settings.join("; ")));
    let blocks = [
        format!("{FIRST_LINE}\n# {title}"),
        format!(
            "- **Expected:** {}.\n- **Seen:** {}.\n- **How often:** {}{}",
            escaped(&expected),
            escaped(finding.failure.detail.trim_end_matches('.')),
            frequency(finding),
            if finding.is_outdated { OUTDATED } else { "" }
        ),
        format!(
            "This was found by {}, which runs a private network, injects faults, and reads each node's blocks \
             through its API. A block is *final* once a node reports it as committed.{}",
            escaped(&about.version),
            if shows_ids { IDS } else { "" }
        ),
        "## Versions and setup".to_owned(),
        [table(&crate::rows::SOFTWARE_COLUMNS, &versions).trim_end().to_owned()]
            .into_iter()
            .chain(remarks(&outcome))
            .collect::<Vec<_>>()
            .join("\n\n"),
        escaped(&[setup.summary.clone()].into_iter().chain(settings).collect::<Vec<_>>().join(" ")),
        fenced("sh", &setup.commands),
        format!(
            "The addresses and folders are examples. [{EXPERIMENT}]({EXPERIMENT}) has the whole configuration."
        ),
        "## What was done".to_owned(),
        steps::render(&finding.case.experiment, &finding.failure, &outcome),
        "## Logs".to_owned(),
        log_excerpts(&finding.failure.facts, &outcome, dir),
        format!(
            "All nodes' logs are in [{REPORT}/{0}]({REPORT}/{0}), and the timeline is in [{REPORT}/{HTML}]({REPORT}/{HTML}).",
            logs::FOLDER
        ),
        "## How to repeat it".to_owned(),
        format!(
            "Install netsplit and the programs above, and run this in the folder of this file. If the failure \
             occurs, the command exits with code {}, and its last line contains `{}`.",
            outcome.verdict.exit_code() as u8,
            finding.failure.symptom.reason
        ),
        fenced("sh", &repeat(&about.repeat, setup)),
    ];
    Ok(blocks.join("\n\n") + "\n")
}

/// Returns the paragraphs below the table of versions: the run's warnings, and the full digest of each image and
/// of each file that was put into one. A tag may have moved by the time the report is read.
fn remarks(outcome: &RunOutcome) -> Vec<String> {
    let mut digests = BTreeSet::new();
    for ran in outcome.software.iter().filter(|ran| !ran.image.is_empty() && !ran.digest.is_empty()) {
        let image = escaped(&ran.image);
        digests.insert(format!("- The image {image} was {}.", escaped(&ran.digest)));
        digests.extend(ran.overlay.iter().map(|(path, digest)| {
            format!(
                "- The overlay put a local file with {} at {} in {image}.",
                escaped(digest),
                escaped(path)
            )
        }));
    }
    let digests = (!digests.is_empty()).then(|| Vec::from_iter(digests).join("\n"));
    outcome.warnings.iter().map(|text| format!("**Warning:** {}.", escaped(text))).chain(digests).collect()
}

fn title_and_expectation(failure: &Failure) -> (&'static str, String) {
    let what = &failure.symptom.what;
    let (title, expected) = match failure.symptom.reason {
        Reason::NodeHung if !failure.is_hang() => (
            "A node stops answering after a fault",
            "After a fault, every node answers requests again, and keeps doing so",
        ),
        Reason::NodeHung => {
            ("A node hangs without any fault", "Every node answers requests and follows the chain")
        }
        Reason::NodeExited => (
            "A node crashes or does not start again",
            "A node runs until it is stopped, shuts down without a crash, and starts again with its data",
        ),
        Reason::Fork => (
            "Two different blocks are final at the same height",
            "All nodes have the same final block at each height, and that block never changes",
        ),
        Reason::StatesDiffer => {
            ("Nodes compute different states", "The same blocks lead to the same state on all nodes")
        }
        Reason::FinalBlocksLost => ("Final blocks are lost", "A block that was reported as final is kept"),
        Reason::TransactionLost => {
            ("A confirmed transaction is lost", "Each confirmed transaction stays in the chain")
        }
        Reason::TransactionRepeated => {
            ("A transaction is included twice", "Each transaction is in the chain only once")
        }
        Reason::Misbehaviour => (
            "An unmodified node is convicted of misbehaviour",
            "The chain records no evidence, such as a double vote, against a node",
        ),
        Reason::NotRecovered => {
            let title =
                if failure.is_slow_recovery { "A node recovers slowly" } else { "A node does not recover" };
            let limit = failure.expected.limit().map_or_default(format_duration);
            return (
                title,
                format!(
                    "After a fault, every node has a new final block within {limit}, and keeps following the chain"
                ),
            );
        }
        _ => return ("A check of the network fails", format!("This check passes: {what}")),
    };
    (title, expected.to_owned())
}

fn frequency(finding: &Finding) -> String {
    let rate = finding.rate;
    if finding.failure.is_hang() {
        return format!(
            "A node hung in {} of {} of the network.",
            rate.failed,
            counted(rate.runs as usize, "start")
        );
    }
    let remark = match (finding.stage, &finding.original) {
        (Stage::Dismissed, _) => " It did not recur, so it may have been chance.",
        (Stage::Confirming | Stage::Done, Some(_)) => "",
        (Stage::Confirming | Stage::Done, None) if rate.failed > 1 => "",
        _ => " They have not been reduced to a minimum, so some may be unnecessary.",
    };
    format!("The steps below {rate}.{remark}")
}

/// Quotes the logs of the nodes that the failure names, or else of those that a fault has hit.
fn log_excerpts(facts: &Facts, outcome: &RunOutcome, dir: &Path) -> String {
    let is_named = |node: &String| facts.nodes.contains(node);
    let is_hit = |node: &String| outcome.faults.iter().any(|fault| fault.nodes.contains(node));
    let mut nodes: Vec<&String> = outcome.logs.iter().map(|log| &log.node).collect();
    if nodes.iter().any(|node| is_named(node)) {
        nodes.retain(|node| is_named(node) || is_hit(node));
    }
    nodes.sort_by_key(|node| (!is_named(node), !is_hit(node)));
    let quote = |node: &String| {
        let name = escaped(node);
        let log = match fs::read(dir.join(logs::FOLDER).join(logs::file_name(node))) {
            Ok(log) => log,
            Err(error) => return format!("The log of {name} cannot be read: {error}."),
        };
        let exits = outcome.exits.iter().filter(|event| event.node == *node).map(|event| &event.exit);
        // The node's other processes are shut down after the one that has crashed.
        let exit = exits.max_by_key(|exit| exit.crashed || exit.cause == ExitCause::ByItself);
        match logs::excerpt(
            &String::from_utf8_lossy(&log),
            facts.message.as_deref().unwrap_or_default(),
            exit,
        )
        .as_slice()
        {
            [] => format!("{name} logged nothing."),
            lines => format!("{name}, with line numbers:\n\n{}", fenced("text", lines)),
        }
    };
    nodes.into_iter().take(MAX_LOGS).map(quote).collect::<Vec<_>>().join("\n\n")
}

/// Adapts the command that repeats a run to the folder of the finding.
fn repeat(of_run: &str, setup: &Setup) -> Vec<String> {
    let mut command = of_run.replace(&format!("{}/{}", about::FOLDER, about::SPEC), EXPERIMENT);
    if let Some((timeout, (program, file))) = setup.timeout.zip(command.rsplit_once(" run ")) {
        command = format!("{program} run --timeout {} {file}", format_duration(timeout));
    }
    let exports = setup.variables.iter().map(|(name, value)| format!("export {name}={}", quoted(value)));
    exports.chain([command]).collect()
}
