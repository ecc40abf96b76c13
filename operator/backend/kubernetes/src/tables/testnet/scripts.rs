//! Adds the scripts that run inside nodes to the agents' tables.
//!
//! A script belongs to one stream of one agent, and both sides forget it when that stream ends. It therefore
//! never starts a second time, whether the agent restarts, the pod is replaced or another operator takes over.

use std::{
    collections::{BTreeMap, HashMap},
    time::Instant,
};

use netsplit_proto::agent::{Script, ScriptReport, ScriptReports};
use tokio::sync::watch;

use super::TestnetState;

/// The scripts of one stream by their ids, each with the channel for its reports.
#[derive(Debug, Default)]
pub(super) struct Scripts(BTreeMap<u64, (Script, watch::Sender<ScriptReport>)>);

impl Scripts {
    pub(super) fn ids(&self) -> Vec<u64> {
        self.0.keys().copied().collect()
    }

    pub(super) fn message(&self) -> HashMap<u64, Script> {
        self.0.iter().map(|(id, (script, _))| (*id, script.clone())).collect()
    }

    pub(super) fn record(&self, reports: &ScriptReports) {
        for (id, (_, sender)) in &self.0 {
            if let Some(report) = reports.by_id.get(id) {
                sender.send_modify(|known| known.clone_from(report));
            }
        }
    }
}

impl TestnetState {
    /// Sends a script to a node's agent, and returns its id and its reports, whose channel closes with the
    /// agent's stream. Returns `None` if the agent is not connected.
    pub(in super::super) fn start_script(
        &mut self,
        node: &str,
        script: Script,
        now: Instant,
    ) -> Option<(u64, watch::Receiver<ScriptReport>)> {
        let agent = self.nodes.get_mut(node)?.agent.as_mut().filter(|agent| agent.stream.is_some())?;
        let id = self.next_instance;
        self.next_instance += 1;
        let (sender, reports) = watch::channel(ScriptReport::default());
        agent.scripts.0.insert(id, (script, sender));
        self.publish(now, false);
        Some((id, reports))
    }

    pub(in super::super) fn remove_script(&mut self, node: &str, id: u64, now: Instant) {
        if let Some(agent) = self.nodes.get_mut(node).and_then(|node| node.agent.as_mut()) {
            agent.scripts.0.remove(&id);
            self.publish(now, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_proto::agent::{AgentReport, script_report::End};

    use super::{
        super::tests::{Tables, newcomer, three},
        *,
    };

    fn listed(tables: &Tables) -> usize {
        tables.borrow().as_ref().unwrap().scripts.len()
    }

    #[test]
    fn a_script_is_sent_on_only_one_stream() {
        let now = Instant::now();
        let (mut state, tables) = three(now);
        state.set_cuts(Vec::new(), now).unwrap();
        let (_, reports) = state.start_script("a", Script::default(), now).unwrap();
        assert_eq!(tables.iter().map(listed).collect::<Vec<_>>(), [1, 0, 0]);
        let (stream, again) = state.join("a", newcomer("a", "ua", 1), now).unwrap();
        assert_eq!(listed(&again), 0);
        reports.has_changed().unwrap_err();

        let (_, reports) = state.start_script("a", Script::default(), now).unwrap();
        state.leave("a", stream);
        reports.has_changed().unwrap_err();
        assert!(state.start_script("a", Script::default(), now).is_none());
    }

    #[test]
    fn a_script_gets_its_report_until_it_is_removed() {
        let now = Instant::now();
        let (mut state, tables) = three(now);
        state.set_cuts(Vec::new(), now).unwrap();
        let (id, reports) = state.start_script("a", Script::default(), now).unwrap();
        let ended = ScriptReport { end: Some(End::ExitCode(3)), ..ScriptReport::default() };
        let scripts = Some(ScriptReports { by_id: [(id, ended.clone())].into() });
        state.report("a", 1, AgentReport { scripts, ..AgentReport::default() }, now);
        assert_eq!(*reports.borrow(), ended);
        state.remove_script("a", id, now);
        assert_eq!(listed(&tables[0]), 0);
    }
}
