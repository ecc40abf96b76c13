//! Derives events from the differences between two successive observations of a testnet. This module does no
//! I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use netsplit_engine::{RunView, faults::Stage};
use netsplit_plan::experiment::{Phase, PowerLoss, TimelineKind};

use crate::{
    read::short_list,
    snapshot::{Chain, Event, Fault, Health, Node, NodeLayout, NodeState, Tone},
};

const EVENTS_KEPT: usize = 60;

#[derive(Debug, Default)]
pub(crate) struct Observation {
    pub chain: Chain,
    pub nodes: Vec<Node>,
    pub faults: Vec<Fault>,
    pub power_losses: Vec<Arc<PowerLoss>>,
    pub run: Option<RunView>,
}

#[derive(Debug, Default)]
pub(crate) struct EventLog {
    last: Observation,
    events: VecDeque<Event>,
}

type News = Vec<(Tone, String)>;

impl EventLog {
    pub fn see(&mut self, layout: &[NodeLayout], now: Observation) {
        let last = &self.last;
        let news = [
            of_faults(&last.faults, &now.faults),
            of_power_losses(&last.power_losses, &now.power_losses),
            of_nodes(layout, &last.nodes, &now.nodes),
            of_chain(&last.chain, &now.chain).into_iter().collect(),
            now.run.as_ref().map_or_default(|run| of_run(last.run.as_ref(), run)),
        ];
        let at_ms = now.chain.now_ms;
        self.events.extend(news.into_iter().flatten().map(|(tone, text)| Event { at_ms, tone, text }));
        self.events.drain(..self.events.len().saturating_sub(EVENTS_KEPT));
        self.last = now;
    }

    pub fn events(&self) -> Vec<Event> {
        self.events.iter().cloned().collect()
    }
}

fn of_faults(last: &[Fault], now: &[Fault]) -> News {
    let ended = last.iter().filter(|old| now.iter().all(|fault| fault.id != old.id));
    let changed =
        now.iter().filter(|fault| !last.iter().any(|old| old.id == fault.id && old.state == fault.state));
    let tone = |fault: &Fault| if fault.state == Stage::Violated.as_str() { Tone::Bad } else { Tone::Fault };
    let changed = changed.map(|fault| (tone(fault), format!("{}: {}", fault.state, fault.title)));
    ended.map(|fault| (Tone::Good, format!("healed: {}", fault.title))).chain(changed).collect()
}

fn of_power_losses(last: &[Arc<PowerLoss>], now: &[Arc<PowerLoss>]) -> News {
    let known: BTreeSet<_> = last.iter().map(|loss| (&loss.fault, &loss.node)).collect();
    let describe = |loss: &Arc<PowerLoss>| {
        let files: Vec<String> = loss.lost.iter().map(ToString::to_string).collect();
        (
            Tone::Fault,
            if files.is_empty() { loss.to_string() } else { format!("{loss}: {}", short_list(&files)) },
        )
    };
    now.iter().filter(|loss| !known.contains(&(&loss.fault, &loss.node))).map(describe).collect()
}

/// Returns the events for the nodes whose state has changed. Nodes that change together share one event.
fn of_nodes(layout: &[NodeLayout], last: &[Node], now: &[Node]) -> News {
    let mut changed: BTreeMap<&str, (Tone, Vec<String>)> = BTreeMap::new();
    for ((place, old), node) in layout.iter().zip(last).zip(now) {
        let (word, tone) = match node.state {
            _ if node.restarts > old.restarts => ("restarted", Tone::Plain),
            state if state == old.state => continue,
            NodeState::Running => ("running", Tone::Good),
            state => (state.as_str(), Tone::Bad),
        };
        changed.entry(word).or_insert((tone, Vec::new())).1.push(place.name.clone());
    }
    changed
        .into_iter()
        .map(|(word, (tone, names))| (tone, format!("{word}: {}", short_list(&names))))
        .collect()
}

fn of_chain(last: &Chain, now: &Chain) -> Option<(Tone, String)> {
    if last.health == now.health {
        return None;
    }
    let height = now.blocks.first().map_or(0, |newest| newest.height);
    match now.health {
        Health::Starting => None,
        Health::Branched => Some((Tone::Fault, format!("the chain has {} branches", now.branches.len()))),
        Health::Live if last.health == Health::Branched => {
            Some((Tone::Good, format!("the chain has one branch again, and is final up to height {height}")))
        }
        Health::Live => Some((Tone::Good, format!("the chain is live at height {height}"))),
        Health::Stalled => Some((Tone::Bad, format!("the chain has stalled at height {height}"))),
        Health::Forked => {
            Some((Tone::Bad, "the chain has forked: nodes have finalized different blocks".to_owned()))
        }
    }
}

/// Returns the new events of a run, except those that the testnet's own events already cover.
fn of_run(last: Option<&RunView>, run: &RunView) -> News {
    let known = last.filter(|last| last.started_ms == run.started_ms).map_or(0, |last| last.timeline.len());
    let tone = |kind| match kind {
        TimelineKind::Phase | TimelineKind::Expectation => Some(Tone::Plain),
        TimelineKind::Verdict if run.phase == Phase::Passed => Some(Tone::Good),
        TimelineKind::Verdict | TimelineKind::HostOverloaded => Some(Tone::Bad),
        _ => None,
    };
    let new = run.timeline.iter().skip(known);
    new.filter_map(|event| Some((tone(event.kind)?, format!("{}: {}", run.name, event.text)))).collect()
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::{LostFile, LostKind};

    use super::*;

    #[test]
    fn a_power_loss_is_one_event_that_names_its_files() {
        let loss = Arc::new(PowerLoss {
            fault: "off".to_owned(),
            node: "v-0".to_owned(),
            renames: netsplit_spec::Renames::Journal,
            torn_seed: None,
            files: 1,
            bytes: 9,
            lost: vec![LostFile { path: "data/wal".to_owned(), what: LostKind::Bytes, bytes: 9, from: None }],
        });
        let mut log = EventLog::default();
        for power_losses in [vec![Arc::clone(&loss)], vec![loss], Vec::new()] {
            log.see(&[], Observation { power_losses, ..Observation::default() });
        }
        let [event] = &log.events()[..] else { panic!("{log:?}") };
        assert!(event.text.ends_with("in 1 file (renames: journal): 9 bytes of data/wal"), "{event:?}");
    }

    #[test]
    fn a_hundred_nodes_that_go_down_are_one_event_and_the_log_is_bounded() {
        let layout: Vec<NodeLayout> =
            (0..100).map(|n| NodeLayout { name: format!("n-{n}"), ..NodeLayout::default() }).collect();
        let all = |state| Observation {
            nodes: vec![Node { state, ..Node::default() }; 100],
            ..Observation::default()
        };
        let mut log = EventLog::default();
        for state in [NodeState::Running, NodeState::Down, NodeState::Down] {
            log.see(&layout, all(state));
        }
        let text = "down: n-0, n-1 and 98 more".to_owned();
        assert_eq!(log.events(), [Event { at_ms: 0, tone: Tone::Bad, text }]);
        for state in [NodeState::Running, NodeState::Paused].repeat(EVENTS_KEPT) {
            log.see(&layout, all(state));
        }
        assert_eq!(log.events().len(), EVENTS_KEPT);
    }
}
