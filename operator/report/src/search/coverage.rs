//! Shows the crash points and the settings that a search has covered.

use std::collections::BTreeMap;

use maud::{Markup, html};
use netsplit_explore::{Kind, Point, Search, SettingState};
use netsplit_spec::CrashPhase;
use serde::Serialize;
use serde_json::{Value, json};

/// The numbers of points in one phase or folder. The JSON keys are stable.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Tally {
    seen: u32,
    /// The points with at least one crash whose run has passed or failed.
    tried: u32,
    failed: u32,
    never_reached: u32,
    /// The number of those crashes.
    crashes: u32,
}

impl Tally {
    fn of<'a>(points: impl IntoIterator<Item = &'a Point>) -> Self {
        points.into_iter().fold(Self::default(), |sum, point| Self {
            seen: sum.seen + 1,
            tried: sum.tried + u32::from(point.is_tried()),
            failed: sum.failed + u32::from(!point.failed.is_empty()),
            never_reached: sum.never_reached + u32::from(point.is_never_reached()),
            crashes: sum.crashes + point.crashes.values().sum::<u32>(),
        })
    }
}

fn by_folder(search: &Search) -> BTreeMap<(CrashPhase, &str), Vec<&Point>> {
    let mut folders: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for point in search.points.all() {
        folders.entry((point.phase, point.folder())).or_default().push(point);
    }
    folders
}

pub(super) fn points_json(search: &Search) -> Value {
    let folders = by_folder(search).into_iter().map(|((phase, folder), points)| {
        json!({ "phase": phase, "folder": folder, "counts": Tally::of(points.iter().copied()), "points": points })
    });
    json!({ "counts": Tally::of(search.points.all()), "folders": folders.collect::<Vec<_>>() })
}

pub(super) fn lines(search: &Search) -> Vec<String> {
    let mut lines = Vec::new();
    let points = search.points.all();
    if !points.is_empty() {
        let Tally { seen, tried, never_reached, crashes, .. } = Tally::of(points);
        let of_phase = |phase: CrashPhase| {
            let Tally { seen, tried, .. } = Tally::of(points.iter().filter(|point| point.phase == phase));
            (seen > 0).then(|| format!("{} {tried} of {seen}", phase.as_str()))
        };
        let phases: Vec<String> = CrashPhase::ALL.into_iter().filter_map(of_phase).collect();
        lines.push(format!(
            "crash points: {tried} of {seen} tried ({}), {never_reached} never reached; crashes in total: {crashes}",
            phases.join(", ")
        ));
    }
    if search.avoids_restarts() {
        lines.push(
            "the points of starts and joins were skipped after a node had crashed in its shutdown".to_owned(),
        );
    }
    let records = &search.history.settings.records;
    let tested: Vec<&str> =
        records.iter().filter(|(_, it)| it.runs > 0).map(|(label, _)| label.as_str()).collect();
    lines.extend((!tested.is_empty()).then(|| format!("settings that were tested: {}", tested.join(", "))));
    let dropped = records.iter().filter(|(_, record)| record.state == SettingState::Dropped);
    lines.extend(
        dropped.map(|(label, _)| format!("`{label}` was not tested: the nodes do not start with it")),
    );
    lines
}

pub(super) fn sections(search: &Search) -> Markup {
    let records = &search.history.settings.records;
    html! {
        @if !search.points.all().is_empty() {
            section {
                h2 { "Crash points" }
                p.note { "A point is tried once a crash at it has a verdict. Open a folder to see its points." }
                table {
                    tr { th { "phase" } th { "folder" } th { "seen" } th { "tried" } th { "failed" } th { "never reached" } }
                    @for ((phase, folder), points) in by_folder(search) {
                        @let tally = Tally::of(points.iter().copied());
                        tr {
                            td { (phase.as_str()) }
                            td { details { summary { (folder) } pre { @for point in points { (describe(point)) "\n" } } } }
                            td { (tally.seen) }
                            td.unsure[tally.tried == 0] { (tally.tried) }
                            td.off[tally.failed > 0] { (tally.failed) }
                            td { (tally.never_reached) }
                        }
                    }
                }
            }
        }
        @if !records.is_empty() {
            section {
                h2 { "Settings that the search added" }
                table {
                    tr { th { "setting" } th { "runs with a verdict" } }
                    @for (label, record) in records {
                        tr {
                            td { (label) }
                            @match record.state {
                                SettingState::Works => td { (record.runs) },
                                SettingState::Suspected => td.unsure { "none; a testnet with it did not start" },
                                SettingState::Dropped => td.unsure { "none; the nodes do not start with it" },
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Formats a point like `rename CURRENT: 2 by kill, 1 by power loss (failed)`.
fn describe(point: &Point) -> String {
    let of_kind = |(kind, count): (&Kind, &u32)| {
        let by = if *kind == Kind::PowerOffPoints { "power loss" } else { "kill" };
        format!("{count} by {by}{}", if point.failed.contains(kind) { " (failed)" } else { "" })
    };
    let crashes = point.crashes.iter().map(of_kind).reduce(|all, one| format!("{all}, {one}"));
    let untried = if point.is_never_reached() { "never reached" } else { "not tried" };
    format!("{} {}: {}", point.call.as_str(), point.file(), crashes.as_deref().unwrap_or(untried))
}
