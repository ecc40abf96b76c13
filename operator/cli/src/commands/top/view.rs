//! The state that `netsplit top` shows, and its handling of keys. This module does no I/O.

use std::ops::ControlFlow;

use netsplit_live_view::snapshot::{Health, NodeState, Snapshot, Tone};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::cli::Sort;

/// The title and sort key of each column. A column whose title starts with `>` is right-aligned.
pub const COLUMNS: [(&str, Option<Sort>); 8] = [
    ("NODE", Some(Sort::Node)),
    ("ROLE", None),
    ("STATE", Some(Sort::State)),
    (">HEIGHT", Some(Sort::Height)),
    (">PEERS", Some(Sort::Peers)),
    (">CPU", Some(Sort::Cpu)),
    (">MEMORY", Some(Sort::Memory)),
    ("REGION", None),
];
const PAGE_ROWS: usize = 10;

#[derive(Debug)]
pub struct View {
    pub snapshot: Snapshot,
    /// The error of the latest fetch. If it is set, the snapshot is outdated.
    problem: Option<String>,
    pub sort: Sort,
    pub is_reversed: bool,
    pub filter: String,
    /// Whether typed characters are appended to the filter.
    pub is_typing: bool,
    /// The number of rows that are scrolled off the top. Drawing clamps it to the valid range.
    pub scroll: usize,
}

impl View {
    pub fn new(snapshot: Snapshot, sort: Sort, filter: String) -> Self {
        Self { snapshot, problem: None, sort, is_reversed: false, filter, is_typing: false, scroll: 0 }
    }

    pub fn update(&mut self, fetched: anyhow::Result<Snapshot>) {
        self.problem =
            fetched.map(|snapshot| self.snapshot = snapshot).err().map(|error| format!("{error:#}"));
    }

    pub fn press(&mut self, key: KeyEvent) -> ControlFlow<()> {
        match key.code {
            KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => return ControlFlow::Break(()),
            KeyCode::Char(typed) if self.is_typing => self.filter.push(typed),
            KeyCode::Backspace if self.is_typing => drop(self.filter.pop()),
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Esc => (self.filter, self.is_typing) = (String::new(), false),
            KeyCode::Char('q') => return ControlFlow::Break(()),
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Char('n') => self.sort_by(Sort::Node),
            KeyCode::Char('s') => self.sort_by(Sort::State),
            KeyCode::Char('h') => self.sort_by(Sort::Height),
            KeyCode::Char('p') => self.sort_by(Sort::Peers),
            KeyCode::Char('c') => self.sort_by(Sort::Cpu),
            KeyCode::Char('m') => self.sort_by(Sort::Memory),
            KeyCode::Down | KeyCode::Char('j') => self.scroll += 1,
            KeyCode::Up | KeyCode::Char('k') => self.scroll = self.scroll.saturating_sub(1),
            KeyCode::PageDown => self.scroll += PAGE_ROWS,
            KeyCode::PageUp => self.scroll = self.scroll.saturating_sub(PAGE_ROWS),
            KeyCode::Home => self.scroll = 0,
            KeyCode::End => self.scroll = self.snapshot.nodes.len(),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn sort_by(&mut self, sort: Sort) {
        self.is_reversed = self.sort == sort && !self.is_reversed;
        (self.sort, self.scroll) = (sort, 0);
    }

    /// Returns the nodes that match the filter, with the worst first unless the order is reversed.
    pub fn shown(&self) -> Vec<usize> {
        let Snapshot { layout, nodes, usage, chain, .. } = &self.snapshot;
        let wanted = self.filter.to_lowercase();
        let matches = |node: &usize| {
            let place = &layout[*node];
            let region = place.region.as_deref().unwrap_or_default();
            [&place.name, &place.role, region, nodes[*node].state.as_str()]
                .iter()
                .any(|word| word.to_lowercase().contains(&wanted))
        };
        let rank = |node: usize| match self.sort {
            Sort::Node => 0.0,
            Sort::State => (nodes[node].state == NodeState::Running).into(),
            Sort::Height => chain.heights[node] as f64,
            Sort::Peers => nodes[node].peers.into(),
            Sort::Cpu => usage[node].map_or(0.0, |used| -used.cpu_percent),
            Sort::Memory => usage[node].map_or(0.0, |used| -(used.memory_bytes as f64)),
        };
        let mut shown: Vec<usize> = (0..layout.len()).filter(matches).collect();
        shown.sort_by(|one, other| rank(*one).total_cmp(&rank(*other)));
        if self.is_reversed {
            shown.reverse();
        }
        shown
    }

    /// Returns a node's cells, one for each of the [`COLUMNS`].
    pub fn cells(&self, index: usize) -> Vec<String> {
        let Snapshot { layout, nodes, usage, chain, .. } = &self.snapshot;
        let (place, node, used) = (&layout[index], &nodes[index], usage[index]);
        let unknown = || "-".to_owned();
        vec![
            place.name.clone(),
            place.role.clone(),
            node.state.as_str().to_owned(),
            chain.heights[index].to_string(),
            if node.peers_wanted == 0 { unknown() } else { format!("{}/{}", node.peers, node.peers_wanted) },
            used.map_or_else(unknown, |used| format!("{:.1}%", used.cpu_percent)),
            used.map_or_else(unknown, |used| format!("{} MiB", used.memory_bytes >> 20)),
            place.region.clone().unwrap_or_else(unknown),
        ]
    }

    pub fn health(&self) -> (Tone, &'static str) {
        match self.snapshot.chain.health {
            _ if self.problem.is_some() => (Tone::Bad, "NOT CONNECTED"),
            Health::Starting => (Tone::Plain, "STARTING"),
            Health::Live => (Tone::Good, "LIVE"),
            Health::Branched => (Tone::Fault, "BRANCHED"),
            Health::Stalled => (Tone::Bad, "STALLED"),
            Health::Forked => (Tone::Bad, "FORKED"),
        }
    }

    /// Returns the text that follows the health in the first line.
    pub fn summary(&self) -> String {
        let Snapshot { name, chain, nodes, experiment, .. } = &self.snapshot;
        if let Some(problem) = &self.problem {
            return format!("  {name}  {problem}");
        }
        let block = chain
            .blocks
            .first()
            .map(|block| format!("  height {}, {} ago", block.height, self.age(block.final_at_ms)));
        let up = nodes.iter().filter(|node| node.state == NodeState::Running).count();
        let run = experiment.as_ref().map(|run| format!("  {}: {}", run.name, run.phase));
        format!("  {name}{}  {up}/{} up{}", block.unwrap_or_default(), nodes.len(), run.unwrap_or_default())
    }

    /// Returns a line for each active fault, and for each link that does not behave as configured.
    pub fn troubles(&self) -> Vec<(Tone, String)> {
        let Snapshot { faults, evidence, links, .. } = &self.snapshot;
        let faults = faults.iter().enumerate().map(|(place, fault)| {
            // The table of nodes shows what the other faults do.
            let effect =
                evidence.get(place).filter(|_| fault.affects_disk_or_clock).map(|text| format!("; {text}"));
            (Tone::Fault, format!("{}: {}{}", fault.state, fault.title, effect.unwrap_or_default()))
        });
        faults.chain(links.off.iter().map(|link| (Tone::Bad, format!("off: {}", link.problem)))).collect()
    }

    pub fn age(&self, at_ms: u64) -> String {
        match self.snapshot.chain.now_ms.saturating_sub(at_ms) / 1_000 {
            seconds @ ..120 => format!("{seconds}s"),
            seconds @ ..7_200 => format!("{}m", seconds / 60),
            seconds => format!("{}h", seconds / 3_600),
        }
    }
}
