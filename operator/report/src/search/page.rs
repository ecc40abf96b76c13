//! The page of a search. Like the report of a run, it has no script.

use maud::{Markup, html};
use netsplit_explore::{Finding, Kind};

use super::{View, counted, coverage, folder, history, known, learned};
use crate::{HTML, html::page};

pub(super) fn render(view: &View<'_>, command: &str) -> String {
    let search = view.search;
    let note = html! {
        p.reason { (view.result()) }
        @if let Some(text) = untried(view) { p.reason.unsure { (text) } }
        @for warning in view.warnings { p.reason { "warning: " (warning) } }
        p.note {
            code { (command) } br;
            "as of " time { (format!("{:.0}", jiff::Timestamp::now())) } ", netsplit " (netsplit_version::TEXT)
            @if let Some(seed) = view.seed { ", seed " (seed) }
            @if let Some(load) = search.borne_load() { "; the chain sustained a load of " (load) "/s" }
        }
    };
    let sections = html! {
        @for is_known in [false, true] {
            @for one in search.findings.iter().filter(|one| one.is_known == is_known) { (finding(one)) }
        }
        @if known::unmatched(search).next().is_some() {
            section {
                h2 { "Known findings that were not seen" }
                @for entry in known::unmatched_summary(search) { p { (entry) } }
            }
        }
        @for text in known::replacements(search) { pre.wide { (text) } }
        (coverage::sections(search))
        (learned::section(view))
        @if view.kinds.iter().any(|kind| !kind.is_of_points()) { (pairs(view)) }
        @if !search.counts.invalid.is_empty() {
            section {
                h2 { "Runs that prove nothing" }
                table {
                    @for (reason, count) in &search.counts.invalid {
                        tr {
                            td.unsure { (reason) }
                            td { (count) }
                            td { a href={ (folder::invalid_of(reason)) "/" (HTML) } { "the last one" } }
                        }
                    }
                }
            }
        }
    };
    page(view.phase().as_str(), view.title, &note, &sections)
}

/// Says what the verdict does not cover.
fn untried(view: &View<'_>) -> Option<String> {
    let points = view.search.points.all();
    let left = points.iter().filter(|point| !point.is_tried()).count();
    let points = (left > 0).then(|| format!("{left} of {}", counted(points.len(), "crash point")));
    let parts: Vec<String> =
        points.into_iter().chain(view.untested_kinds().map(|kind| kind.to_string())).collect();
    (!parts.is_empty()).then(|| format!("Not tried: {}", parts.join(", ")))
}

fn finding(finding: &Finding) -> Markup {
    let own = folder::of_finding(finding.number);
    html! {
        section {
            h2 {
                "Finding " (finding.number) ": "
                span class=(if finding.counts() { "off" } else { "unsure" }) { (finding.failure.title()) }
            }
            p.reason { (finding.failure.detail) }
            @let lines = finding.case.lines_with_settings();
            @if !lines.is_empty() { pre.wide { (lines.join("\n")) } }
            p.note { "It " (finding.rate) "; " (history(finding)) "." }
            p {
                a href=(folder::bug_report_of(finding.number)) { "bug report" } ", "
                a href=(folder::experiment_of(finding.number)) { "experiment" } ", "
                a href={ (own) "/" (folder::REPORT) "/" (HTML) } { "report and logs" }
                ", " a href=(folder::known_file()) { "entries for --known" }
                @if finding.original.is_some() {
                    ", " a href={ (own) "/" (folder::ORIGINAL) "/" (HTML) } { "the run that showed it" }
                }
            }
        }
    }
}

/// Renders the pairs of fault kinds as a triangular table, since the order within a pair does not matter.
fn pairs(view: &View<'_>) -> Markup {
    let runs = |[one, other]: [Kind; 2]| Some(view.search.pairs.runs(one, other)).filter(|runs| *runs > 0);
    let kinds: Vec<Kind> = view.kinds.iter().copied().filter(|kind| !kind.is_of_points()).collect();
    html! {
        section {
            h2 { "Pairs of faults that were tried" }
            p.note { "Cells count the runs with a verdict that had both faults. Shaded pairs are untried." }
            div.wide {
                table.matrix.pairs {
                    @for (place, row) in kinds.iter().enumerate() {
                        tr {
                            th { (row) }
                            @for column in &kinds[..=place] {
                                @if let Some(runs) = runs([*column, *row]) { td { (runs) } } @else { td.cut { "0" } }
                            }
                        }
                    }
                    tr { th {} @for kind in &kinds { th { (kind) } } }
                }
            }
        }
    }
}
