//! Replays real runs from `tests/recordings`. CONTRIBUTING.md explains how to add one.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use netsplit_outcome::migration;
use netsplit_plan::experiment::{Verdict, recording::Line, start, step};
use serde_json::{Value, json};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recordings");
const SUFFIX: &str = ".jsonl.xz";
/// Every clone of the repository has the recordings.
const MAX_BYTES: u64 = 10_000_000;

/// Returns the expected summary of each recording, by the recording's name.
fn expected() -> BTreeMap<String, String> {
    let text = fs::read_to_string(Path::new(FOLDER).join("verdicts.txt")).unwrap();
    let lines = text.lines().map(|line| line.split_once(": ").unwrap());
    lines.map(|(name, summary)| (name.to_owned(), summary.to_owned())).collect()
}

/// Returns the phase and its reason codes, followed by the outcome and the code of each expectation.
fn summary(verdict: &Verdict) -> String {
    let mut words = vec![verdict.phase.to_string()];
    words.extend(verdict.reason_codes().iter().map(ToString::to_string));
    for result in &verdict.expectations {
        words.push(format!("| {:?}", result.outcome));
        words.extend(result.reason.as_ref().map(ToString::to_string));
    }
    words.join(" ")
}

fn read(name: &str) -> String {
    let path = Path::new(FOLDER).join(format!("{name}{SUFFIX}"));
    let xz = Command::new("xz").args(["--decompress", "--stdout"]).arg(path).output();
    let xz = xz.expect("`make setup` installs xz");
    assert!(xz.status.success(), "{}", String::from_utf8_lossy(&xz.stderr));
    String::from_utf8(xz.stdout).unwrap()
}

/// Parses one line. Older recordings have verdicts without typed fields, and exit statuses without their numbers.
fn parse(text: &str) -> serde_json::Result<Line> {
    let has_status =
        ["ending", "crash_in_shutdown", "status"].iter().any(|key| text.contains(&format!("\"{key}\":\"")));
    if !has_status && !text.starts_with("{\"verdict\"") {
        return serde_json::from_str(text);
    }
    let mut line: Value = serde_json::from_str(text)?;
    line.get_mut("verdict").into_iter().for_each(migration::verdict);
    for node in line.pointer_mut("/step/observed/nodes").and_then(Value::as_array_mut).into_iter().flatten() {
        for key in ["ending", "crash_in_shutdown"] {
            if let Some(status) = node.get_mut(key).filter(|status| status.is_string()) {
                *status = json!({ "status": status });
                migration::exit_status(status);
            }
        }
        for observed in node.get_mut("exits").and_then(Value::as_array_mut).into_iter().flatten() {
            migration::exit_status(&mut observed["exit"]);
        }
    }
    serde_json::from_value(line)
}

/// Returns today's verdict on a recording, or the reason why the recording cannot be used.
fn replay(recording: &str) -> Result<Verdict, String> {
    let mut lines = recording
        .lines()
        .zip(1..)
        .map(|(text, number)| parse(text).map_err(|error| format!("line {number}: {error}")));
    let Some(Line::Start { experiment, now_ms, .. }) = lines.next().transpose()? else {
        return Err("it does not begin with an experiment".to_owned());
    };
    let mut state = start(&experiment, now_ms);
    for line in lines {
        let Line::Step { now_ms, aims, observed } = line? else { continue };
        // The judge steers a run. If it steers differently today, these observations could not have been made.
        let is_requested = |id: &str| state.faults().any(|fault| fault.plan.id == id);
        if let Some(fault) = observed.faults.iter().find(|fault| !is_requested(&fault.id)) {
            return Err(format!("it shows the fault `{}` before the judge has requested it", fault.id));
        }
        for aim in aims {
            state.aim(aim.fault, aim.effect);
        }
        state = step(&state, now_ms, &observed).0;
        if let Some(verdict) = state.verdict() {
            return Ok(verdict.clone());
        }
    }
    Err(format!("it ends while the run is still {}", state.phase()))
}

#[test]
fn each_recorded_run_gets_its_verdict() {
    let difference = |(name, expected): (String, String)| match replay(&read(&name)) {
        Ok(verdict) if summary(&verdict) == expected => None,
        Ok(verdict) => {
            Some(format!("-{name}: {expected}\n+{name}: {}\n{:#?}", summary(&verdict), verdict.reasons()))
        }
        Err(why) => Some(format!("{name} must be converted or recorded again: {why}")),
    };
    let differences: Vec<String> = expected().into_iter().filter_map(difference).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
fn the_recordings_are_all_listed_and_stay_small() {
    let (mut names, mut bytes) = (BTreeSet::new(), 0);
    for entry in fs::read_dir(FOLDER).unwrap().map(Result::unwrap) {
        names.extend(entry.file_name().to_string_lossy().strip_suffix(SUFFIX).map(str::to_owned));
        bytes += entry.metadata().unwrap().len();
    }
    assert_eq!(names, expected().into_keys().collect());
    assert!(bytes <= MAX_BYTES, "the recordings have {bytes} bytes");
}
