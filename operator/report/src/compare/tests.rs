//! Tests the comparison of two sets of runs, and its gate.

use std::fs;

use netsplit_outcome::sample;
use proptest::{collection::vec, prelude::*};
use serde_json::{Value, json};

use super::*;

fn run(phase: &str, recovery: Option<f64>, throughput: f64) -> Value {
    json!({
        "experiment": "split",
        "verdict": {"phase": phase, "expectations": [{"text": "recover within 5s", "measuredMs": recovery}]},
        "load": {"committedPerSecond": throughput},
    })
}

/// Returns passed runs with these recovery times.
fn passed(recoveries: &[f64]) -> Vec<Value> {
    recoveries.iter().map(|ms| run("Passed", Some(*ms), 100.0)).collect()
}

fn gated(old: &[Value], new: &[Value], thresholds: &[&str]) -> ExitCode {
    let [old, new] = [old, new].map(|side| {
        let mut runs = Runs::default();
        side.iter().try_for_each(|json| runs.add_json(json)).unwrap();
        runs
    });
    let thresholds: Vec<Threshold> = thresholds.iter().map(|text| text.parse().unwrap()).collect();
    Comparison::of(&old, &new, &thresholds).exit_code()
}

#[test]
fn a_gate_passes_only_what_is_shown_to_be_within_its_threshold() {
    let old = passed(&[100.0, 102.0, 104.0]);
    let and = |other: Value| [old.clone(), vec![other]].concat();
    let all = |one: Value| vec![one; 3];
    let mut renamed = run("Passed", Some(100.0), 100.0);
    renamed["experiment"] = "other".into();
    let mut failing = run("Failed", None, 100.0);
    failing["experiment"] = "other".into();
    for (what, new, code) in [
        ("the same", old.clone(), ExitCode::Passed),
        ("at the threshold", passed(&[110.0; 3]), ExitCode::Passed),
        ("better", all(run("Passed", Some(10.0), 900.0)), ExitCode::Passed),
        ("an invalid run may hide one", and(run("Invalid", Some(9e3), 1.0)), ExitCode::Invalid),
        ("a further one that fails", and(failing), ExitCode::Invalid),
        ("a further experiment", and(renamed.clone()), ExitCode::Passed),
        ("slower", passed(&[120.0, 125.0, 130.0]), ExitCode::Failed),
        ("less throughput", all(run("Passed", Some(100.0), 80.0)), ExitCode::Failed),
        ("one failure", vec![run("Failed", None, 100.0)], ExitCode::Failed),
        ("noise", passed(&[60.0, 100.0, 140.0]), ExitCode::Invalid),
        ("two runs", passed(&[100.0, 100.0]), ExitCode::Invalid),
        ("two slow runs", passed(&[900.0, 900.0]), ExitCode::Invalid),
        ("no valid run", all(run("Aborted", Some(100.0), 100.0)), ExitCode::Invalid),
        ("a figure is gone", all(run("Passed", None, 100.0)), ExitCode::Invalid),
        ("one run lacks it", and(run("Passed", None, 100.0)), ExitCode::Invalid),
        ("the experiment is gone", all(renamed), ExitCode::Invalid),
    ] {
        assert_eq!(gated(&old, &new, &["10%"]), code, "{what}");
        assert_eq!(gated(&old, &new, &[]), ExitCode::Passed, "{what}, without a gate");
    }
}

#[test]
fn an_experiment_that_fails_more_often_than_it_did_is_not_passed() {
    let side = |phases: [&str; 3]| phases.map(|phase| run(phase, Some(100.0), 100.0));
    let flaky = side(["Passed", "Passed", "Failed"]);
    assert_eq!(gated(&flaky, &flaky, &["10%"]), ExitCode::Passed);
    assert_eq!(gated(&flaky, &side(["Failed"; 3]), &["10%"]), ExitCode::Invalid);
}

/// Returns a failed run with `log` expectations. `missed` is the one that was not met, if any.
fn failed(code: &str, reason: &str, missed: Option<&str>, line: &str) -> Value {
    let texts = ["log never `a`", missed.unwrap_or("log never `b`"), "log never `b`"];
    let expectations = texts.map(|text| {
        let (outcome, reason) = if Some(text) == missed { ("Failed", Some(code)) } else { ("Passed", None) };
        json!({"text": text, "outcome": outcome, "reason": reason, "detail": ""})
    });
    let lines: Vec<&str> = line.lines().collect();
    json!({
        "experiment": "split",
        "verdict": {
            "phase": "Failed", "expectations": expectations, "reasons": [reason], "reasonCodes": [code], "lastedMs": 1,
        },
        "logs": [{"node": "v-1", "lines": lines}, {"node": "v-2", "lines": lines}],
    })
}

#[test]
fn a_failure_is_a_regression_unless_an_old_run_failed_for_the_same_reason() {
    let fork = |height: u32| failed("Fork", &format!("fork: at height {height}"), None, "");
    let logged = |text| failed("LineLogged", "a line", Some(text), "");
    let unlogged = || failed("LineNotLogged", "no line", Some("log has `a`"), "");
    let exit = |how: &str, line: &str| failed("NodeExited", how, None, line);
    let crash = |line| exit("v-1 crashed in its shutdown, at 3.0 s: exited (101)", line);
    let known = || crash("panicked at src/store.rs:3:9:\nno block 7");
    let moved = exit(
        "v-2 crashed in its shutdown, at 4.5 s: exited (101)",
        "panicked at src/store.rs:17:5:\nno block 9",
    );
    let midway = exit("v-1 exited during the run, at 3.0 s: exited (101)", "");
    let without_codes = || run("Failed", None, 100.0);
    for (what, old, new, code) in [
        ("a fork in place of a crash", known(), fork(7), ExitCode::Failed),
        ("a fork at another height", fork(7), fork(9), ExitCode::Passed),
        ("the same panic in another build", known(), moved, ExitCode::Passed),
        ("another panic", known(), crash("panicked at src/votes.rs:3:9:\nno block 7"), ExitCode::Failed),
        (
            "another panic in that file",
            known(),
            crash("panicked at src/store.rs:40:9:\nno key"),
            ExitCode::Failed,
        ),
        (
            "a second panic",
            known(),
            crash("panicked at src/store.rs:3:9:\nno block 7\npanicked at src/b.rs:1:1:\nfork"),
            ExitCode::Failed,
        ),
        (
            "a newer dependency",
            crash("panicked at /a/tokio-1.38.0/src/rt.rs:1:1:"),
            crash("panicked at /a/tokio-1.39.1/src/rt.rs:2:1:"),
            ExitCode::Passed,
        ),
        ("the same status during the run", crash(""), midway, ExitCode::Failed),
        ("the same expectation", unlogged(), unlogged(), ExitCode::Passed),
        (
            "a known line may hide another",
            logged("log never `a`"),
            logged("log never `a`"),
            ExitCode::Invalid,
        ),
        ("another expectation", logged("log never `a`"), logged("log never `b`"), ExitCode::Failed),
        ("a changed expectation", logged("log never `a`"), logged("log never `c`"), ExitCode::Invalid),
        ("a report without codes", without_codes(), fork(7), ExitCode::Invalid),
    ] {
        let olds = vec![old.clone(); 3];
        assert_eq!(gated(&olds, &[old.clone(), old, new], &["50%"]), code, "{what}");
    }
    let invalid = run("Invalid", None, 100.0);
    assert_eq!(gated(&[invalid], &[fork(7)], &["50%"]), ExitCode::Invalid, "OLD proves nothing");
}

#[test]
fn a_known_series_out_of_bounds_may_hide_another_one_of_its_selector() {
    let gate = |selector: &str, bounds: &str| {
        let text = format!("metric `{selector}` {bounds} at the end");
        let mut run = failed("MetricOutOfBounds", "a series", Some(&text), "");
        run["verdict"]["expectations"][1]["detail"] = r#"errors{kind="a"} was 9 on v-1 at 3.0s"#.into();
        gated(&vec![run.clone(); 3], &vec![run; 3], &["50%"])
    };
    assert_eq!(gate("errors", "at most 0"), ExitCode::Invalid);
    assert_eq!(gate(r#"errors{kind="a"}"#, "at most 0"), ExitCode::Passed);
    assert_eq!(gate(r#"errors{kind="a"}"#, "at least 1 and at most 5"), ExitCode::Invalid);
}

#[test]
fn panics_with_the_same_first_line_are_told_apart() {
    let crash = |(line, text): (u32, &str)| {
        let log = format!("panicked at src/db.rs:{line}:9:\n{text}\nINFO line {line}");
        failed("NodeExited", "v-1 crashed in its shutdown, at 3.0 s: exited (101)", None, &log)
    };
    let unequal = |left: &str| format!("assertion `left == right` failed\n  left: {left}\n right: 0");
    let caused = |cause: &str| format!("no store\nCaused by:\n    {cause}");
    for (old, new, code) in [
        ((7, unequal("Open")), (90, unequal("Closed")), ExitCode::Failed),
        ((7, unequal("5")), (7, unequal("6")), ExitCode::Passed),
        ((7, unequal("5")), (90, unequal("6")), ExitCode::Invalid),
        ((7, caused("locked")), (7, caused("corrupt")), ExitCode::Failed),
        ((7, caused("locked")), (90, caused("locked")), ExitCode::Passed),
        ((7, "no store".to_owned()), (7, caused("locked")), ExitCode::Invalid),
    ] {
        let [olds, news] = [&old, &new].map(|(line, text)| vec![crash((*line, text)); 3]);
        assert_eq!(gated(&olds, &news, &["50%"]), code, "{old:?} {new:?}");
    }
}

#[test]
fn a_kind_of_figure_has_its_own_threshold() {
    let old = passed(&[100.0; 3]);
    let new = passed(&[140.0; 3]);
    assert_eq!(gated(&old, &new, &["recovery=50%", "10%"]), ExitCode::Passed);
    assert_eq!(gated(&old, &new, &["throughput=1%"]), ExitCode::Passed);
    assert_eq!(gated(&old, &new, &["90%", "recovery=30%"]), ExitCode::Failed);
    assert_eq!(gated(&old, &new, &["memory=10%"]), ExitCode::Invalid, "it was never measured");
    for wrong in ["10", "-1%", "NaN%", "inf%", "speed=1%", "memory="] {
        assert!(wrong.parse::<Threshold>().is_err(), "{wrong}");
    }
}

#[test]
fn runs_that_are_compared_with_themselves_pass_no_gate() {
    let mut runs = passed(&[100.0; 3]);
    runs[0]["startedMs"] = 1.into();
    assert_eq!(gated(&runs, &runs, &["50%"]), ExitCode::Invalid);
}

#[test]
fn reports_are_found_below_a_folder_and_a_copy_is_no_further_run() {
    let dir = tempfile::tempdir().unwrap();
    for (folder, started_ms) in [("1", 1), ("deeper/2", 2), ("copy", 2)] {
        let outcome = netsplit_outcome::RunOutcome { started_ms, ..sample::passed() };
        crate::prepare(&dir.path().join(folder), &[]).unwrap();
        crate::write(&dir.path().join(folder), &outcome, &crate::about::tests::about(), &[]).unwrap();
    }
    fs::create_dir(dir.path().join("suite")).unwrap();
    crate::suite::tests::interrupted(&sample::failed()).write(&dir.path().join("suite")).unwrap();
    let runs = Runs::read(dir.path()).unwrap();
    let endings = |name: &str| runs.all[name].iter().map(|run| run.ending).collect::<Tally>().to_string();
    assert_eq!(endings("split-brain"), "2 of 2 passed");
    assert_eq!(endings("split@b.yaml"), "0 of 2 passed, 1 failed, 1 not run");
    fs::write(dir.path().join("1/report.json"), "{\"experiment\": \"cut off").unwrap();
    assert!(Runs::read(dir.path()).is_err(), "a broken report is not passed over");
}

proptest! {
    #[test]
    fn a_large_shift_is_a_regression_and_a_small_one_never(
        old in vec(100.0..150.0f64, 3..12),
        new in vec(100.0..150.0f64, 3..12),
    ) {
        let slower: Vec<f64> = new.iter().map(|ms| ms * 3.0).collect();
        prop_assert_eq!(gated(&passed(&old), &passed(&slower), &["50%"]), ExitCode::Failed);
        prop_assert_eq!(gated(&passed(&old), &passed(&new), &["50%"]), ExitCode::Passed);
    }
}
