//! What each node runs and has run, by version and digest.

use std::collections::{BTreeMap, VecDeque};

use netsplit_backend::{NodeState, NodeStatus, Runs};
use netsplit_observe::NodeView;
use netsplit_outcome::{Ran, short_digest, with_overlay};
use netsplit_spec::MAIN_PROCESS;

/// The maximum number of periods that are kept per node. An experiment does not have more faults than this.
const MAX_KEPT: usize = 101;

/// Describes a node's software as `my-node --fast (sha256:0123456789ab)`, and includes its image if it has
/// one.
pub(crate) fn describe(runs: &Runs) -> String {
    let name = runs.program.rsplit('/').next().unwrap_or_default();
    let command = format!("{name} {}", runs.options);
    let image = if runs.image.is_empty() { String::new() } else { format!(" in {}", runs.image) };
    with_overlay(&format!("{}{image} ({})", command.trim_end(), short_digest(&runs.digest)), &runs.overlay)
}

/// Returns the version that a process has reported in answer to a request sent after `since_ms`.
pub(crate) fn version_since<'a>(view: &'a NodeView, process: &str, since_ms: Option<u64>) -> Option<&'a str> {
    let read_at_ms = view.answered_at_ms.map(|at_ms| at_ms.saturating_sub(view.versions_age_ms));
    version_of(view, process).filter(|_| read_at_ms > since_ms)
}

fn version_of<'a>(view: &'a NodeView, process: &str) -> Option<&'a str> {
    let version = if process == MAIN_PROCESS { &view.version } else { view.sidecar_versions.get(process)? };
    Some(version.as_str()).filter(|version| !version.is_empty())
}

/// The periods in which each process ran different software, by node and process, oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<String, BTreeMap<String, VecDeque<Period>>>);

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
            let processes = self.0.entry(status.name.clone()).or_default();
            let view = view(&status.name).filter(|_| status.state == NodeState::Running);
            let mut own = status.runs.clone();
            for process in &status.runs.processes {
                if process.name == MAIN_PROCESS && process.runs {
                    // A sidecar's new file is no change of the node's own process.
                    own.files.clone_from(&process.software.files);
                } else if process.runs && !process.software.digest.is_empty() {
                    let periods = processes.entry(process.name.clone()).or_default();
                    extend(periods, &process.name, &process.software, view.as_ref(), now_ms);
                }
            }
            let periods = processes.entry(MAIN_PROCESS.to_owned()).or_default();
            // Only the launcher reports an upgrade of that process alone, and only once it has started it.
            let was_upgraded_alone = periods.back().is_some_and(|last| last.runs.main_upgrade().is_some());
            if !was_upgraded_alone || own.process(MAIN_PROCESS).is_some_and(|main| main.runs) {
                extend(periods, MAIN_PROCESS, &own, view.as_ref(), now_ms);
            }
        }
    }

    /// Fills in the missing version of each node that has only ever run one program, so that any of its answers
    /// is from that program. A resumed testnet can be up before [`Self::see`] gets a second answer.
    pub fn complete(&mut self, views: &[NodeView]) {
        for view in views {
            let processes = self.0.get_mut(&view.name).into_iter().flatten();
            for (process, periods) in processes.filter(|(_, periods)| periods.len() == 1) {
                if let Some(version) = version_of(view, process) {
                    periods[0].version.get_or_insert_with(|| version.to_owned());
                }
            }
        }
    }

    /// Returns what these nodes have run since `from_ms`. Nodes share an entry if they ran the same software
    /// at the same position in their history.
    pub fn since<'a>(&self, nodes: impl Iterator<Item = &'a str>, from_ms: u64) -> Vec<Ran> {
        let mut all: Vec<(usize, Ran)> = Vec::new();
        let processes =
            nodes.flat_map(|node| self.0.get(node).into_iter().flatten().map(move |one| (node, one)));
        for (node, (process, periods)) in processes {
            let first = periods.iter().rposition(|period| period.since_ms <= from_ms).unwrap_or_default();
            for (turn, Period { runs, since_ms, version }) in periods.iter().skip(first).enumerate() {
                let ran = Ran {
                    nodes: vec![node.to_owned()],
                    sidecar: (process != MAIN_PROCESS).then(|| process.clone()),
                    from_ms: if turn == 0 { 0 } else { since_ms.saturating_sub(from_ms) },
                    version: version.clone().unwrap_or_default(),
                    program: runs.program.clone(),
                    image: runs.image.clone(),
                    options: runs.options.clone(),
                    digest: runs.digest.clone(),
                    overlay: runs.overlay.clone(),
                };
                match all
                    .iter_mut()
                    .find(|(other_turn, other)| *other_turn == turn && other.identity() == ran.identity())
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
        all.sort_by_key(|ran| (ran.from_ms, ran.sidecar.is_some()));
        all
    }
}

/// Adds what one process is running to its periods. `view` is `None` unless the node is running.
fn extend(periods: &mut VecDeque<Period>, process: &str, runs: &Runs, view: Option<&NodeView>, now_ms: u64) {
    // After a takeover, the operator sees a pod's image before it knows the program in it.
    if let Some(last) = periods.back_mut()
        && last.runs.program.is_empty()
        && last.runs.digest == runs.digest
    {
        last.runs.clone_from(runs);
    }
    let period = |version| Period { runs: runs.clone(), since_ms: now_ms, version };
    match periods.back_mut().filter(|last| last.runs.is_same(runs)) {
        None => periods.push_back(period(None)),
        Some(last) => {
            let version =
                view.and_then(|view| version_since(view, process, Some(last.since_ms))).map(str::to_owned);
            if last.version.is_none() {
                last.version = version;
            } else if version.is_some() && version != last.version {
                // The same start script now runs other code.
                periods.push_back(period(version));
            }
        }
    }
    if periods.len() > MAX_KEPT {
        periods.pop_front();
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
