//! Shows what a search has learned: the chain's pace, the blocks in its storms, and the unproven kinds of faults.

use std::time::Duration;

use maud::{Markup, html};
use netsplit_explore::{Pace, Storm};
use netsplit_spec::format_duration;
use serde_json::Value;

use super::{View, counted};

/// Returns each time with its JSON key and its description.
fn times(pace: &Pace) -> [(&'static str, &'static str, Option<Duration>); 4] {
    [
        ("blockIntervalMs", "between blocks", pace.block_interval()),
        ("finalityMs", "to finality", pace.finality()),
        ("startMs", "for the quickest start of a node", pace.start()),
        ("comebackMs", "from a restart to a new block", pace.comeback()),
    ]
}

pub(super) fn pace_json(pace: &Pace) -> Value {
    times(pace).into_iter().map(|(key, _, time)| (key, time.map(|time| time.as_millis() as u64))).collect()
}

pub(super) fn lines(view: &View<'_>) -> Vec<String> {
    let search = view.search;
    let history = &search.history;
    let mut lines = Vec::new();
    let measured: Vec<String> = times(&history.pace)
        .into_iter()
        .filter_map(|(_, what, time)| Some(format!("{} {what}", format_duration(time?))))
        .collect();
    if !measured.is_empty() {
        lines.push(format!("pace: {}", measured.join(", ")));
    }
    if !history.storms.is_empty() {
        let blocks: u64 = history.storms.iter().flat_map(|storm| &storm.blocks_between_faults).sum();
        lines.push(format!(
            "storms: {} of the last {} tested the chain, which made {} between their faults in total",
            history.storms.iter().filter(|storm| storm.tested).count(),
            history.storms.len(),
            counted(blocks as usize, "block")
        ));
    }
    for (kind, unproven) in &history.unproven {
        let result = match search.pairs.runs(*kind, *kind) {
            0 => "was not tested".to_owned(),
            runs => {
                format!("was tested in {}, and unproven in {}", counted(runs as usize, "run"), unproven.runs)
            }
        };
        lines.push(format!("`{kind}` {result}: {}", unproven.why));
    }
    let untested = view.untested_kinds();
    let others: Vec<String> =
        untested.filter(|kind| !history.unproven.contains_key(kind)).map(|kind| kind.to_string()).collect();
    if !others.is_empty() {
        lines.push(format!("not tested yet: {}", others.join(", ")));
    }
    lines
}

pub(super) fn section(view: &View<'_>) -> Markup {
    let search = view.search;
    let lines = lines(view);
    let blocks =
        |storm: &Storm| storm.blocks_between_faults.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    html! {
        @if !lines.is_empty() {
            section {
                h2 { "What the search measured" }
                @for line in &lines { p { (line) } }
                @if !search.history.storms.is_empty() {
                    table {
                        tr { th { "storm" } th { "kind" } th { "load" } th { "tested" } th { "blocks between faults" } }
                        @for storm in &search.history.storms {
                            tr {
                                td { (storm.experiment) }
                                td { (storm.kind) }
                                td { @if let Some(load) = storm.load { (load) "/s" } }
                                @if storm.tested { td { "yes" } } @else { td.unsure { "no" } }
                                td {
                                    @if storm.blocks_between_faults.is_empty() { "it ended before a second fault" }
                                    (blocks(storm))
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
