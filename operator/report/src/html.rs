//! Renders the HTML report of a run. The page is self-contained, has no scripts, and is readable on a phone
//! and in dark mode.
//!
//! Jenkins forbids inline styles, and with some login setups it does not serve the adjacent stylesheet
//! either. The page therefore has both, and its drawings also set their colours and sizes as attributes.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use netsplit_outcome::{FaultOutcome, NodeOutcome, Point, RunOutcome};
use netsplit_plan::experiment::{Outcome, Phase};

use super::{
    About, STYLES,
    about::{self, time_of_day},
    chart::{Band, Chart, Line},
    crashes, forks, graph, links, power_losses,
    search::counted,
};

pub const STYLE: &str = include_str!("style.css");
/// The colours of the stylesheet's light theme, for drawings on a page without styles.
pub const FINE: &str = "#12804a";
pub const OFF: &str = "#c22f2f";
pub const UNSURE: &str = "#a36a00";
pub const SOFT: &str = "#5d6b7d";

pub fn render(outcome: &RunOutcome, about: &About) -> String {
    let phase = outcome.verdict.phase.as_str();
    let has_passed = outcome.verdict.phase == Phase::Passed;
    let note = html! {
        p.note {
            "on " (outcome.testnet) ", "
            @if !outcome.nodes.is_empty() { (counted(outcome.nodes.len(), "node")) ", " }
            (format!("{:.1}", outcome.verdict.lasted_ms as f64 / 1_000.0)) " s"
            @if let Some(time) = &about.started_at { ", started " time { (time) } }
            br;
            (about.version)
            @if let Some(seed) = &about.seed { ", seed " (seed) }
        }
        @for problem in &outcome.verdict.problems { p.reason { code { (problem.reason) } " " (problem.text) } }
        @for warning in &outcome.warnings { p.reason { "warning: " (warning) } }
        @if !has_passed {
            p { a href="#repeat" { "To repeat it" } ", run " code { (about.repeat) } " in this folder." }
        }
    };
    let sections = html! {
        (expectations(outcome))
        (logs(outcome))
        (faults(outcome))
        (crashes::render(&outcome.crashes))
        (power_losses::render(&outcome.power_losses))
        (charts(outcome))
        @if !crate::rows::kinds(outcome).is_empty() {
            section { h2 { "Time to finality, by kind" } (table(&crate::rows::KIND_COLUMNS, &crate::rows::kinds(outcome))) }
        }
        @if !outcome.background.is_empty() {
            section { h2 { "Background calls" } (table(&crate::rows::BACKGROUND_COLUMNS, &crate::rows::background(outcome))) }
        }
        @if let Some(cost) = outcome.cost { p.note { (cost) } }
        @if let Some(cost) = crate::rows::cost_of_load(outcome) { p.note { (cost) } }
        @if let Some(mining) = &outcome.mining { (forks::render(mining)) }
        @if let Some(formed) = &outcome.graph { (graph::render(formed, &outcome.nodes)) }
        @if !outcome.links.is_empty() {
            section {
                h2 { "Links" }
                @for snapshot in &outcome.links { (links::render(snapshot)) }
            }
        }
        (timeline(outcome))
        (nodes(outcome))
        @let processes = crate::rows::processes(outcome);
        @if !processes.is_empty() {
            section {
                h2 { "Processes" }
                (table(&crate::rows::PROCESS_COLUMNS, &processes))
            }
        }
        @if !outcome.software.is_empty() {
            section {
                h2 { "What the nodes ran" }
                (table(&crate::rows::SOFTWARE_COLUMNS, &outcome.software.iter().map(crate::rows::software).collect::<Vec<_>>()))
            }
        }
        (scripts(outcome))
        (repeat(about))
    };
    page(phase, &outcome.experiment, &note, &sections)
}

/// Wraps content in the frame that all pages share. `note` appears below the title.
pub(crate) fn page(phase: &str, title: &str, note: &Markup, sections: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (phase) ": " (title) }
                style { (PreEscaped(STYLE)) }
                link rel="stylesheet" href=(STYLES);
            }
            body {
                header {
                    span class={ "verdict " (phase.to_lowercase()) } { (phase.to_uppercase()) }
                    h1 { (title) }
                    (note)
                }
                (sections)
            }
        }
    };
    page.into_string()
}

fn expectations(outcome: &RunOutcome) -> Markup {
    if outcome.verdict.expectations.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "Expected" }
            table {
                @for result in &outcome.verdict.expectations {
                    tr {
                        td class=(class(result.outcome)) {
                            (result.outcome)
                            @if let Some(reason) = &result.reason { small { code { (reason) } } }
                        }
                        td { (result.text) }
                        td { (result.detail) }
                    }
                }
            }
        }
    }
}

/// Renders one of the summary's tables as HTML.
pub fn table(columns: &[&str], rows: &[Vec<String>]) -> Markup {
    html! {
        table {
            tr { @for column in columns { th { (column.trim_start_matches('>').to_lowercase()) } } }
            @for row in rows { tr { @for cell in row { td { (cell) } } } }
        }
    }
}

fn class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "fine",
        Outcome::Failed => "off",
        Outcome::Invalid | Outcome::NotJudged => "unsure",
    }
}

fn faults(outcome: &RunOutcome) -> Markup {
    if outcome.faults.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "Faults" }
            table.faults {
                @for fault in &outcome.faults {
                    tr {
                        td class=(if fault.proven { "fine" } else { "off" }) {
                            (if fault.proven { "proven" } else { "not proven" })
                        }
                        td { b { (fault.id) } br; (fault.description) br; small {
                            @if fault.nodes.is_empty() { (fault.links) " directed links" } @else { (counted(fault.nodes.len(), "node")) }
                            @if let Some(ms) = fault.applied_at_ms { ", from " (time_of_day(outcome.started_ms + ms)) }
                            @if let Some(ms) = fault.healed_at_ms { " to " (time_of_day(outcome.started_ms + ms)) }
                            @if fault.applied_at_ms.is_some() { " UTC" }
                        } }
                        td { (fault.evidence) @if let Some(text) = crate::recoveries::describe(fault) { br; small { (text) } } }
                    }
                }
            }
            @if let Some(pace) = outcome.pace {
                p {
                    "Without faults, the mean block interval was " (pace.block_interval_ms)
                    " ms, and the mean time to finality " (pace.finality_ms) " ms."
                }
            }
        }
    }
}

fn charts(outcome: &RunOutcome) -> Markup {
    let points = &outcome.series.points;
    let lasts = points.last().map_or(0.0, |point| seconds(point.at_ms));
    let bands: Vec<Band> = outcome.faults.iter().filter_map(|fault| band(fault, lasts)).collect();
    let chart = |title, unit, lines| {
        Chart { title, unit, lasts, is_from_zero: true, lines, dashed: Vec::new(), bands: &bands }.render()
    };
    let rate = (1..points.len()).map(|place| (seconds(points[place].at_ms), rate(&points[..=place])));
    let transfers =
        if outcome.is_load_unchecked() { "Finalized transfers (unsigned)" } else { "Finalized transfers" };
    if points.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "What happened" }
            (heights(outcome, lasts, &bands))
            (chart(transfers, "per second", vec![Line { name: "final".to_owned(), points: rate.collect() }]))
            (chart("Time to finality, mean", "ms", vec![Line { name: "latency".to_owned(), points: latency(points) }]))
        }
    }
}

/// Draws each node's final height, and its head if the chain has blocks that are not final.
fn heights(outcome: &RunOutcome, lasts: f64, bands: &[Band]) -> Markup {
    let points = &outcome.series.points;
    let lines_of = |suffix: &str, heights: fn(&Point) -> &[u64]| -> Vec<Line> {
        let line = |(place, node): (usize, &NodeOutcome)| Line {
            name: format!("{}{suffix}", node.name),
            points: points
                .iter()
                .map(|point| (seconds(point.at_ms), heights(point).get(place).map(|height| *height as f64)))
                .collect(),
        };
        outcome.nodes.iter().enumerate().map(line).collect()
    };
    // The two heights are read at different times, so they differ by one block even with instant finality.
    let is_ahead = |(head, last): (&u64, &u64)| head.saturating_sub(*last) > 1;
    let (title, dashed) =
        if points.iter().any(|point| point.heads.iter().zip(&point.final_heights).any(is_ahead)) {
            ("Final height (solid) and head (dashed) of each node", lines_of(", head", |point| &point.heads))
        } else {
            ("Final height of each node", Vec::new())
        };
    Chart {
        title,
        unit: "",
        lasts,
        is_from_zero: false,
        lines: lines_of("", |point| &point.final_heights),
        dashed,
        bands,
    }
    .render()
}

/// Returns the finalized transfers per second at the last of these points. The rate is averaged over the
/// preceding second, because blocks are less frequent than points.
fn rate(points: &[Point]) -> Option<f64> {
    let (last, before) = points.split_last()?;
    let first = before.iter().rev().find(|point| point.at_ms + 1_000 <= last.at_ms).or(before.first())?;
    let count = last.committed?.checked_sub(first.committed?)?;
    let span = seconds(last.at_ms) - seconds(first.at_ms);
    (span > 0.0).then(|| count as f64 / span)
}

/// Returns the points of the latency chart. The usual pause between two blocks leaves no gap in the line, but
/// a longer pause does.
fn latency(points: &[Point]) -> Vec<(f64, Option<f64>)> {
    let lasts_ms = points.last().map_or(0, |point| point.at_ms);
    let pause_ms = (4 * lasts_ms / points.len().max(1) as u64).max(2_000);
    let mut line = Vec::new();
    let mut last_ms = 0;
    for (at_ms, latency) in points.iter().filter_map(|point| Some((point.at_ms, point.latency_ms?))) {
        if at_ms > last_ms + pause_ms {
            line.push((seconds(at_ms), None));
        }
        line.push((seconds(at_ms), Some(latency)));
        last_ms = at_ms;
    }
    line
}

fn band(fault: &FaultOutcome, lasts: f64) -> Option<Band> {
    let from = seconds(fault.applied_at_ms?);
    Some(Band { name: fault.id.clone(), from, to: fault.healed_at_ms.map_or(lasts, seconds) })
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}

fn timeline(outcome: &RunOutcome) -> Markup {
    html! {
        section {
            h2 { "Timeline" }
            table.timeline {
                tr { th { "after" } th { "UTC" } th {} }
                @for event in &outcome.timeline {
                    tr {
                        td { (format!("{:.2} s", seconds(event.at_ms))) }
                        td { (time_of_day(outcome.started_ms + event.at_ms)) }
                        td { (event.text) }
                    }
                }
            }
        }
    }
}

fn repeat(about: &About) -> Markup {
    let path = |name| format!("{}/{name}", about::FOLDER);
    html! {
        section #repeat {
            h2 { "To repeat it" }
            p { "The command was " code { (about.command) } ". To repeat the run from this folder:" }
            pre.wide { (about.repeat) }
            p { "That file, " a href=(path(about::SPEC)) { (path(about::SPEC)) } ", is the spec that ran:" }
            pre.wide { (about.spec) }
            p.note { "Manual faults and other external faults appear only in the timeline." }
            @if let Some(table) = &about.table {
                details { summary { (path(about::TABLE)) } pre.wide { (table) } }
            }
        }
    }
}

fn nodes(outcome: &RunOutcome) -> Markup {
    if outcome.nodes.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "Nodes at the end" }
            table {
                tr { th { "node" } th { "final height" } th { "block" } }
                @for node in &outcome.nodes {
                    tr { td { (node.name) } td { (node.final_height) } td.id { (node.final_id) } }
                }
            }
        }
    }
}

fn scripts(outcome: &RunOutcome) -> Markup {
    if outcome.scripts.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "Output of scripts" }
            @for script in &outcome.scripts {
                p { b { (script.text) } }
                pre.wide { (script.output) }
            }
        }
    }
}

fn logs(outcome: &RunOutcome) -> Markup {
    if outcome.logs.is_empty() {
        return html! {};
    }
    html! {
        section {
            h2 { "Node logs" }
            @for (place, log) in outcome.logs.iter().enumerate() {
                @let title = html! {
                    b { (log.node) } " " (log.state) " "
                    @if let Some(file) = &log.file { a href=(file) { (file) } }
                };
                @if log.lines.is_empty() {
                    div { (title) }
                } @else {
                    details open[place == 0] { summary { (title) } pre.wide.log { (log.lines.join("\n")) } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::sample;

    use super::*;

    fn render(outcome: &RunOutcome) -> String {
        super::render(outcome, &about::tests::about())
    }

    #[test]
    fn the_page_says_when_and_what_ran() {
        let page = render(&sample::passed());
        let version = concat!("netsplit ", env!("CARGO_PKG_VERSION"));
        for part in [
            "2027-01-15T08:00:00.000Z",
            version,
            "seed 18446744073709551615",
            "<td>5.00 s</td><td>08:00:05.000</td>",
            "from 08:00:05.000 to 08:00:15.000 UTC",
            "netsplit run repeat/spec.yaml",
            "blockTime: 1s",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn a_failure_begins_with_its_code_and_the_way_to_repeat_it() {
        let mut outcome = sample::failed();
        outcome.verdict.problems.push(netsplit_plan::experiment::Problem::new("Fork".into(), "it forked"));
        let page = render(&outcome);
        let (header, _) = page.split_once("</header>").unwrap();
        assert!(
            header.contains("<code>Fork</code> it forked") && header.contains("netsplit run repeat/"),
            "{header}"
        );
    }

    #[test]
    fn the_charts_need_no_styles() {
        let page = render(&sample::passed());
        assert!(page.contains("<link rel=\"stylesheet\" href=\"report.css\">") && !page.contains(" style="));
        for tag in page.split('<').filter(|tag| tag.starts_with("rect ") || tag.starts_with("path ")) {
            assert!(tag.contains(" fill="), "{tag}");
        }
    }

    #[test]
    fn the_page_is_self_contained_and_escaped() {
        let mut outcome = sample::failed();
        outcome
            .verdict
            .problems
            .push(netsplit_plan::experiment::Problem::new("LineLogged".into(), "<script>alert(1)</script>"));
        let page = render(&outcome);
        assert!(!page.contains("<script"), "{page}");
        assert!(page.contains("&lt;script&gt;"));
        for outside in ["http://", "https://", "src=", "@import", "url("] {
            assert!(!page.contains(outside), "the page loads nothing: {outside}");
        }
        assert!(page.contains("FAILED") && page.contains("class=\"band\""));
    }

    /// The series has one block and four points per second, except for five seconds without a block.
    #[test]
    fn lines_of_the_load_have_no_gap_between_blocks() {
        let point = |n: u64| Point {
            at_ms: n * 250,
            final_heights: Vec::new(),
            heads: Vec::new(),
            committed: Some(n / 4 * 100),
            latency_ms: (n.is_multiple_of(4) && !(20..40).contains(&n)).then_some(80.0),
        };
        let points: Vec<Point> = (0..60).map(point).collect();
        for place in 4..60 {
            assert_eq!(rate(&points[..=place]), Some(100.0), "{place}");
        }
        let gaps: Vec<f64> =
            latency(&points).iter().filter(|(_, value)| value.is_none()).map(|(at, _)| *at).collect();
        assert_eq!(gaps, [10.0]);
    }

    #[test]
    fn heads_are_drawn_if_they_are_ahead_of_the_final_heights() {
        let mut outcome = sample::passed();
        for (lead, lines) in [(1, 0), (2, outcome.nodes.len())] {
            for point in &mut outcome.series.points {
                point.heads = point.final_heights.iter().map(|height| height + lead).collect();
            }
            assert_eq!(render(&outcome).matches(", head</title>").count(), lines);
        }
    }

    #[test]
    fn unsigned_transfers_are_marked() {
        let mut outcome = sample::passed();
        for (load, unsigned) in [(None, false), (Some(true), false), (Some(false), true)] {
            outcome.load = load.map(|checked| serde_json::json!({ "signaturesChecked": checked }));
            assert_eq!(render(&outcome).contains("Finalized transfers (unsigned)"), unsigned);
        }
    }

    #[test]
    fn a_run_without_load_or_links_has_no_empty_charts() {
        let mut outcome = sample::passed();
        outcome.series.points.iter_mut().for_each(|point| (point.committed, point.latency_ms) = (None, None));
        outcome.links.clear();
        let page = render(&outcome);
        assert_eq!(page.matches("<figure").count(), 1);
        assert!(!page.contains("<h2>Links</h2>"));
    }

    #[test]
    fn one_node_is_singular() {
        let mut outcome = sample::passed();
        outcome.nodes.truncate(1);
        assert!(render(&outcome).contains("1 node, "));
    }
}
