//! The report of `netsplit sweep`, which shows the verdicts for the values of one field.

use std::path::{Path, PathBuf};

use anyhow::Result;
use maud::{Markup, html};
use netsplit_explore::sweep::{Shape, Sweep};
use netsplit_host::Usage;
use netsplit_plan::experiment::{Outcome, Phase, Verdict};
use serde_json::{Value, json};

use crate::{
    HTML, JUNIT, STYLES, folder,
    html::{FINE, OFF, SOFT, STYLE, UNSURE, page},
    junit::{self, Plain},
    suite::INDEX,
};

/// The name of the file with the sweep's data.
pub(crate) const JSON: &str = "sweep.json";
/// The folder that contains the report of each run, under its number.
pub(crate) const RUNS: &str = "values";

/// The size and margins of the plot, in SVG units.
const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 210.0;
const LEFT: f64 = 70.0;
const RIGHT: f64 = 40.0;
const AXIS: f64 = HEIGHT - 28.0;
/// The vertical distance between runs with the same value and verdict.
const STACK: f64 = 9.0;
const TICKS: u32 = 4;

/// One row of the plot.
struct Row {
    name: &'static str,
    y: f64,
    colour: &'static str,
}

const ROWS: [Row; 3] = [
    Row { name: "passed", y: 50.0, colour: FINE },
    Row { name: "failed", y: 105.0, colour: OFF },
    Row { name: "invalid", y: 160.0, colour: UNSURE },
];

/// One run of a sweep.
#[derive(Debug)]
pub struct Run {
    pub value: u64,
    pub verdict: Verdict,
}

impl Run {
    fn row(&self) -> &'static Row {
        match self.verdict.phase {
            Phase::Passed => &ROWS[0],
            Phase::Failed => &ROWS[1],
            _ => &ROWS[2],
        }
    }
}

/// The data that the report of a sweep shows.
#[derive(Debug)]
pub struct View<'a> {
    pub experiment: &'a str,
    pub sweep: &'a Sweep,
    /// The runs in chronological order.
    pub runs: &'a [Run],
}

/// Prepares the folder before the first run, and removes an earlier report.
pub fn prepare(dir: &Path) -> Result<(), Usage> {
    folder::open(dir)?;
    folder::ensure_vacant(dir, &[JSON, INDEX, JUNIT, STYLES])?;
    folder::remove_specs(dir)
}

/// Returns the folder for the report of a run. Runs are numbered from 1.
pub fn folder_of(dir: &Path, run: usize) -> PathBuf {
    dir.join(RUNS).join(run.to_string())
}

impl View<'_> {
    /// Writes everything except the reports of the runs, and returns the path of the page.
    pub fn write(&self, dir: &Path) -> Result<PathBuf> {
        let files = [
            (JSON, self.json().to_string()),
            (JUNIT, self.junit()?),
            (STYLES, STYLE.to_owned()),
            (INDEX, self.page()),
        ];
        folder::replace_all(dir, &files).map(|()| dir.join(INDEX))
    }

    /// Returns the content of `sweep.json`, which `--json` also prints. The keys are stable: add new ones,
    /// but never rename one.
    pub fn json(&self) -> Value {
        let text = |value| self.sweep.range.text(value);
        let shape = match self.sweep.shape() {
            Shape::Unknown => json!({ "kind": "unknown" }),
            Shape::Flat { passes } => json!({ "kind": "flat", "passes": passes }),
            Shape::Edge { below, above, passes_below } => {
                json!({ "kind": "edge", "below": text(below), "above": text(above), "passesBelow": passes_below })
            }
            Shape::Mixed { from, to } => json!({ "kind": "mixed", "from": text(from), "to": text(to) }),
        };
        let values =
            self.sweep.values.iter().map(|(value, runs)| json!({ "value": text(*value), "runs": runs }));
        json!({
            "version": format!("netsplit {}", netsplit_version::TEXT),
            "experiment": self.experiment,
            "field": self.sweep.range.path,
            "conclusive": self.sweep.is_conclusive(),
            "conclusion": self.sweep.conclusion(),
            "shape": shape,
            "values": values.collect::<Vec<_>>(),
        })
    }

    /// Formats the sweep for a terminal, with one symbol for each run, followed by the result.
    pub fn summary(&self) -> String {
        let line = |(value, runs): (&u64, &netsplit_explore::sweep::Runs)| {
            let signs = |sign: &str, count: u32| sign.repeat(count as usize);
            let value = self.sweep.range.text(*value);
            let line = format!(
                "{value:>10}  {:<8}{:<8}{}",
                signs("+", runs.passed),
                signs("x", runs.failed),
                signs("?", runs.invalid)
            );
            line.trim_end().to_owned()
        };
        let lines: Vec<String> = self.sweep.values.iter().map(line).collect();
        format!("{:>10}  passed  failed  invalid\n{}\n\n{}", "value", lines.join("\n"), self.result())
    }

    fn result(&self) -> String {
        let doubt = if self.sweep.is_conclusive() { "" } else { " (not conclusive)" };
        format!("{}: {}{doubt}", self.sweep.range.path, self.sweep.conclusion())
    }

    fn junit(&self) -> Result<String> {
        let outcome = if self.sweep.is_conclusive() { Outcome::Passed } else { Outcome::Invalid };
        let case =
            Plain { name: self.sweep.range.path.clone(), outcome, reason: None, detail: self.result() };
        let lasted_ms = self.runs.iter().map(|run| run.verdict.lasted_ms).sum();
        junit::document([junit::plain(&format!("sweep {}", self.experiment), &[case], "", lasted_ms)])
    }

    fn page(&self) -> String {
        let mut runs: Vec<(usize, &Run)> = (1..).zip(self.runs).collect();
        runs.sort_by_key(|(_, run)| run.value);
        let note = html! {
            p.reason { (self.result()) }
            p.note { "netsplit " (netsplit_version::TEXT) }
        };
        let sections = html! {
            (self.plot())
            section {
                h2 { "Runs" }
                table.timeline {
                    @for (number, run) in runs {
                        tr {
                            td { (self.sweep.range.text(run.value)) }
                            td { a href={ (RUNS) "/" (number) "/" (HTML) } { (run.row().name) } }
                            td { (run.verdict.reasons().join("; ")) }
                        }
                    }
                }
            }
        };
        page("Sweep", self.experiment, &note, &sections)
    }

    fn plot(&self) -> Markup {
        let range = &self.sweep.range;
        let x = |value| LEFT + (WIDTH - LEFT - RIGHT) * range.position(value);
        let band = match self.sweep.shape() {
            Shape::Edge { below: from, above: to, .. } | Shape::Mixed { from, to } => Some(x(from)..x(to)),
            Shape::Unknown | Shape::Flat { .. } => None,
        };
        html! {
            figure {
                figcaption { "Verdicts by " (range.path) }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } width=(WIDTH) font-size="12" role="img" aria-label=(self.result()) {
                    @if let Some(band) = band {
                        rect.band x=(band.start) y="0" width=((band.end - band.start).max(2.0)) height=(AXIS) fill="#f3b23c40" {}
                    }
                    @for row in &ROWS {
                        line.grid x1=(LEFT) x2=(WIDTH - RIGHT) y1=(row.y) y2=(row.y) stroke="#d9dfe7" {}
                        text.tick x=(LEFT - 14.0) y=(row.y + 4.0) text-anchor="end" fill=(SOFT) { (row.name) }
                    }
                    @for value in (0..=TICKS).map(|tick| range.at(f64::from(tick) / f64::from(TICKS))) {
                        text.tick x=(x(value)) y=(AXIS + 18.0) text-anchor="middle" fill=(SOFT) { (range.text(value)) }
                    }
                    @for (place, run) in self.runs.iter().enumerate() {
                        @let row = run.row();
                        @let alike = self.runs[..place].iter().filter(|other| other.value == run.value && other.row().name == row.name);
                        circle cx=(x(run.value)) cy=(row.y - STACK * alike.count() as f64) r="4" fill=(row.colour) {
                            title { (range.text(run.value)) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use netsplit_outcome::sample;

    use super::*;
    use crate::about::tests::about;

    #[test]
    fn a_second_sweep_removes_the_reports_of_the_first_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(JSON), r#"{"version": "netsplit 0.1.0"}"#).unwrap();
        let [first, second] = [1, 2].map(|run| folder_of(dir.path(), run));
        for run in [&first, &second] {
            crate::prepare(run, &[]).unwrap();
            crate::write_in_suite(run, &sample::passed(), &about(), &[]).unwrap();
        }
        fs::write(first.join("notes.txt"), "mine").unwrap();
        prepare(dir.path()).unwrap();
        assert!(first.join("notes.txt").exists() && !first.join(HTML).exists() && !second.exists());
    }
}
