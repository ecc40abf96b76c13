//! Writes JUnit XML for CI pipelines, with one test case for each expectation and one for each fault's proof.
//!
//! The format works around two readers. GitLab shows an element's text but not its `message`, reads nothing
//! outside of test cases, and keeps only one of several cases with the same name. Jenkins drops a suite whose
//! name and timestamp it has already seen.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result};
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{Outcome, Phase, Reason};
use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};

use super::About;

/// The maximum number of cases that include the log lines, which are the same for all cases.
const CASES_WITH_LOGS: usize = 10;
/// Stands for a tab until the document is serialized, because quick-junit deletes tabs. XML forbids this
/// character, so it has no other use in the document.
const TAB_PLACEHOLDER: &str = "\u{ffff}";

struct Case<'a> {
    name: String,
    outcome: Outcome,
    reason: Option<&'a Reason>,
    /// A description of what was observed.
    detail: String,
}

/// The names of a run in the JUnit file, and the folder of its report if that is not next to the file.
pub struct Names<'a> {
    pub suite: &'a str,
    pub class: &'a str,
    pub folder: Option<&'a str>,
}

/// Returns the JUnit file of a single run.
pub fn render(outcome: &RunOutcome, about: &About) -> Result<String> {
    let names = Names { suite: &outcome.experiment, class: &outcome.testnet, folder: None };
    document([run_suite(outcome, about, &names)])
}

/// Returns the `testsuite` of a run that never started. Its case is an error, since a pipeline shows a file
/// with skipped cases as green.
pub fn not_run(name: &str, why: &str) -> TestSuite {
    let detail = sanitize(&format!("not run: {why}"));
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_message(&detail).set_type("NotRun").set_description(&detail);
    let mut case = TestCase::new("verdict", status);
    case.set_classname(sanitize(name));
    let mut suite = empty_suite(name, 0);
    suite.add_test_case(case);
    suite
}

/// A test case of a command that makes many runs, such as `explore` or `sweep`.
pub struct Plain {
    pub name: String,
    pub outcome: Outcome,
    pub reason: Option<Reason>,
    pub detail: String,
}

/// Returns the `testsuite` for [`Plain`] cases. `context` is added to each case that failed or is invalid.
pub fn plain(name: &str, cases: &[Plain], context: &str, lasted_ms: u64) -> TestSuite {
    let mut suite = empty_suite(name, lasted_ms);
    for case in cases {
        let case = Case {
            name: case.name.clone(),
            outcome: case.outcome,
            reason: case.reason.as_ref(),
            detail: case.detail.clone(),
        };
        suite.add_test_case(test_case(&case, name, context));
    }
    suite
}

/// Returns the `testsuite` of one run.
pub fn run_suite(outcome: &RunOutcome, about: &About, names: &Names<'_>) -> TestSuite {
    let mut suite = empty_suite(names.suite, outcome.verdict.lasted_ms);
    // JUnit timestamps have neither fractions of a second nor a time zone, but `set_timestamp` would write
    // both.
    if let Some(timestamp) = about.started_at.as_deref().and_then(|time| time.split('.').next()) {
        suite.extra.insert("timestamp".into(), timestamp.into());
    }
    let properties =
        [("version", Some(&about.version)), ("seed", about.seed.as_ref()), ("command", Some(&about.command))];
    for (name, value) in properties {
        if let Some(value) = value {
            suite.add_property(Property::new(name, sanitize(value)));
        }
    }

    let logs = Some(sanitize(&log_lines(outcome))).filter(|lines| !lines.is_empty());
    let mut logs_of_cases = std::iter::repeat_n(logs.as_deref(), CASES_WITH_LOGS).flatten();
    let context = context(outcome, about, names.folder);
    for case in cases(outcome) {
        let mut element = test_case(&case, names.class, &context);
        if matches!(case.outcome, Outcome::Failed | Outcome::Invalid)
            && let Some(lines) = logs_of_cases.next()
        {
            element.set_system_err(lines);
        }
        suite.add_test_case(element);
    }
    if let Some(lines) = &logs {
        suite.set_system_err(lines);
    }
    suite
}

fn empty_suite(name: &str, lasted_ms: u64) -> TestSuite {
    let mut suite = TestSuite::new(sanitize(name));
    suite.set_time(Duration::from_millis(lasted_ms));
    suite
}

/// Returns the whole file.
pub fn document(suites: impl IntoIterator<Item = TestSuite>) -> Result<String> {
    let mut report = Report::unnamed();
    report.add_test_suites(suites);
    report.time = Some(report.test_suites.iter().filter_map(|suite| suite.time).sum::<Duration>());
    let xml = report.to_string().context("cannot write the report as JUnit XML")?;
    // The root element has no `skipped` attribute. That distinguishes this file from those of other programs
    // that use quick-junit, which must not be recognized as part of a report and removed.
    let xml = xml.replacen(&format!(" skipped=\"{}\"", report.skipped), "", 1);
    Ok(xml.replace(TAB_PLACEHOLDER, "\t"))
}

/// Replaces control characters other than newlines and tabs with spaces, and likewise the two noncharacters
/// that XML forbids. Every text passes through this function, because it may quote a program's output.
fn sanitize(text: &str) -> String {
    let is_replaced =
        |c: char| (c.is_control() && !matches!(c, '\n' | '\t')) || matches!(c, '\u{fffe}' | '\u{ffff}');
    text.replace(is_replaced, " ").replace('\t', TAB_PLACEHOLDER)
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
            reason: verdict.problems.first().map(|problem| &problem.reason),
            detail: format!("{}: {}", verdict.phase, verdict.reasons().join("; ")),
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

fn test_case(case: &Case<'_>, class: &str, context: &str) -> TestCase {
    let detail = sanitize(&case.detail);
    let non_success = |kind: NonSuccessKind| {
        let mut status = TestCaseStatus::non_success(kind);
        status.set_message(&detail).set_description(format!("{detail}\n\n{}", sanitize(context)));
        if let Some(reason) = case.reason {
            status.set_type(sanitize(&reason.to_string()));
        }
        status
    };
    let status = match case.outcome {
        Outcome::Passed => TestCaseStatus::success(),
        Outcome::Failed => non_success(NonSuccessKind::Failure),
        Outcome::Invalid => non_success(NonSuccessKind::Error),
        Outcome::NotJudged => {
            let mut status = TestCaseStatus::skipped();
            status.set_message(&detail).set_description(&detail);
            status
        }
    };
    let mut element = TestCase::new(sanitize(&case.name), status);
    element.set_classname(sanitize(class));
    if case.outcome == Outcome::Passed {
        element.set_system_out(detail);
    }
    element
}

/// Returns what the reader of a single case needs to know about the run.
fn context(outcome: &RunOutcome, about: &About, folder: Option<&str>) -> String {
    let first_reason = outcome.verdict.problems.first().map(|problem| format!(": {}", problem.text));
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

/// Returns the relevant log lines of each node.
fn log_lines(outcome: &RunOutcome) -> String {
    let lines =
        outcome.logs.iter().flat_map(|log| log.lines.iter().map(|line| format!("{}: {line}\n", log.node)));
    lines.collect()
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::{NodeLog, sample};

    use super::*;

    fn render(outcome: &RunOutcome) -> String {
        super::render(outcome, &crate::about::tests::about()).unwrap()
    }

    #[test]
    fn a_case_by_itself_says_why_it_failed_and_has_a_name_of_its_own() {
        let mut outcome = sample::failed();
        outcome.verdict.expectations[0].text = "recover within 10s".to_owned();
        let lines = vec!["ERROR no votes".to_owned()];
        outcome.logs = vec![NodeLog { node: "a".to_owned(), lines, ..NodeLog::default() }];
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
            lines: vec!["no <votes>".to_owned()],
            ..NodeLog::default()
        }];
        outcome
            .verdict
            .problems
            .push(netsplit_plan::experiment::Problem::new(Reason::ScriptFailed, "it said \u{1b}[31mno"));
        outcome.verdict.expectations.clear();
        let text = render(&outcome);
        assert!(text.contains("<system-err>a: no &lt;votes&gt;\n</system-err>"), "{text}");
        assert!(text.contains("it said  [31mno"), "{text}");
    }

    #[test]
    fn tabs_and_newlines_are_kept_and_other_control_characters_become_spaces() {
        let text = document([not_run("a", "1\t2\n3\r4\u{0}5\u{7f}6\u{85}7\u{fffe}8\u{ffff}9")]).unwrap();
        assert!(text.contains(">not run: 1\t2\n3 4 5 6 7 8 9</error>"), "{text}");
    }

    #[test]
    fn a_run_that_failed_without_a_missed_expectation_has_a_failure() {
        let mut outcome = sample::passed();
        outcome.verdict.phase = Phase::Failed;
        outcome.faults[0].proven = false;
        let text = render(&outcome);
        let (_, case) = text.split_once("<testcase name=\"verdict\"").unwrap();
        assert!(case.lines().nth(1).unwrap().trim_start().starts_with("<failure "), "{text}");
    }

    #[test]
    fn an_aborted_run_has_an_error() {
        let mut outcome = sample::passed();
        outcome.verdict.phase = Phase::Aborted;
        assert!(render(&outcome).contains("name=\"verdict\""));
    }
}
