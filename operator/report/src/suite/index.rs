//! The page of a suite, with a link to the report of each run. Like that report, it has no script.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::{Entry, Run, Suite, seconds, summary::FIGURE_COLUMNS, version};
use crate::{
    HTML, STYLES, about,
    html::{STYLE, table},
    tally::Ending,
};

pub(super) fn render(suite: &Suite) -> String {
    let tally = suite.tally();
    let phase = tally.phase.as_str();
    let figures = suite.figure_rows();
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (phase) ": " (tally) }
                style { (PreEscaped(STYLE)) }
                link rel="stylesheet" href=(STYLES);
            }
            body {
                header {
                    span class={ "verdict " (phase.to_lowercase()) } { (phase.to_uppercase()) }
                    h1 { (tally) }
                    p.note { (version()) ", started " time { (about::instant(suite.started_ms)) } }
                }
                section {
                    h2 { "Experiments" }
                    table { @for entry in &suite.entries { (experiment(entry)) } }
                }
                @if !figures.is_empty() {
                    section {
                        h2 { "Figures" }
                        p.note { "Of the runs that passed or failed." }
                        div.wide { (table(&FIGURE_COLUMNS, &figures)) }
                    }
                }
            }
        }
    };
    page.into_string()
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
