//! Renders the configured and the measured quality of links, as a matrix or as a list of the worst links.

use maud::{Markup, html};
use netsplit_outcome::{LinkCounts, LinkOutcome, LinkSnapshot};
use netsplit_spec::{Links, format_duration, units::format_measured_bits};

/// The maximum number of nodes in a matrix. More would not fit on a page.
const LARGEST_MATRIX: usize = 12;
const WORST: usize = 10;

pub fn render(snapshot: &LinkSnapshot) -> Markup {
    let mut nodes: Vec<&str> =
        snapshot.links.iter().flat_map(|link| [link.from.as_str(), link.to.as_str()]).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let at = snapshot.at_ms as f64 / 1_000.0;
    html! {
        h3 { (snapshot.moment) }
        p.note { (snapshot.counts.measured()) " directed links measured at " (format!("{at:.1}")) " s: " (summary(snapshot.counts)) }
        @if snapshot.links.iter().any(|link| shown_lateness(link).is_some()) {
            p.note { "Late: the part of the measured time that the busy machine added." }
        }
        @if nodes.len() <= LARGEST_MATRIX { (matrix(snapshot, &nodes)) } @else { (worst(snapshot)) }
    }
}

/// Returns a link's lateness if it is at least half a millisecond.
fn shown_lateness(link: &LinkOutcome) -> Option<f64> {
    link.late_ms.filter(|late| *late >= 0.5)
}

/// Formats the counts like `12 as configured, 18 cut`.
fn summary(counts: LinkCounts) -> String {
    let counts = [
        (counts.as_asked, "as configured"),
        (counts.cut, "cut"),
        (counts.unknown, "with too few probes yet"),
        (counts.not_as_asked, "not as configured"),
    ];
    let some = counts.iter().filter(|(count, _)| *count > 0);
    some.map(|(count, what)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
}

fn matrix(snapshot: &LinkSnapshot, nodes: &[&str]) -> Markup {
    let find = |from: &str, to: &str| snapshot.links.iter().find(|link| link.from == from && link.to == to);
    html! {
        div.wide {
            table.matrix {
                tr { th { "from \\ to" } @for to in nodes { th { (to) } } }
                @for from in nodes {
                    tr {
                        th { (from) }
                        @for to in nodes {
                            @match find(from, to) {
                                Some(link) => { (cell(link)) }
                                None => { td.none { "-" } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn cell(link: &LinkOutcome) -> Markup {
    if link.cut {
        return html! { td.cut { "cut" br; small { (brief(link.asked)) } } };
    }
    let class = match (&link.problem, &link.awaited) {
        (Some(_), _) => "off",
        (None, Some(_)) => "unsure",
        (None, None) => "fine",
    };
    html! {
        td class=(class) title=[link.problem.as_ref().or(link.awaited.as_ref())] {
            (link.measured_ms.map_or_else(|| "?".to_owned(), |ms| format!("{ms:.2} ms")))
            @if let Some(late) = shown_lateness(link) { br; (format!("{late:.1} ms late")) }
            @let shares = [(link.lost_percent, "lost"), (link.duplicated_percent, "duplicated"),
                (link.reordered_percent, "reordered")];
            @for (share, what) in shares {
                @if let Some(share) = share.filter(|share| *share > 0.0) { br; (format!("{share:.1} % {what}")) }
            }
            @if let Some(rate) = link.rate { br; (format_measured_bits(rate)) }
            br; small { (brief(link.asked)) }
        }
    }
}

/// Formats a link's settings briefly enough for a cell, like `20ms ± 2ms, loss 1%`.
fn brief(asked: Links) -> String {
    let rest = Links { latency: None, jitter: None, ..asked };
    let latency = asked.latency.map(format_duration);
    let jitter = asked.jitter.map(|jitter| format!("\u{b1} {}", format_duration(jitter)));
    let time: Vec<String> = latency.into_iter().chain(jitter).collect();
    let rest = (!rest.is_empty()).then(|| rest.to_string());
    let parts: Vec<String> =
        Some(time.join(" ")).filter(|time| !time.is_empty()).into_iter().chain(rest).collect();
    if parts.is_empty() { "not configured".to_owned() } else { parts.join(", ") }
}

fn worst(snapshot: &LinkSnapshot) -> Markup {
    let asked_ms = |link: &LinkOutcome| link.asked.latency.unwrap_or_default().as_secs_f64() * 1_000.0;
    let error =
        |link: &&LinkOutcome| link.measured_ms.map_or(f64::INFINITY, |ms| (ms - asked_ms(link)).abs());
    let mut links: Vec<&LinkOutcome> = snapshot.links.iter().filter(|link| !link.cut).collect();
    links.sort_by(|a, b| error(b).total_cmp(&error(a)));
    html! {
        table {
            tr { th { "the worst" } th { "configured" } th { "measured" } th { "" } }
            @for link in links.into_iter().take(WORST) {
                tr {
                    td { (link.from) " \u{2192} " (link.to) }
                    td { (link.asked) }
                    td {
                        (link.measured_ms.map_or_else(|| "?".to_owned(), |ms| format!("{ms:.2} ms")))
                        @if let Some(rate) = link.rate { ", " (format_measured_bits(rate)) }
                    }
                    td { (link.problem.as_deref().unwrap_or_default()) }
                }
            }
        }
    }
}
