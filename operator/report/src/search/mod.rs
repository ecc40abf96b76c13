//! The report of `netsplit explore` and `netsplit shrink`, which lists the findings and what was tried.

mod bug_report;
mod coverage;
mod folder;
pub mod known;
mod learned;
mod masks;
mod migration;
mod page;

use std::time::Duration;

use anyhow::Result;
use netsplit_explore::{Finding, Kind, Programs, Search, Stage};
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{ExitCode, Outcome, Phase};
use netsplit_spec::{MAIN_PROCESS, format_duration, secrets::Secrets};
use serde_json::{Value, json};

pub use self::bug_report::Setup;
pub use self::folder::{Earlier, Folder};
pub(crate) use self::folder::{JSON, STATE};
pub use self::masks::Masks;
use crate::junit::{self, Plain};

/// The data that the report of a search shows.
#[derive(Debug)]
pub struct View<'a> {
    /// The title, such as `explore quickstart`.
    pub title: &'a str,
    pub search: &'a Search,
    /// The seed of the experiment generator. It is absent if the user supplied an experiment.
    pub seed: Option<u64>,
    /// The kinds of faults that the generator could choose from.
    pub kinds: &'a [Kind],
    /// The warnings that apply to every run, as in [`RunOutcome::warnings`].
    pub warnings: &'a [String],
    pub secrets: &'a Secrets,
}

impl View<'_> {
    /// Returns the content of `explore.json`, which `--json` also prints. The keys are stable: add new ones,
    /// but never rename one.
    pub fn json(&self) -> Value {
        let search = self.search;
        let dismissed = search.findings.iter().filter(|finding| finding.stage == Stage::Dismissed);
        let mut json = json!({
            "version": format!("netsplit {}", netsplit_version::TEXT),
            "phase": self.phase(),
            "seed": self.seed.map(|seed| seed.to_string()),
            "lastedMs": search.lasted.as_millis() as u64,
            "runs": search.counts,
            "furtherRuns": search.further_runs,
            "stormLoad": search.borne_load(),
            "findings": search.found().map(finding_json).collect::<Vec<_>>(),
            "dismissed": dismissed.map(finding_json).collect::<Vec<_>>(),
            "known": self.known().map(finding_json).collect::<Vec<_>>(),
            "unmatched": known::unmatched(search).collect::<Vec<_>>(),
            "undecided": search.undecided(),
            "missingKinds": search.missing_kinds().collect::<Vec<_>>(),
            "unlisted": search.unlisted,
            "kinds": self.kinds,
            "pairs": search.pairs,
            "pace": learned::pace_json(&search.history.pace),
            "storms": search.history.storms,
            "unproven": search.history.unproven,
            "crashPoints": coverage::points_json(search),
            "settings": search.history.settings.records,
            "replacements": search.replacements().map(|(old, new)| json!({ "old": old, "new": new })).collect::<Vec<_>>(),
            "warnings": self.warnings,
        });
        self.secrets.mask(&mut json);
        json
    }

    /// Formats the search for a terminal. `folder` is the folder of the report.
    pub fn summary(&self, folder: &Folder) -> String {
        let mut lines = Vec::new();
        for finding in self.search.findings.iter().filter(|finding| !finding.is_known) {
            lines.push(format!("finding {}: {}, {}", finding.number, finding.failure.title(), finding.rate));
            let facts = [finding.failure.detail.clone(), history(finding)];
            let files = [folder::bug_report_of(finding.number), folder::experiment_of(finding.number)];
            let files = files.map(|file| folder.path().join(file).display().to_string());
            let data = folder
                .data_of(finding.number)
                .map(|data| format!("the node's folder is in {}", data.display()));
            let all = finding.case.lines_with_settings().into_iter().chain(facts).chain(files).chain(data);
            lines.extend(all.map(|line| format!("  {line}")));
            lines.push(String::new());
        }
        lines.extend(self.known().map(|finding| {
            let seen = counted(finding.seen as usize, "experiment");
            format!("known: finding {}, {}, seen in {seen}", finding.number, finding.failure.title())
        }));
        lines.extend(
            known::unmatched_summary(self.search).map(|entry| format!("known, but not seen: {entry}")),
        );
        lines.extend(known::replacements(self.search));
        lines.extend(learned::lines(self));
        lines.extend(coverage::lines(self.search));
        lines.extend(self.warnings.iter().map(|warning| format!("warning: {warning}")));
        lines.push(format!("{}: {}", self.phase().as_str().to_uppercase(), self.result()));
        lines.join("\n")
    }

    fn known(&self) -> impl Iterator<Item = &Finding> {
        self.search.findings.iter().filter(|finding| finding.is_known && finding.stage != Stage::Dismissed)
    }

    fn untested_kinds(&self) -> impl Iterator<Item = Kind> {
        // A survey of crash points counts for no kind, but can find a failure with one.
        let is_in_finding = |kind| self.search.findings.iter().any(|finding| finding.case.has_kind(kind));
        self.kinds.iter().copied().filter(move |kind| self.search.pairs.lacks(*kind) && !is_in_finding(*kind))
    }

    fn phase(&self) -> Phase {
        match self.search.exit_code() {
            ExitCode::Passed => Phase::Passed,
            ExitCode::Failed => Phase::Failed,
            _ if self.search.is_over() => Phase::Invalid,
            _ => Phase::Aborted,
        }
    }

    /// Formats the result like
    /// `1 finding in 40 runs and 2m10s: 30 passed, 8 failed, 2 invalid (2 HostOverloaded)`.
    fn result(&self) -> String {
        let counts = &self.search.counts;
        let reasons: Vec<String> =
            counts.invalid.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
        let reasons = if reasons.is_empty() { String::new() } else { format!(" ({})", reasons.join(", ")) };
        let undecided = self.search.undecided().into_iter().map(|(reason, count)| {
            let experiments = counted(count as usize, "experiment");
            format!(
                "; {experiments} stayed undecided, which may hide a failure: see {}",
                folder::invalid_of(&reason)
            )
        });
        let missing = self.search.missing_kinds().filter(|_| self.phase() == Phase::Invalid);
        let missing = missing.map(|kind| format!("; no run with `{kind}` has passed or failed"));
        let no_fault = (self.phase() == Phase::Invalid && self.search.lacks_judged_fault())
            .then(|| "; no run with a fault has passed or failed".to_owned());
        let mut missing = missing.peekable();
        let no_fault = no_fault.filter(|_| missing.peek().is_none());
        let unlisted = Some(self.search.unlisted).filter(|count| *count > 0);
        let known = Some(self.known().count()).filter(|count| *count > 0);
        format!(
            "{}{} in {} and {}: {} passed, {} failed, {} invalid{reasons}{}{}",
            counted(self.search.found().count(), "finding"),
            known.map_or_default(|count| format!(" besides {count} known")),
            counted(counts.runs() as usize, "run"),
            format_duration(Duration::from_secs(self.search.lasted.as_secs())),
            counts.passed,
            counts.failed,
            counts.invalid(),
            unlisted.map_or_default(|count| format!("; {count} more failures are not listed")),
            undecided.chain(missing).chain(no_fault).collect::<String>()
        )
    }

    /// Returns a JUnit file with one case for each finding and one for the search itself. Without the latter,
    /// a search that proves nothing would be green. Known findings and untested kinds of faults are skipped cases.
    fn junit(&self) -> Result<String> {
        let of_finding = |finding: &Finding| Plain {
            name: format!("finding {}: {}", finding.number, finding.failure.title()),
            outcome: Outcome::Failed,
            reason: Some(finding.failure.symptom.reason.clone()),
            detail: format!(
                "{}; {}; {}; {}",
                finding.failure.detail,
                finding.case.lines().join("; "),
                finding.rate,
                folder::experiment_of(finding.number)
            ),
        };
        let outcome = match self.phase() {
            Phase::Passed => Outcome::Passed,
            Phase::Failed => Outcome::Failed,
            _ => Outcome::Invalid,
        };
        let whole = Plain { name: "verdict".to_owned(), outcome, reason: None, detail: self.result() };
        let skipped = self.untested_kinds().map(|kind| {
            let unproven = self.search.history.unproven.get(&kind);
            let why = unproven.map_or("no run with it has passed or failed", |one| one.why.as_str());
            Plain {
                name: format!("fault kind {kind}"),
                outcome: Outcome::NotJudged,
                reason: None,
                detail: format!("not tested: {why}"),
            }
        });
        let known = self.known().map(|finding| Plain { outcome: Outcome::NotJudged, ..of_finding(finding) });
        let cases: Vec<Plain> =
            self.search.found().map(of_finding).chain(known).chain(skipped).chain([whole]).collect();
        junit::document([junit::plain(self.title, &cases, "", self.search.lasted.as_millis() as u64)])
    }
}

/// Returns the digests of the programs, images and overlays that a run has used.
pub fn programs(outcome: &RunOutcome) -> Programs {
    let own_folder = format!("/{}/", outcome.testnet);
    let mut programs = Programs::new();
    for ran in &outcome.software {
        // A program in a node's folder comes from the Chain's `files`, and may differ from run to run.
        let is_generated = !ran.program.starts_with('/') || ran.program.contains(&own_folder);
        if ran.digest.is_empty() || (ran.image.is_empty() && is_generated) {
            continue;
        }
        let process = ran.sidecar.as_deref().unwrap_or(MAIN_PROCESS);
        let digests = ran.overlay.values().fold(ran.digest.clone(), |all, digest| format!("{all}+{digest}"));
        if ran.from_ms == 0 {
            programs.extend(ran.nodes.iter().map(|node| (format!("{node}/{process}"), digests.clone())));
        } else {
            // The upgraded nodes differ from run to run.
            let image = ran.overlay.keys().fold(ran.image.clone(), |all, path| format!("{all}+{path}"));
            programs.insert(format!("{image}:{}", ran.program), digests);
        }
    }
    programs
}

fn finding_json(finding: &Finding) -> Value {
    let original = finding.original.as_ref();
    json!({
        "number": finding.number,
        "reason": finding.failure.symptom.reason,
        "what": finding.failure.symptom.what,
        "slowRecovery": finding.failure.is_slow_recovery,
        "detail": finding.failure.detail,
        "stage": finding.stage,
        "outdated": finding.is_outdated,
        "seen": finding.seen,
        "experiment": folder::experiment_of(finding.number),
        "report": folder::bug_report_of(finding.number),
        "faults": finding.case.experiment.faults,
        "load": finding.case.load,
        "settings": finding.case.variation,
        "signatures": finding.signatures,
        "rate": finding.rate,
        "original": original.map(|first| json!({ "faults": first.case.experiment.faults, "rate": first.rate })),
    })
}

fn history(finding: &Finding) -> String {
    format!("seen in {}; {}", counted(finding.seen as usize, "experiment"), finding.progress())
}

pub(crate) fn counted(count: usize, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_untested_kind_is_a_skipped_case() {
        let search = Search::default();
        let secrets = &Secrets::default();
        let xml = View {
            title: "t",
            search: &search,
            seed: None,
            kinds: &[Kind::PowerOff],
            warnings: &[],
            secrets,
        }
        .junit()
        .unwrap();
        assert!(xml.contains("fault kind power-off") && xml.contains("<skipped"), "{xml}");
    }
}
