//! Runs a user's script on the session's backend, and keeps the end of its output.

use std::{path::PathBuf, sync::OnceLock};

use futures::future::join_all;
use netsplit_backend::{
    BackendError, CpuWait, PortKind, ScriptExit, ScriptPort, ScriptRequest, ScriptSink, ScriptTail,
};
use netsplit_plan::experiment::{self, Checked, ScriptEnd};
use netsplit_spec::checks::{Script, ValidScript};
use parking_lot::Mutex;

use super::shown;
use crate::Session;

/// What a script has done so far.
#[derive(Default)]
pub(crate) struct Output {
    progress: Mutex<Progress>,
    tail: ScriptTail,
    /// The name and the output of each node, if the script runs inside nodes.
    of_nodes: OnceLock<Vec<(String, ScriptTail)>>,
}

#[derive(Default)]
struct Progress {
    has_started: bool,
    may_overrun: bool,
    overrun: Option<CpuWait>,
}

impl Output {
    pub fn text(&self) -> String {
        let Some(nodes) = self.of_nodes.get() else { return self.tail.text(ScriptTail::MAX_BYTES) };
        let section = |(node, tail): &(String, ScriptTail)| {
            let text = tail.text(ScriptTail::MAX_BYTES / nodes.len());
            (!text.is_empty()).then(|| format!("==> {node} <==\n{}\n", text.trim_end()))
        };
        nodes.iter().filter_map(section).collect()
    }
}

impl ScriptSink for Output {
    fn started(&self) {
        self.progress.lock().has_started = true;
    }

    fn wrote(&self, bytes: &[u8]) {
        self.tail.wrote(bytes);
    }

    fn may_overrun(&self) -> bool {
        self.progress.lock().may_overrun
    }

    fn overruns(&self, waited: CpuWait) {
        self.progress.lock().overrun = Some(waited);
    }
}

/// Returns the request to run a script, without a deadline.
pub(crate) fn request(session: &Session, script: &Script, folder: Option<PathBuf>) -> ScriptRequest {
    let ports = session.plan.nodes.iter().flat_map(|node| {
        let ports = session.chain.ports(node.index);
        let named = ports.named.into_iter().map(|port| (PortKind::Named(port.name), port.number));
        let all = [(PortKind::Api, ports.api), (PortKind::Metrics, ports.http)].into_iter().chain(named);
        all.map(|(kind, number)| ScriptPort { node: node.name.clone(), kind, number })
    });
    ScriptRequest {
        words: script.words(),
        folder,
        image: script.image.clone(),
        user: script.user,
        deadline: None,
        testnet: session.plan.name.clone(),
        nodes: session.plan.nodes.iter().map(|node| node.name.clone()).collect(),
        ports: ports.collect(),
    }
}

pub(super) async fn check(session: &Session, wanted: &ValidScript, output: &Output) -> ScriptEnd {
    if !wanted.inside.is_empty() {
        return check_inside(session, wanted, output).await;
    }
    let request = ScriptRequest {
        deadline: Some(wanted.within),
        ..request(session, &wanted.script, wanted.folder.clone())
    };
    output.end(session.backend.run_script(&request, output).await)
}

impl Output {
    pub fn has_started(&self) -> bool {
        self.progress.lock().has_started
    }

    pub fn allow_overrun(&self, is_allowed: bool) {
        self.progress.lock().may_overrun = is_allowed;
    }

    /// Returns the script's overrun, or `None` unless it was left running after its deadline.
    pub fn overrun(&self) -> Option<Checked> {
        let CpuWait { measured_ms, waited_ms } = self.progress.lock().overrun?;
        Some(Checked::ScriptOverdue(experiment::CpuWait { measured_ms, waited_ms }))
    }

    /// Marks the script as not started, until it is started again.
    pub fn forget_start(&self) {
        self.progress.lock().has_started = false;
    }

    pub fn end(&self, exit: Result<ScriptExit, BackendError>) -> ScriptEnd {
        end_of(exit, &self.tail)
    }
}

fn end_of(exit: Result<ScriptExit, BackendError>, tail: &ScriptTail) -> ScriptEnd {
    let text = tail.text(ScriptTail::MAX_BYTES);
    let last_line = shown(text.trim_end().lines().next_back().unwrap_or_default().as_bytes());
    match exit {
        Ok(ScriptExit::Code(code)) => ScriptEnd::Exited { code, last_line },
        Ok(ScriptExit::Late) => ScriptEnd::Late { last_line },
        Err(error) => ScriptEnd::NotRun(format!("{:#}", anyhow::Error::from(error))),
    }
}

async fn check_inside(session: &Session, wanted: &ValidScript, output: &Output) -> ScriptEnd {
    let nodes = output.of_nodes.get_or_init(|| {
        wanted
            .inside
            .iter()
            .map(|node| (session.plan.nodes[*node].name.clone(), ScriptTail::default()))
            .collect()
    });
    let mut runs = Vec::new();
    for (node, tail) in nodes {
        let environment = vec![
            ("NETSPLIT_TESTNET".to_owned(), session.plan.name.clone()),
            ("NETSPLIT_NODE".to_owned(), node.clone()),
        ];
        let script = netsplit_backend::Script { words: wanted.script.words(), environment };
        runs.push(async move {
            let exit = session.backend.run_script_in(node, &script, wanted.within, tail).await;
            (node.as_str(), end_of(exit, tail))
        });
    }
    decisive(join_all(runs).await)
}

/// Returns the end that decides the check, with its node in the text. A script that did not run in one node
/// comes first, because that may be why it has failed in another.
fn decisive(ends: Vec<(&str, ScriptEnd)>) -> ScriptEnd {
    let count = ends.len();
    let first = ends.into_iter().min_by_key(|(_, end)| match end {
        ScriptEnd::NotRun(_) => 0,
        ScriptEnd::Exited { code: 0, .. } => 3,
        ScriptEnd::Exited { .. } => 1,
        ScriptEnd::Late { .. } => 2,
    });
    let Some((node, mut end)) = first else { return ScriptEnd::NotRun("`in` names no node".to_owned()) };
    match &mut end {
        ScriptEnd::Exited { code: 0, last_line } if count > 1 => {
            *last_line = format!("in each of {count} nodes");
        }
        ScriptEnd::Exited { last_line: text, .. }
        | ScriptEnd::Late { last_line: text }
        | ScriptEnd::NotRun(text) => {
            *text = if text.is_empty() {
                format!("in {node}")
            } else {
                format!("in {node}: {}", shown(text.as_bytes()))
            };
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_passes_only_if_it_succeeds_in_every_node() {
        let exited = |code, line: &str| ScriptEnd::Exited { code, last_line: line.to_owned() };
        let late = |line: &str| ScriptEnd::Late { last_line: line.to_owned() };
        let not_run = |why: &str| ScriptEnd::NotRun(why.to_owned());
        let mut ends = Vec::new();
        for (node, end, expected) in [
            ("a", exited(0, "ok"), exited(0, "in a: ok")),
            ("b", exited(0, "ok"), exited(0, "in each of 2 nodes")),
            ("c", late(""), late("in c")),
            ("d", exited(7, "why"), exited(7, "in d: why")),
            ("e", not_run("gone"), not_run("in e: gone")),
            ("f", exited(0, ""), not_run("in e: gone")),
        ] {
            ends.push((node, end));
            assert_eq!(decisive(ends.clone()), expected);
        }
    }
}
