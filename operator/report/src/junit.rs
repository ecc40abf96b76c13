//! JUnit's XML for pipelines: one case for each expectation, and one for each fault's proof.
//!
//! GitLab shows the text of an element and not its `message`, reads nothing outside of cases, and keeps one
//! of several cases with the same name. Jenkins drops a suite whose name and timestamp it has seen.

use std::collections::BTreeMap;

use maud::{Markup, PreEscaped, html};
use netsplit_engine::outcome::RunOutcome;
use netsplit_plan::experiment::{Outcome, Phase, Reason};

use super::About;

/// The cases that get the lines of the logs, which are the same for all.
const CASES_WITH_LOGS: usize = 10;

struct Case<'a> {
    name: String,
    outcome: Outcome,
    reason: Option<&'a Reason>,
    /// What was seen.
    detail: String,
}

/// What a run is called, and where its report is if that is not beside the file.
pub struct Names<'a> {
    pub suite: &'a str,
    pub class: &'a str,
    pub folder: Option<&'a str>,
}

/// The `testsuite` of one run.
#[derive(Debug)]
pub struct Part {
    xml: String,
    tests: usize,
    failures: usize,
    errors: usize,
    lasted_ms: u64,
}

pub fn render(outcome: &RunOutcome, about: &About) -> String {
    let names = Names { suite: &outcome.experiment, class: &outcome.testnet, folder: None };
    document(&[&part(outcome, about, &names)])
}

/// An error, since a pipeline shows a file with skipped cases as green.
pub fn not_run(name: &str, why: &str) -> Part {
    let detail = format!("not run: {why}");
    let xml = html! {
        testsuite name=(name) tests="1" failures="0" errors="1" skipped="0" time=(seconds(0)) {
            testcase classname=(name) name="verdict" { error message=(detail) type="NotRun" { (detail) } }
        }
    };
    Part { xml: xml.into_string(), tests: 1, failures: 0, errors: 1, lasted_ms: 0 }
}

/// A case of a command that makes many runs.
pub struct Plain {
    pub name: String,
    pub outcome: Outcome,
    pub reason: Option<Reason>,
    pub detail: String,
}

/// The `testsuite` of such cases. `context` goes with each one that has not passed.
pub fn plain(name: &str, cases: &[Plain], context: &str, lasted_ms: u64) -> Part {
    let count = |wanted| cases.iter().filter(|case| case.outcome == wanted).count();
    let failures = count(Outcome::Failed);
    let errors = count(Outcome::Invalid);
    let xml = html! {
        testsuite name=(name) tests=(cases.len()) failures=(failures) errors=(errors)
            skipped=(count(Outcome::NotJudged)) time=(seconds(lasted_ms)) {
            @for Plain { name: own, outcome, reason, detail } in cases {
                @let case = Case { name: own.clone(), outcome: *outcome, reason: reason.as_ref(), detail: detail.clone() };
                testcase classname=(name) name=(own) { (result(&case, context)) }
            }
        }
    };
    Part { xml: xml.into_string(), tests: cases.len(), failures, errors, lasted_ms }
}

pub fn part(outcome: &RunOutcome, about: &About, names: &Names<'_>) -> Part {
    let cases = cases(outcome);
    let lasted_ms = outcome.verdict.lasted_ms;
    let count = |wanted| cases.iter().filter(|case| case.outcome == wanted).count();
    let failures = count(Outcome::Failed);
    let errors = count(Outcome::Invalid);
    let logs = Some(log_lines(outcome)).filter(|lines| !lines.is_empty());
    let mut logs_of_cases = std::iter::repeat_n(logs.as_deref(), CASES_WITH_LOGS).flatten();
    let context = context(outcome, about, names.folder);
    // The format has neither fractions of a second nor a zone.
    let timestamp = about.started_at.as_deref().and_then(|time| time.split('.').next());
    let properties =
        [("version", Some(&about.version)), ("seed", about.seed.as_ref()), ("command", Some(&about.command))];
    let xml = html! {
        testsuite name=(names.suite) tests=(cases.len()) failures=(failures) errors=(errors)
            skipped=(count(Outcome::NotJudged)) time=(seconds(lasted_ms)) timestamp=[timestamp] {
            properties {
                @for (name, value) in properties {
                    @if let Some(value) = value { property name=(name) value=(value) {} }
                }
            }
            @for case in &cases {
                testcase classname=(names.class) name=(case.name) {
                    (result(case, &context))
                    @if matches!(case.outcome, Outcome::Failed | Outcome::Invalid) {
                        @if let Some(lines) = logs_of_cases.next() { system-err { (lines) } }
                    }
                }
            }
            @if let Some(lines) = &logs { system-err { (lines) } }
        }
    };
    Part { xml: xml.into_string(), tests: cases.len(), failures, errors, lasted_ms }
}

fn seconds(ms: u64) -> String {
    format!("{:.3}", ms as f64 / 1_000.0)
}

/// The whole file.
pub fn document(parts: &[&Part]) -> String {
    let sum = |count: fn(&Part) -> usize| parts.iter().map(|part| count(part)).sum::<usize>();
    let time = seconds(parts.iter().map(|part| part.lasted_ms).sum());
    let body = html! {
        testsuites tests=(sum(|part| part.tests)) failures=(sum(|part| part.failures))
            errors=(sum(|part| part.errors)) time=(time) {
            @for part in parts { (PreEscaped(&part.xml)) }
        }
    };
    let text = format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{}\n", body.into_string());
    // XML cannot contain these, and a reason may quote a program's output.
    text.replace(
        |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || matches!(c, '\u{fffe}' | '\u{ffff}'),
        " ",
    )
}

fn cases(outcome: &RunOutcome) -> Vec<Case<'_>> {
    let verdict = &outcome.verdict;
    let expectations = verdict.expectations.iter().map(|result| Case {
        name: result.text.clone(),
        outcome: result.outcome,
        reason: result.reason.as_ref(),
        detail: result.detail.clone(),
    });
    let proofs = outcome.faults.iter().map(|fault| Case {
        name: format!("fault {} is real", fault.id),
        outcome: if fault.proven { Outcome::Passed } else { Outcome::Invalid },
        reason: (!fault.proven).then_some(&Reason::FaultNotProven),
        detail: fault.evidence.clone(),
    });
    let mut cases: Vec<Case<'_>> = expectations.chain(proofs).collect();
    // Without this case, a run that ended early would be a green suite.
    let own = if verdict.phase == Phase::Failed { Outcome::Failed } else { Outcome::Invalid };
    let is_red = |case: &Case<'_>| case.outcome == Outcome::Failed || case.outcome == own;
    if verdict.phase != Phase::Passed && !cases.iter().any(is_red) {
        cases.push(Case {
            name: "verdict".to_owned(),
            outcome: own,
            reason: verdict.reason_codes.first(),
            detail: format!("{}: {}", verdict.phase, verdict.reasons.join("; ")),
        });
    }
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    for case in &mut cases {
        let turn = *uses.entry(case.name.clone()).and_modify(|count| *count += 1).or_insert(1);
        if turn > 1 {
            case.name = format!("{} ({turn})", case.name);
        }
    }
    cases
}

fn result(case: &Case<'_>, context: &str) -> Markup {
    let Case { detail, reason, .. } = case;
    html! {
        @match case.outcome {
            Outcome::Passed => { system-out { (detail) } }
            Outcome::Failed => { failure message=(detail) type=[reason] { (detail) "\n\n" (context) } }
            Outcome::Invalid => { error message=(detail) type=[reason] { (detail) "\n\n" (context) } }
            Outcome::NotJudged => { skipped message=(detail) { (detail) } }
        }
    }
}

/// What a reader of one case has to know about the run.
fn context(outcome: &RunOutcome, about: &About, folder: Option<&str>) -> String {
    let first_reason = outcome.verdict.reasons.first().map(|reason| format!(": {reason}"));
    let lines = [
        Some(format!("verdict: {}{}", outcome.verdict.phase, first_reason.unwrap_or_default())),
        about.started_at.as_ref().map(|time| format!("started: {time}")),
        about.seed.as_ref().map(|seed| format!("seed: {seed}")),
        Some(format!("version: {}", about.version)),
        folder.map(|folder| format!("report: {folder}")),
        Some(format!("to repeat it, in the report's folder: {}", about.repeat)),
    ];
    lines.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// The relevant log lines of each node.
fn log_lines(outcome: &RunOutcome) -> String {
    let lines =
        outcome.logs.iter().flat_map(|log| log.lines.iter().map(|line| format!("{}: {line}\n", log.node)));
    lines.collect()
}

#[cfg(test)]
mod tests {
    use netsplit_engine::outcome::{NodeLog, sample};

    use super::*;

    fn render(outcome: &RunOutcome) -> String {
        super::render(outcome, &crate::about::tests::about())
    }

    #[test]
    fn a_case_by_itself_says_why_it_failed_and_has_a_name_of_its_own() {
        let mut outcome = sample::failed();
        outcome.verdict.expectations[0].text = "recover within 10s".to_owned();
        let lines = vec!["ERROR no votes".to_owned()];
        outcome.logs = vec![NodeLog { node: "a".to_owned(), state: String::new(), file: None, lines }];
        let text = render(&outcome);
        let case = text.split("<testcase ").nth(2).and_then(|rest| rest.split("</testcase>").next()).unwrap();
        for part in [
            "name=\"recover within 10s (2)\"",
            ">no new final block within 10 s\n\nverdict: Failed",
            "seed: 18446744073709551615",
            "<system-err>a: ERROR no votes",
        ] {
            assert!(case.contains(part), "{part}: {case}");
        }
        assert!(text.contains("timestamp=\"2027-01-15T08:00:00\""), "{text}");
    }

    #[test]
    fn each_expectation_and_each_proof_is_a_case() {
        let text = render(&sample::passed());
        assert!(text.contains("tests=\"3\" failures=\"0\" errors=\"0\""), "{text}");
        assert!(text.contains("name=\"fault split is real\""), "{text}");
    }

    #[test]
    fn a_missed_expectation_is_a_failure_and_a_missing_proof_an_error() {
        let mut outcome = sample::failed();
        outcome.faults[0].proven = false;
        outcome.faults[0].evidence = "1 < 2 & \"so\"".to_owned();
        let text = render(&outcome);
        assert!(text.contains("failures=\"1\" errors=\"1\""), "{text}");
        assert!(text.contains("within 10 s\" type=\"NotRecovered\""), "{text}");
        assert!(text.contains("error message=\"1 &lt; 2 &amp; &quot;so&quot;\""), "{text}");
    }

    #[test]
    fn log_lines_are_escaped() {
        let mut outcome = sample::failed();
        assert!(!render(&outcome).contains("system-err"));
        outcome.logs = vec![NodeLog {
            node: "a".to_owned(),
            state: "exited (1)".to_owned(),
            file: None,
            lines: vec!["no <votes>".to_owned()],
        }];
        outcome.verdict.reasons.push("it said \u{1b}[31mno".to_owned());
        outcome.verdict.expectations.clear();
        let text = render(&outcome);
        assert!(text.contains("<system-err>a: no &lt;votes&gt;\n</system-err>"), "{text}");
        assert!(text.contains("it said  [31mno"), "{text}");
    }

    #[test]
    fn a_run_that_failed_without_a_missed_expectation_has_a_failure() {
        let mut outcome = sample::passed();
        outcome.verdict.phase = Phase::Failed;
        outcome.faults[0].proven = false;
        assert!(render(&outcome).contains("name=\"verdict\"><failure "));
    }

    #[test]
    fn an_aborted_run_has_an_error() {
        let mut outcome = sample::passed();
        outcome.verdict.phase = Phase::Aborted;
        assert!(render(&outcome).contains("name=\"verdict\""));
    }
}
