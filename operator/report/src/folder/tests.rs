//! Tests which files of a report folder are replaced, removed or left alone.

use std::fs;

use netsplit_explore::{Search, sweep::Sweep};
use netsplit_outcome::{RunOutcome, sample};
use serde_json::{Value, json};

use super::*;
use crate::{
    about::tests::about,
    logs::{self, Log},
    suite::tests::interrupted,
};

const MINE: &str = "written by the user";

/// Returns the relative paths of all files below a folder, sorted.
fn tree(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            found.extend(tree(&entry.path()).into_iter().map(|below| format!("{name}/{below}")));
        } else {
            found.push(name);
        }
    }
    found.sort();
    found
}

fn put(dir: &Path, paths: &[&str]) {
    for path in paths {
        files::write(&dir.join(path), MINE.as_bytes()).unwrap();
    }
}

fn assert_untouched(dir: &Path, paths: &[&str]) {
    for path in paths {
        assert_eq!(fs::read_to_string(dir.join(path)).ok().as_deref(), Some(MINE), "{path}");
    }
}

/// Returns a failed run with the log of node `a`.
fn with_log() -> (RunOutcome, Vec<Log>) {
    let written = vec![Log { node: "a".to_owned(), state: String::new(), bytes: b"a line\n".to_vec() }];
    (RunOutcome { logs: logs::summarize(&written, true), ..sample::failed() }, written)
}

fn write_run(dir: &Path) {
    let (outcome, written) = with_log();
    prepare(dir, &["a".to_owned()]).unwrap();
    crate::write(dir, &outcome, &about(), &written).unwrap();
}

fn write_nested_run(dir: &Path) {
    let (outcome, written) = with_log();
    prepare(dir, &["a".to_owned()]).unwrap();
    crate::write_in_suite(dir, &outcome, &about(), &written).unwrap();
}

fn write_suite(dir: &Path) {
    suite::prepare(dir).unwrap();
    let suite = interrupted(&sample::passed());
    for turn in suite.turns() {
        write_nested_run(&dir.join(suite.folder(turn)));
    }
    suite.write(dir).unwrap();
}

fn write_sweep(dir: &Path) {
    sweep::prepare(dir).unwrap();
    write_nested_run(&sweep::folder_of(dir, 1));
    let sweep = Sweep::new("spec.links.latency=10ms..2s".parse().unwrap(), 3);
    sweep::View { experiment: "split", sweep: &sweep, runs: &[] }.write(dir).unwrap();
}

fn open_search(dir: &Path) -> search::Folder {
    let folder = search::Folder::open(dir, Value::Null, search::Masks::default()).unwrap();
    folder
        .write(&search::View {
            title: "explore",
            search: &Search::default(),
            seed: None,
            kinds: &[],
            warnings: &[],
            secrets: folder.secrets(),
        })
        .unwrap();
    folder
}

/// Makes the folder look like one of a release that wrote no manifests.
fn remove_manifests(dir: &Path) {
    for file in tree(dir).iter().filter(|file| file.ends_with(".netsplit-files")) {
        fs::remove_file(dir.join(file)).unwrap();
    }
}

const WRITERS: [fn(&Path); 3] = [write_run, write_suite, write_sweep];

#[test]
fn each_kind_of_report_replaces_each_other_one_and_leaves_the_files_of_the_user() {
    let mine = [
        "index.new",
        "node-logs/integration.log",
        "notes.txt",
        "repeat/links.csv",
        "runs/other/1/report.json",
        "runs/split@a.yaml/2/node-logs/mine.log",
        "values/1/notes.txt",
    ];
    for second in WRITERS {
        let expected = tempfile::tempdir().unwrap();
        second(expected.path());
        put(expected.path(), &mine);
        for (first, has_manifests) in WRITERS.into_iter().flat_map(|first| [(first, true), (first, false)]) {
            let dir = tempfile::tempdir().unwrap();
            put(dir.path(), &mine);
            first(dir.path());
            if !has_manifests {
                remove_manifests(dir.path());
            }
            second(dir.path());
            assert_eq!(tree(dir.path()), tree(expected.path()));
            assert_untouched(dir.path(), &mine);
        }
    }
}

#[test]
fn withdrawing_leaves_only_the_specs() {
    for write in WRITERS {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path());
        withdraw(dir.path()).unwrap();
        let left = tree(dir.path());
        assert!(left.iter().all(|file| file.contains("repeat/")), "{left:?}");
        assert!(left.iter().any(|file| file.ends_with("repeat/spec.yaml")), "{left:?}");
        suite::prepare(dir.path()).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        withdraw(&dir.path().join("missing")).unwrap();
        assert!(!dir.path().join("missing").exists());
    }
}

#[test]
fn a_report_is_recognized_without_its_json() {
    let dir = tempfile::tempdir().unwrap();
    write_run(dir.path());
    fs::remove_file(dir.path().join(crate::JSON)).unwrap();
    withdraw(dir.path()).unwrap();
    assert_eq!(tree(dir.path()), ["repeat/.netsplit-files", "repeat/spec.yaml"]);
}

#[test]
fn a_file_of_the_user_with_a_name_of_the_report_is_neither_removed_nor_replaced() {
    let (outcome, written) = with_log();
    for name in
        ["junit.xml", "report.html", "report.json", "report.css", "repeat/spec.yaml", "node-logs/a.log"]
    {
        let dir = tempfile::tempdir().unwrap();
        put(dir.path(), &[name]);
        let Usage(refusal) = prepare(dir.path(), &["a".to_owned()]).unwrap_err();
        assert!(refusal.contains(name) && refusal.contains("name another folder"), "{refusal}");
        assert!(crate::write(dir.path(), &outcome, &about(), &written).is_err(), "{name}");
        assert_eq!(tree(dir.path()), [name]);
        assert_untouched(dir.path(), &[name]);
    }
    for name in ["junit.xml", "index.html", "summary.md", "suite.json", "report.css"] {
        let dir = tempfile::tempdir().unwrap();
        write_suite(dir.path());
        put(dir.path(), &[name]);
        assert!(suite::prepare(dir.path()).is_err(), "{name}");
        assert_untouched(dir.path(), &[name]);
    }
}

#[test]
fn the_junit_file_of_another_tool_is_not_recognized() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(JUNIT);
    let text = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
                <testsuites tests=\"1\" failures=\"0\" errors=\"0\" time=\"0.1\">\n\
                <testsuite tests=\"1\" failures=\"0\" time=\"0.1\" name=\"unit\"></testsuite></testsuites>\n";
    fs::write(&file, text).unwrap();
    assert!(!is_ours(&file));

    let mut same_library = quick_junit::Report::unnamed();
    same_library.set_time(std::time::Duration::ZERO).add_test_suite(crate::junit::not_run("unit", "why"));
    fs::write(&file, same_library.to_string().unwrap()).unwrap();
    assert!(!is_ours(&file));
}

#[test]
fn the_junit_file_of_an_earlier_release_is_recognized() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(JUNIT);
    let text = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
                <testsuites tests=\"0\" failures=\"0\" errors=\"0\" time=\"0.000\">\
                <testsuite name=\"split\" tests=\"0\" failures=\"0\" errors=\"0\" skipped=\"0\" time=\"0.000\">\
                </testsuite></testsuites>\n";
    fs::write(&file, text).unwrap();
    assert!(is_ours(&file));
}

#[test]
fn a_report_cannot_name_files_outside_its_subfolders() {
    let dir = tempfile::tempdir().unwrap();
    let mine = ["notes.txt", "node-logs/mine.log"];
    put(dir.path(), &mine);
    let logs = json!([{"file": "node-logs/../notes.txt"}, {"file": "notes.txt"}]);
    let report = json!({"experiment": "e", "testnet": "t", "verdict": {"phase": "Failed"}, "logs": logs});
    fs::write(dir.path().join(crate::JSON), report.to_string()).unwrap();
    withdraw(dir.path()).unwrap();
    assert_eq!(tree(dir.path()), ["node-logs/mine.log", "notes.txt"]);
}

#[test]
fn the_report_of_another_command_below_the_folder_stays() {
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join("runs/monday/1");
    write_run(&other);
    let before = tree(&other);
    write_suite(dir.path());
    write_suite(dir.path());
    assert_eq!(tree(&other), before);
}

#[test]
fn a_search_is_withdrawn_only_if_it_passed_and_keeps_its_state() {
    let dir = tempfile::tempdir().unwrap();
    drop(open_search(dir.path()));
    let summary = |phase: &str| json!({"version": "netsplit 0.1.0", "phase": phase}).to_string();
    fs::write(dir.path().join(search::JSON), summary("Failed")).unwrap();
    withdraw(dir.path()).unwrap();
    assert_eq!(tree(dir.path()), ["explore.json", "index.html", "junit.xml", "report.css", "state.json"]);
    assert!(suite::prepare(dir.path()).is_err());
    fs::write(dir.path().join(search::JSON), summary("Passed")).unwrap();
    withdraw(dir.path()).unwrap();
    assert_eq!(tree(dir.path()), ["state.json"]);
    drop(open_search(dir.path()));
}

#[test]
fn a_search_moves_and_removes_only_its_own_files() {
    for has_manifests in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let folder = open_search(dir.path());
        let mine = [
            "findings/1/notes.txt",
            "findings/1/report/node-logs/mine.log",
            "invalid/HostOverloaded/notes.txt",
            "running/1/notes.txt",
        ];
        put(dir.path(), &mine);
        let before = tree(dir.path());
        let run = || {
            write_nested_run(&folder.running(1));
            if !has_manifests {
                remove_manifests(dir.path());
            }
        };
        run();
        folder.add_finding(1, 1).unwrap();
        for _ in 0..2 {
            run();
            folder.shrink_finding(1, 1).unwrap();
            run();
            folder.keep_invalid("HostOverloaded", 1).unwrap();
        }
        for file in
            ["experiment.yaml", "report/node-logs/a.log", "original/report.html", "original/repeat/spec.yaml"]
        {
            assert!(dir.path().join("findings/1").join(file).exists(), "{file}");
        }
        run();
        folder.remove_finding(1).unwrap();
        folder.remove_running().unwrap();
        RunFolder::read(&dir.path().join("invalid/HostOverloaded")).unwrap().remove().unwrap();
        assert_eq!(tree(dir.path()), before);
        assert_untouched(dir.path(), &mine);
    }
}
