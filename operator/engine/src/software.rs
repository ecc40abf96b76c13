//! What each node runs and has run, by version and digest.

use std::collections::{BTreeMap, VecDeque};

use netsplit_backend::{NodeState, NodeStatus, Runs};
use netsplit_observe::NodeView;
use serde::{Deserialize, Serialize};

/// The maximum number of periods that are kept per node. An experiment does not have more faults than this.
const MAX_KEPT: usize = 101;
/// The number of characters of a digest that are displayed.
const SHOWN: usize = "sha256:".len() + 12;

/// The software that some nodes ran. A string is empty if its value is not known. The JSON keys are stable:
/// you may add keys, but never rename one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Ran {
    pub nodes: Vec<String>,
    /// The milliseconds from the start of the run until the first of these nodes started this software, or 0
    /// if it did so before the run.
    pub from_ms: u64,
    /// The version that the nodes report.
    pub version: String,
    pub program: String,
    pub image: String,
    /// The variables and arguments that an upgrade has added.
    pub options: String,
    /// The digest of the image, or else of the program.
    pub digest: String,
}

impl Ran {
    pub const COLUMNS: [&str; 5] = ["NODES", ">FIRST AT", "VERSION", "RAN", "DIGEST"];

    fn texts(&self) -> [&String; 5] {
        [&self.version, &self.program, &self.image, &self.options, &self.digest]
    }

    pub fn row(&self) -> Vec<String> {
        let what = if self.image.is_empty() {
            self.program.clone()
        } else {
            format!("{} in {}", self.program, self.image)
        };
        vec![
            netsplit_backend::first_few(&self.nodes, 8),
            format!("{:.1} s", self.from_ms as f64 / 1_000.0),
            self.version.clone(),
            format!("{what} {}", self.options).trim_end().to_owned(),
            short_digest(&self.digest).to_owned(),
        ]
    }
}

/// Shortens a digest to the form `sha256:0123456789ab`.
pub fn short_digest(digest: &str) -> &str {
    digest.get(..SHOWN).unwrap_or(digest)
}

/// Describes a node's software as `my-node --fast (sha256:0123456789ab)`, and includes its image if it has
/// one.
pub(crate) fn describe(runs: &Runs) -> String {
    let name = runs.program.rsplit('/').next().unwrap_or_default();
    let command = format!("{name} {}", runs.options);
    let image = if runs.image.is_empty() { String::new() } else { format!(" in {}", runs.image) };
    format!("{}{image} ({})", command.trim_end(), short_digest(&runs.digest))
}

/// The periods in which each node ran different software, oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<String, VecDeque<Period>>);

#[derive(Debug)]
struct Period {
    runs: Runs,
    since_ms: u64,
    /// The reported version, or `None` until the node has reported one.
    version: Option<String>,
}

impl History {
    /// Records what the nodes are running. `view` returns the observed state of the node with that name.
    pub fn see(&mut self, nodes: &[NodeStatus], view: impl Fn(&str) -> Option<NodeView>, now_ms: u64) {
        // A suspended pod may already have its new image.
        for status in
            nodes.iter().filter(|status| status.suspension.is_none() && !status.runs.digest.is_empty())
        {
            let periods = self.0.entry(status.name.clone()).or_default();
            // After a takeover, the operator sees a pod's image before it knows the program in it.
            if let Some(last) = periods.back_mut()
                && last.runs.program.is_empty()
                && last.runs.digest == status.runs.digest
            {
                last.runs.clone_from(&status.runs);
            }
            let period = |version| Period { runs: status.runs.clone(), since_ms: now_ms, version };
            match periods.back_mut().filter(|last| last.runs.is_same(&status.runs)) {
                None => periods.push_back(period(None)),
                Some(last) if status.state == NodeState::Running => {
                    let answered =
                        view(&status.name).filter(|view| view.answered_at_ms > Some(last.since_ms));
                    let version = answered.map(|view| view.version).filter(|version| !version.is_empty());
                    if last.version.is_none() {
                        last.version = version;
                    } else if version.is_some() && version != last.version {
                        // The same start script now runs other code.
                        periods.push_back(period(version));
                    }
                }
                Some(_) => {}
            }
            if periods.len() > MAX_KEPT {
                periods.pop_front();
            }
        }
    }

    /// Fills in the missing version of each node that has only ever run one program, so that any of its answers
    /// is from that program. A resumed testnet can be up before [`Self::see`] gets a second answer.
    pub fn complete(&mut self, views: &[NodeView]) {
        for view in views.iter().filter(|view| !view.version.is_empty()) {
            if let Some(periods) = self.0.get_mut(&view.name).filter(|periods| periods.len() == 1) {
                periods[0].version.get_or_insert_with(|| view.version.clone());
            }
        }
    }

    /// Returns what these nodes have run since `from_ms`. Nodes share an entry if they ran the same software
    /// at the same position in their history.
    pub fn since<'a>(&self, nodes: impl Iterator<Item = &'a str>, from_ms: u64) -> Vec<Ran> {
        let mut all: Vec<(usize, Ran)> = Vec::new();
        for (node, periods) in nodes.filter_map(|node| Some((node, self.0.get(node)?))) {
            let first = periods.iter().rposition(|period| period.since_ms <= from_ms).unwrap_or_default();
            for (turn, Period { runs, since_ms, version }) in periods.iter().skip(first).enumerate() {
                let ran = Ran {
                    nodes: vec![node.to_owned()],
                    from_ms: if turn == 0 { 0 } else { since_ms.saturating_sub(from_ms) },
                    version: version.clone().unwrap_or_default(),
                    program: runs.program.clone(),
                    image: runs.image.clone(),
                    options: runs.options.clone(),
                    digest: runs.digest.clone(),
                };
                match all
                    .iter_mut()
                    .find(|(other_turn, other)| *other_turn == turn && other.texts() == ran.texts())
                {
                    Some((_, other)) => {
                        other.nodes.push(node.to_owned());
                        other.from_ms = other.from_ms.min(ran.from_ms);
                    }
                    None => all.push((turn, ran)),
                }
            }
        }
        let mut all: Vec<Ran> = all.into_iter().map(|(_, ran)| ran).collect();
        all.sort_by_key(|ran| ran.from_ms);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running() -> NodeStatus {
        NodeStatus {
            name: "a".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: None,
            runs: Runs { digest: "same".to_owned(), ..Runs::default() },
        }
    }

    #[test]
    fn another_reported_version_is_listed_even_if_the_files_are_the_same() {
        let nodes = [running()];
        let mut history = History::default();
        for (now_ms, version) in [(10, "1"), (20, "1"), (30, "1"), (40, "2"), (50, "2")] {
            let view =
                NodeView { version: version.to_owned(), answered_at_ms: Some(now_ms), ..NodeView::default() };
            history.see(&nodes, |_| Some(view.clone()), now_ms);
        }
        let ran = history.since(["a"].into_iter(), 15);
        let ran: Vec<(u64, &str)> = ran.iter().map(|ran| (ran.from_ms, ran.version.as_str())).collect();
        assert_eq!(ran, [(0, "1"), (25, "2")]);
    }

    #[test]
    fn an_early_answer_gives_the_version_of_the_first_program_only() {
        let views = [NodeView { name: "a".to_owned(), version: "1".to_owned(), ..NodeView::default() }];
        let mut history = History::default();
        for (digest, version) in [("old", "1"), ("new", "")] {
            let mut node = running();
            node.runs.digest = digest.to_owned();
            history.see(&[node], |_| None, 10);
            history.complete(&views);
            assert_eq!(history.since(["a"].into_iter(), u64::MAX)[0].version, version);
        }
    }

    #[test]
    fn a_program_or_version_that_becomes_known_adds_no_row() {
        let mut history = History::default();
        let seen = [(10, "", ""), (20, "old", ""), (30, "old", ""), (40, "old", "1"), (50, "new", "1")];
        for (now_ms, program, version) in seen {
            let mut node = running();
            node.runs.image = "image".to_owned();
            node.runs.program = program.to_owned();
            let view =
                NodeView { version: version.to_owned(), answered_at_ms: Some(now_ms), ..NodeView::default() };
            history.see(&[node], |_| Some(view.clone()), now_ms);
        }
        let ran = history.since(["a"].into_iter(), 0);
        let ran: Vec<_> = ran.iter().map(|ran| (ran.program.as_str(), ran.version.as_str())).collect();
        assert_eq!(ran, [("old", "1"), ("new", "")]);
    }
}
