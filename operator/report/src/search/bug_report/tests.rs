use netsplit_explore::{Case, Limits, Search, Trial};
use netsplit_outcome::{FaultOutcome, LostFile, LostKind, PowerLoss, Ran, sample};
use netsplit_plan::{
    Hang,
    experiment::{ExitCode, TimelineKind},
};
use netsplit_spec::{Document, Renames};

use super::*;
use crate::{
    logs::Log,
    search::{Earlier, Folder, Masks, STATE},
};

/// Returns a search that shrinks three power losses, after runs with these results.
fn search_after(runs: &[(Trial, &[Hang])]) -> Search {
    let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
    let text = format!(
        "{head} Testnet\nspec: {{consensus: {{bft: {{blockTime: 1s}}}}, nodes: [{{name: v, role: validator, count: 4}}]}}\n\
         ---\n{head} Experiment\nspec: {{testnet: t, expect: [{{agreement: {{}}}}], \
         faults: [{{at: 5s, for: 1s, every: 5s, repeat: 3, powerOff: [v-3]}}]}}"
    );
    let documents = netsplit_spec::parse(&text, "t.yaml").unwrap();
    let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
    let mut search = Search::shrinking(Case::of(experiment.clone()));
    for (trial, hangs) in runs {
        let job = search.next(None, Limits { time: Duration::from_hours(1), jobs: 1 }).unwrap();
        let trial = search.weigh_hangs(trial.clone(), hangs);
        search.record(job, &trial, Duration::ZERO, testnet);
    }
    search
}

fn folder_with_finding(dir: &Path, mut outcome: RunOutcome) -> Folder {
    let logs = ["v-0", "v-1", "v-3"].map(|node| Log {
        node: node.to_owned(),
        state: String::new(),
        bytes: format!("this is {node}\n").into(),
    });
    outcome.logs = logs::summarize(&logs, true);
    let folder = Folder::open(dir, serde_json::Value::Null, Masks::default()).unwrap();
    crate::write_in_suite(&folder.running(1), &outcome, &about::tests::about(), &logs).unwrap();
    folder.add_finding(1, 1).unwrap();
    folder
}

fn assert_has(folder: &Folder, parts: &[&str]) {
    let text = fs::read_to_string(folder.path().join("findings/1/report.md")).unwrap();
    for part in parts {
        assert!(text.contains(part), "{part}:\n{text}");
    }
}

#[test]
fn a_fault_that_overlaps_the_previous_one_has_no_pause() {
    let mut outcome = sample::failed();
    let fault = |at_ms: u64| FaultOutcome {
        id: format!("t/fault-0/{at_ms}"),
        applied_at_ms: Some(at_ms),
        healed_at_ms: Some(at_ms + 1_010),
        ..sample::failed().faults.remove(0)
    };
    outcome.faults = [5_000, 9_000, 10_000].map(fault).into();
    let search = search_after(&[(Trial::of(&outcome.verdict), &[])]);
    let dir = tempfile::tempdir().unwrap();
    let folder = folder_with_finding(dir.path(), outcome);
    folder.write_bug_report(&search.findings[0], &Setup::default()).unwrap();
    assert_has(&folder, &["10.0 s (08:00:10.000 UTC)"]);
}

#[test]
fn a_bug_report_says_what_was_really_done_and_follows_its_finding() {
    let mut outcome = sample::failed();
    let turn = |turn: u64| FaultOutcome {
        id: format!("t/fault-0/{turn}"),
        applied_at_ms: Some(turn * 5_000),
        healed_at_ms: Some(turn * 5_000 + 1_000),
        nodes: vec!["v-3".to_owned()],
        ..sample::failed().faults.remove(0)
    };
    outcome.faults = vec![turn(1), turn(2)];
    outcome.software = vec![Ran { version: "3.5.2".to_owned(), ..Ran::default() }];
    outcome.power_losses = vec![PowerLoss {
        fault: "fault-0/2".to_owned(),
        node: "v-3".to_owned(),
        renames: Renames::Journal,
        torn_seed: None,
        files: 1,
        bytes: 64,
        lost: vec![LostFile { path: "<wal>".to_owned(), what: LostKind::Bytes, bytes: 64, from: None }],
    }];
    let failed = Trial::of(&outcome.verdict);
    let dir = tempfile::tempdir().unwrap();
    let folder = folder_with_finding(dir.path(), outcome);
    let setup = Setup {
        variables: vec![("NETSPLIT_ETCD".to_owned(), "/old one/etcd".to_owned())],
        timeout: Some(Duration::from_secs(9)),
        ..Setup::default()
    };
    folder.write_bug_report(&search_after(&[(failed.clone(), &[])]).findings[0], &setup).unwrap();
    assert_has(
        &folder,
        &[
            "every node has a new final block within 10s",
            "failed in 1 of 1 run.",
            "| 3.5.2 |",
            "2. From 5.0 s on, 2 times: simulated a power loss on v-3: sent SIGKILL",
            "at 10.0 s (08:00:10.000 UTC, 4.0 s after the previous fault ended), for 1.0 s",
            "v-3 lost 64 bytes of \\<wal\\>.",
            "1: this is v-3",
            "export NETSPLIT_ETCD='/old one/etcd'\nnetsplit run --timeout 9s experiment.yaml\n",
        ],
    );

    // Artifact stores drop hidden files.
    fs::remove_file(dir.path().join("findings/1/.netsplit-files")).unwrap();
    folder
        .write_bug_report(&search_after(&[(failed, &[]), (Trial::Passed, &[])]).findings[0], &setup)
        .unwrap();
    assert_has(&folder, &["failed in 1 of 2 runs."]);
    folder.remove_finding(1).unwrap();
    assert!(!dir.path().join("findings/1").exists());
}

#[test]
fn a_hang_is_reported_without_faults_and_with_its_rate_among_all_runs() {
    let hangs =
        [Hang { node: "v-3".to_owned(), silent: true, starved: Some(false), detail: "v-3 hung".to_owned() }];
    let hung = (Trial::Invalid(Reason::TestnetNotStarted), &hangs[..]);
    let runs = [hung.clone(), (Trial::Passed, &[]), hung];
    assert_eq!(search_after(&runs[..2]).undecided()["NodeHung"], 1);
    let search = search_after(&runs);
    assert_eq!((search.exit_code(), search.findings[0].case.lines().len()), (ExitCode::Failed, 0));

    let dir = tempfile::tempdir().unwrap();
    let folder = folder_with_finding(dir.path(), RunOutcome { faults: Vec::new(), ..sample::failed() });
    folder.write_bug_report(&search.findings[0], &Setup::default()).unwrap();
    assert_has(&folder, &["hung in 2 of 3 starts", "No fault was injected", "1: this is v-3"]);
}

#[test]
fn a_state_without_programs_takes_them_from_the_reports() {
    let ran = |node: &str, program: &str| Ran {
        nodes: vec![node.to_owned()],
        program: program.to_owned(),
        digest: "old".to_owned(),
        ..Ran::default()
    };
    let outcome =
        RunOutcome { software: vec![ran("v-0", "/bin/a"), ran("v-1", "./start")], ..sample::failed() };
    let mut search = serde_json::to_value(search_after(&[(Trial::of(&outcome.verdict), &[])])).unwrap();
    for key in ["programs", "is_outdated"] {
        search["findings"][0].as_object_mut().unwrap().remove(key).unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let folder = folder_with_finding(dir.path(), outcome);
    let state = serde_json::json!({ "format": 1, "subject": null, "search": search });
    fs::write(dir.path().join(STATE), state.to_string()).unwrap();

    let Earlier::Same(mut search) = folder.earlier().unwrap() else { panic!() };
    let mut change = |key: &str| search.see_programs([(key.to_owned(), "new".to_owned())].into()).len();
    assert_eq!((change("v-1/node"), change("v-0/node")), (0, 1));
    folder.write_bug_report(&search.findings[0], &Setup::default()).unwrap();
    assert_has(&folder, &[OUTDATED]);

    let report = dir.path().join("findings/1/report/report.json");
    fs::write(&report, "{").unwrap();
    assert!(folder.earlier().is_err_and(|refusal| refusal.0.contains("report.json")));
    fs::remove_file(report).unwrap();
    assert!(matches!(folder.earlier(), Ok(Earlier::Same(_))));
}

#[test]
fn a_fault_that_is_active_at_the_failure_is_not_described_as_undone() {
    for (reason, healed_ms, parts) in [
        (Reason::Fork, 6_000, ["3. At 5.2 s, the failure was seen", "BLAKE3"]),
        (Reason::FinalBlocksLost, 5_300, ["the run ended early", "not been reduced"]),
    ] {
        let mut outcome = sample::failed();
        outcome.faults[0].id = "t/fault-0/1".to_owned();
        outcome.faults[0].healed_at_ms = Some(healed_ms);
        outcome.timeline[0].kind = TimelineKind::Fork;
        outcome.timeline[0].at_ms = 5_200;
        let mut finding = search_after(&[(Trial::of(&outcome.verdict), &[])]).findings.remove(0);
        finding.failure.symptom.reason = reason;
        let dir = tempfile::tempdir().unwrap();
        let folder = folder_with_finding(dir.path(), outcome);
        folder.write_bug_report(&finding, &Setup::default()).unwrap();
        assert_has(&folder, &["until the end: simulated", "not synced (fault-0/1)."]);
        assert_has(&folder, &parts);
    }
}

#[test]
fn a_kill_after_the_grace_period_is_named() {
    let mut outcome = sample::failed();
    let exit = serde_json::json!({
        "atMs": 5_500, "node": "v-0", "process": "beacon", "status": "killed (9)", "signal": 9, "cause": "graceExpired", "lines": [],
    });
    outcome.exits.push(serde_json::from_value(exit).unwrap());
    let finding = search_after(&[(Trial::of(&outcome.verdict), &[])]).findings.remove(0);
    let dir = tempfile::tempdir().unwrap();
    let folder = folder_with_finding(dir.path(), outcome);
    folder.write_bug_report(&finding, &Setup::default()).unwrap();
    assert_has(&folder, &["got SIGKILL: v-0/beacon at 5.5 s."]);
}
