//! Draws the screen of `netsplit top`.

use netsplit_live_view::snapshot::{NodeState, Tone};
use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    style::{Style, Stylize as _},
    text::{Line, Span},
    widgets::{Block, Borders, Paragraph, Row, Table},
};

use super::view::{COLUMNS, View};

const KEYS: &str = "sort: (n)ode (s)tate (h)eight (p)eers (c)pu (m)em  / filter  ↑↓ scroll  q quit";

pub fn all(frame: &mut Frame, view: &mut View) {
    let (shown, troubles) = (view.shown(), view.troubles());
    // Limit the table of nodes, so that each panel can have a quarter of the screen.
    let height = frame.area().height;
    let troubles_height = (troubles.len() as u16 + 1).min(height / 4);
    let table_height = (shown.len() as u16 + 1).min(height.saturating_sub(2 + troubles_height + height / 4));
    let [head, table, middle, events, foot] = frame.area().layout(&Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(table_height),
        Constraint::Length(troubles_height),
        Constraint::Fill(1),
        Constraint::Length(1),
    ]));
    let (tone, health) = view.health();
    let health = Span::styled(format!(" {health} "), style(tone).reversed().bold());
    frame.render_widget(Line::from(vec![health, view.summary().into()]), head);

    view.scroll = view.scroll.min(shown.len().saturating_sub(table.height.saturating_sub(1).into()));
    nodes(frame, table, view, &shown[view.scroll..]);

    let (faults, links) = (view.snapshot.faults.len(), &view.snapshot.links);
    let off = links.measured.saturating_sub(links.as_configured);
    panel(
        frame,
        middle,
        &format!("Faults: {faults}. Links off: {off} of {} measured ", links.measured),
        troubles,
    );
    let newest = view.snapshot.events.iter().rev();
    let lines = newest.map(|event| (event.tone, format!("{:>4} ago  {}", view.age(event.at_ms), event.text)));
    panel(frame, events, "Events ", lines.collect());

    let hint = match (view.is_typing, view.filter.as_str()) {
        (true, filter) => format!("filter: {filter}█  Enter keeps it, Esc clears it"),
        (false, "") => KEYS.to_owned(),
        (false, filter) => {
            format!("filter: {filter}  {} of {} nodes  Esc clears it", shown.len(), view.snapshot.nodes.len())
        }
    };
    frame.render_widget(hint.dim(), foot);
}

fn nodes(frame: &mut Frame, area: Rect, view: &View, shown: &[usize]) {
    let row = |cells: Vec<String>| {
        Row::new(cells.into_iter().zip(COLUMNS).map(|(cell, (title, _))| {
            if title.starts_with('>') { Line::from(cell).right_aligned() } else { Line::from(cell) }
        }))
    };
    let arrow = if view.is_reversed { "▲" } else { "▼" };
    let titles = COLUMNS.map(|(title, sort)| {
        title.trim_start_matches('>').to_owned() + if sort == Some(view.sort) { arrow } else { "" }
    });
    let rows = shown.iter().take(area.height.into()).map(|node| {
        row(view.cells(*node)).style(style(match view.snapshot.nodes[*node].state {
            NodeState::Running | NodeState::Starting => Tone::Plain,
            NodeState::Paused => Tone::Fault,
            NodeState::Silent | NodeState::Down => Tone::Bad,
        }))
    });
    let longest = view.snapshot.layout.iter().map(|place| place.name.len() as u16).fold(5, u16::max);
    let widths = [longest, 9, 8, 7, 7, 6, 8].map(Constraint::Length).into_iter().chain([Constraint::Fill(1)]);
    frame.render_widget(Table::new(rows, widths).column_spacing(2).header(row(titles.into()).bold()), area);
}

fn panel(frame: &mut Frame, area: Rect, title: &str, lines: Vec<(Tone, String)>) {
    let lines: Vec<Line> = lines.into_iter().map(|(tone, text)| Line::styled(text, style(tone))).collect();
    frame.render_widget(
        Paragraph::new(lines).block(Block::new().borders(Borders::TOP).title(title.bold())),
        area,
    );
}

/// Returns the style of a tone. It uses the terminal's own palette, which suits both light and dark
/// backgrounds.
fn style(tone: Tone) -> Style {
    match tone {
        Tone::Plain => Style::new(),
        Tone::Good => Style::new().green(),
        Tone::Fault => Style::new().yellow(),
        Tone::Bad => Style::new().red(),
    }
}

#[cfg(test)]
mod tests {
    use netsplit_live_view::snapshot::{Chain, Health, Node, NodeLayout, Snapshot, Usage};
    use ratatui::{Terminal, backend::TestBackend, crossterm::event::KeyCode};

    use super::*;
    use crate::cli::Sort;

    /// Returns a view of 30 nodes, each with a lower height and a higher CPU use than the previous one.
    fn view() -> View {
        let snapshot = Snapshot {
            layout: (0..30).map(|n| NodeLayout { name: format!("q-{n}"), ..NodeLayout::default() }).collect(),
            nodes: vec![Node::default(); 30],
            usage: (0..30).map(|n| Some(Usage { cpu_percent: n.into(), memory_bytes: 0 })).collect(),
            chain: Chain { health: Health::Live, heights: (0..30).rev().collect(), ..Chain::default() },
            ..Snapshot::default()
        };
        View::new(snapshot, Sort::Node, String::new())
    }

    fn screen(view: &mut View, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| all(frame, view)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn keys_sort_filter_and_scroll() {
        let far = "j".repeat(50);
        for (keys, first) in [("", 0), ("c", 29), ("cc", 0), ("h", 29), ("c/q-1", 19), ("jjk", 1), (&far, 16)]
        {
            let mut view = view();
            assert!(keys.chars().all(|key| view.press(KeyCode::Char(key).into()).is_continue()));
            let screen = screen(&mut view, 80, 24);
            assert!(screen.lines().nth(2).unwrap().contains(&format!("q-{first} ")), "{keys}:\n{screen}");
        }
    }

    #[test]
    fn a_testnet_that_does_not_answer_is_not_shown_as_live_at_any_size() {
        let mut view = view();
        assert!(screen(&mut view, 80, 24).contains("LIVE"));
        view.update(Err(anyhow::anyhow!("refused")));
        for (width, height) in [(1, 1), (10, 3), (80, 2), (80, 24), (400, 200)] {
            assert!(!screen(&mut view, width, height).contains("LIVE"));
        }
    }
}
