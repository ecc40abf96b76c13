use netsplit_outcome::migration;
use serde_json::json;

use super::*;
use crate::testing::result;

/// Returns the problem that is read from this sentence of an earlier release.
fn stored(reason: Reason, text: &str) -> Problem {
    Problem { facts: Box::new(migration::facts(&reason, text)), ..Problem::new(reason, text) }
}

fn recover(within: &str, fault: &str, outcome: Outcome) -> ExpectationResult {
    ExpectationResult {
        reason: (outcome == Outcome::Failed).then_some(Reason::NotRecovered),
        detail: format!("{outcome}"),
        ..result(&format!("recover within {within} of the heal of `{fault}`"), outcome)
    }
}

fn titles(expectations: Vec<ExpectationResult>, reasons: &[(Reason, &str)]) -> Vec<String> {
    let verdict = Verdict {
        phase: Phase::Failed,
        expectations,
        problems: reasons.iter().map(|(code, text)| stored(code.clone(), text)).collect(),
        lasted_ms: 0,
    };
    let Trial::Failed(failures) = Trial::of(&verdict) else { panic!("it has failed") };
    failures.iter().map(Failure::title).collect()
}

#[test]
fn a_harmless_reason_does_not_cover_one_that_may_hide_a_failure() {
    let verdict = Verdict {
        phase: Phase::Invalid,
        expectations: Vec::new(),
        problems: vec![
            Problem::new(Reason::LoadNotSent, "no load"),
            Problem::new(Reason::NodeNotWatched, "no answer"),
        ],
        lasted_ms: 0,
    };
    assert_eq!(Trial::of(&verdict), Trial::Invalid(Reason::NodeNotWatched));
    assert_eq!(Trial::of(&verdict).why_invalid(&verdict), Some("no answer"));
}

#[test]
fn only_a_check_of_the_user_is_marked_as_failed_on_a_busy_host() {
    let missed = recover("10s", "a", Outcome::Failed);
    let logged = ExpectationResult { reason: Some(Reason::LineLogged), ..missed.clone() };
    let marks = |codes: Vec<Reason>| {
        let expectations = vec![logged.clone(), missed.clone()];
        let verdict = Verdict {
            phase: Phase::Failed,
            expectations,
            problems: codes.into_iter().map(|code| Problem::new(code, "")).collect(),
            lasted_ms: 0,
        };
        failures(&verdict).iter().map(|failure| failure.is_on_busy_host).collect::<Vec<_>>()
    };
    assert_eq!(marks(vec![Reason::LineLogged]), [false, false]);
    assert_eq!(marks(vec![Reason::LineLogged, Reason::HostOverloaded]), [false, true]);
}

#[test]
fn another_panic_is_another_failure_although_its_exit_status_is_the_same() {
    let exit =
        Trial::Failed(vec![unconditional(stored(Reason::NodeExited, "n-2 exited, at 3 s: exited (2)"))]);
    let with = |line: &str| {
        let lines = [line.to_owned()];
        exit.clone().with_crash_messages(|node| (node == "n-2").then_some(&lines[..]))
    };
    assert_eq!(with("panic: no block 7"), with("panic: no block 12"));
    assert_ne!(with("panic: no block 7"), with("panic: closed channel"));
}

#[test]
fn the_process_and_its_last_line_do_not_change_the_symptom_of_an_exit() {
    let text = "n-2 exited (process `app`), at 3 s: exited (2) at its start; it logged: no block 7";
    assert_eq!(unconditional(stored(Reason::NodeExited, text)).symptom.what, "exited (2)");
}

#[test]
fn a_slow_recovery_is_told_from_none() {
    let missed = || recover("10s", "a", Outcome::Failed);
    let with = |other| titles(vec![other, missed()], &[])[0].clone();
    assert_eq!(with(recover("30s", "a", Outcome::Passed)), "slow recovery (recover within 10s)");
    assert_eq!(with(recover("30s", "a", Outcome::Failed)), "NotRecovered (recover within 30s)");
    assert_eq!(with(recover("30s", "a", Outcome::Invalid)), "NotRecovered (recover within 10s)");
    assert_eq!(with(recover("30s", "b", Outcome::Passed)), "NotRecovered (recover within 10s)");
}

#[test]
fn an_exit_comes_before_the_recovery_that_it_prevents_and_names_no_node() {
    let exit = (Reason::NodeExited, "n-2 exited during the run, at 3.1 s: exited (7) at its start");
    assert_eq!(
        titles(vec![recover("10s", "a", Outcome::Failed)], &[exit]),
        ["NodeExited (exited (7))", "NotRecovered (recover within 10s)"]
    );
}

#[test]
fn a_crash_message_above_a_stack_trace_is_quoted_once() {
    let text = "n-2 exited, at 3 s: killed (6); it logged: main+0x1d";
    let lines = ["FATAL no tip", "main+0x1d"].map(str::to_owned);
    let quote = |trial: Trial| trial.with_crash_messages(|_| Some(&lines[..]));
    let exit = Trial::Failed(vec![unconditional(stored(Reason::NodeExited, text))]);
    let Trial::Failed(failures) = quote(quote(exit)) else { panic!("it has failed") };
    assert_eq!(failures[0].detail, format!("{text}; and before that: FATAL no tip"));
}

#[test]
fn an_exit_has_a_crash_message_even_if_its_quoted_line_alone_is_none() {
    let text = "n-2 exited during the run, at 3.10s: exited (1); it logged: - no settings";
    for (title, has_message) in [("Error: cannot start:", true), ("INFO starting:", false)] {
        let lines = [title, "- no settings"].map(str::to_owned);
        let exit = Trial::Failed(vec![unconditional(stored(Reason::NodeExited, text))]);
        let Trial::Failed(failures) = exit.with_crash_messages(|_| Some(&lines[..])) else { panic!() };
        assert_eq!(failures[0].has_crash_message(), has_message, "{failures:?}");
    }
}

#[test]
fn a_node_that_logs_a_disconnected_peer_is_not_silent() {
    let text =
        "n-2 exited during the run, at 3.10s: exited (1); it logged: block stream: peer was disconnected";
    let exit = json!({
        "reason": "NodeExited", "text": text, "nodes": ["n-2"], "message": "block stream: peer was disconnected",
        "exit": {"status": "exited (1)", "code": 1, "moment": "duringRun"},
    });
    let is_silent = |reason: &str, problems| {
        let mut verdict = json!({
            "phase": "Invalid", "expectations": [], "reasons": [reason], "reasonCodes": ["NodeExited"],
            "problems": problems, "lastedMs": 0,
        });
        migration::verdict(&mut verdict);
        let verdict: Verdict = serde_json::from_value(verdict).unwrap();
        silence(&verdict).is_some()
    };
    assert!(!is_silent(text, json!([exit])));
    assert!(!is_silent(text, json!([])), "nor in the verdict of an earlier release");
    assert!(is_silent("the block stream of n-2 was disconnected", json!([])));
}
