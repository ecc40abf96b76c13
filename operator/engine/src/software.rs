//! What each node runs and has run, by version and digest.

use std::collections::{BTreeMap, VecDeque};

use netsplit_backend::{NodeState, NodeStatus, Runs};
use netsplit_observe::NodeView;
use serde::{Deserialize, Serialize};

/// Of one node; an experiment has no more faults.
const MAX_KEPT: usize = 101;
/// Of a digest, for people.
const SHOWN: usize = "sha256:".len() + 12;

/// What some nodes ran. A text is empty if it is not known. Keys are stable: add, never rename.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Ran {
    pub nodes: Vec<String>,
    /// Milliseconds from the run's start until the first of them began with it; 0 if that was before.
    pub from_ms: u64,
    /// As the nodes tell it.
    pub version: String,
    pub program: String,
    pub image: String,
    /// The variables and arguments that an upgrade has added.
    pub options: String,
    /// Of the image, or else of the program.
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

/// `sha256:0123456789ab`.
pub fn short_digest(digest: &str) -> &str {
    digest.get(..SHOWN).unwrap_or(digest)
}

/// `my-node --fast (sha256:0123456789ab)`, or the same with its image.
pub(crate) fn describe(runs: &Runs) -> String {
    let name = runs.program.rsplit('/').next().unwrap_or_default();
    let command = format!("{name} {}", runs.options);
    let image = if runs.image.is_empty() { String::new() } else { format!(" in {}", runs.image) };
    format!("{}{image} ({})", command.trim_end(), short_digest(&runs.digest))
}

/// By node, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<String, VecDeque<Period>>);

#[derive(Debug)]
struct Period {
    runs: Runs,
    since_ms: u64,
    /// `None` until the node has answered.
    version: Option<String>,
}

impl History {
    /// `view` gives the node with this name.
    pub fn see(&mut self, nodes: &[NodeStatus], view: impl Fn(&str) -> Option<NodeView>, now_ms: u64) {
        // While a pod is held it may have its new image already.
        for status in
            nodes.iter().filter(|status| status.suspension.is_none() && !status.runs.digest.is_empty())
        {
            let periods = self.0.entry(status.name.clone()).or_default();
            let period = |version| Period { runs: status.runs.clone(), since_ms: now_ms, version };
            match periods.back_mut().filter(|last| last.runs.is_same(&status.runs)) {
                None => periods.push_back(period(None)),
                Some(last) if status.state == NodeState::Running => {
                    let answered =
                        view(&status.name).filter(|view| view.answered_at_ms > Some(last.since_ms));
                    let version = answered.map(|view| view.version);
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

    /// What these nodes have run from this time on; one entry for all that began the same in the same turn.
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

    #[test]
    fn another_reported_version_is_listed_even_if_the_files_are_the_same() {
        let nodes = [NodeStatus {
            name: "a".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: None,
            runs: Runs { digest: "same".to_owned(), ..Runs::default() },
        }];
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
}
