//! The page of a suite, with a link to the report of each run. Like that report, it has no script.

use maud::{Markup, html};

use super::{Entry, Run, Suite, seconds, summary::FIGURE_COLUMNS, version};
use crate::{
    HTML, about,
    html::{page, table},
    tally::Ending,
};

pub(super) fn render(suite: &Suite) -> String {
    let tally = suite.tally();
    let phase = tally.phase.as_str();
    let figures = suite.figure_rows();
    let note = html! {
        p.note { (version()) ", started " time { (about::instant(suite.started_ms)) } }
        @for warning in suite.warnings() { p.reason { "warning: " (warning) } }
    };
    let sections = html! {
        section {
            h2 { "Experiments" }
            table { @for entry in &suite.entries { (experiment(entry)) } }
        }
        @if !figures.is_empty() {
            section {
                h2 { "Figures" }
                p.note { "These figures cover only the runs that passed or failed." }
                div.wide { (table(&FIGURE_COLUMNS, &figures)) }
            }
        }
    };
    page(phase, &tally.to_string(), &note, &sections)
}

fn experiment(entry: &Entry) -> Markup {
    let tally = entry.tally();
    html! {
        tr {
            td class=(class(tally.ending())) { (tally.ending().as_str()) }
            td {
                b { (entry.name) }
                @if tally.runs > 1 { ": " (tally) }
                small { (entry.member.file) ", on " (entry.member.testnet) }
                @for (repeat, one) in entry.runs.iter().enumerate() { (run(repeat + 1, one)) }
            }
        }
    }
}

fn run(number: usize, run: &Run) -> Markup {
    let ending = run.measured.ending;
    html! {
        p.reason {
            @if let Some(folder) = &run.report {
                a href={ (folder) "/" (HTML) } { "run " (number) }
            } @else {
                "run " (number)
            }
            " " span class=(class(ending)) { (ending.as_str()) }
            @if run.lasted_ms.is_some() { " after " (seconds(run.lasted_ms)) }
            @if let Some(reason) = &run.reason { ": " (reason) }
        }
    }
}

fn class(ending: Ending) -> &'static str {
    match ending {
        Ending::Passed => "fine",
        Ending::Failed => "off",
        Ending::Invalid | Ending::Aborted | Ending::NotRun => "unsure",
    }
}
