//! `netsplit crash-points`: lists the disk calls before which a fault can crash the nodes of a testnet.

use std::time::Duration;

use anyhow::{Result, ensure};
use netsplit_outcome::{ListedPoint, ListedPoints};
use netsplit_plan::experiment::{ExitCode, Phase};
use netsplit_report::table;
use netsplit_spec::{
    API_VERSION, CrashPhase, Experiment, MAIN_PROCESS, Overrides, Role, Testnet, format_duration,
};
use serde_json::{Value, json};

use super::{
    request,
    run::{self, Options, Output, Run},
};
use crate::{
    cli::CrashPointsArgs,
    documents::{self, Reader},
    output, overrides,
    problem::Usage,
    shutdown::{Interrupt, Signal},
    targets::Target,
};

/// How long a node may take from a restart or a join to its next block.
const RECOVER_WITHIN: &str = "5m";
const LONGEST: Duration = Duration::from_hours(1);

pub async fn run(target: &dyn Target, args: &CrashPointsArgs) -> Result<ExitCode> {
    ensure!(args.lasts.0 <= LONGEST, Usage("--for is too long: the maximum is 1h".to_owned()));
    let file = documents::name(&args.path);
    let reader = Reader { rules: target.rules(), set: args.set.overrides() };
    let testnet = documents::testnet(documents::read(&args.path, &reader)?, &file, args.name.as_deref())?;
    overrides::ensure_used(&reader.set, &overrides::origins(&testnet))?;
    let experiment = survey(&Reader { set: Overrides::default(), ..reader }, &testnet, args.lasts.0)?;
    let testnet = testnet.started_for(&experiment);
    output::survive_closed_output();
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let options = Options {
        report: None,
        is_in_suite: false,
        timeout: args.timeout,
        keep: false,
        output: Output::Progress,
    };
    let asked = request::generated(experiment, &file)?;
    let mut outcome = Run::new(target, &asked, options, &interrupt).on_new(&testnet).await?.outcome;
    for node in &mut outcome.crash_points {
        node.points.retain(|point| args.phase.as_ref().is_none_or(|phase| phase == point.phase.as_str()));
    }
    let is_complete = outcome.verdict.phase == Phase::Passed;
    if !is_complete {
        eprintln!(
            "\n{}\nthe list may be incomplete, because the run did not pass",
            netsplit_report::summary(&outcome)
        );
    }
    let json = json!({ "testnet": testnet.name, "isComplete": is_complete, "nodes": outcome.crash_points });
    run::print_result(args.json, &json, &text(&outcome.crash_points));
    Ok(outcome.verdict.exit_code())
}

/// Returns an experiment that takes the nodes through every phase. Only those that may lose their data join.
fn survey(reader: &Reader, testnet: &Testnet, running: Duration) -> Result<Experiment> {
    let groups = |is_wanted: fn(Role) -> bool| -> Vec<&str> {
        let wanted = testnet.nodes.iter().filter(|group| group.count > 0 && is_wanted(group.role));
        wanted.map(|group| group.name.as_str()).collect()
    };
    let at = format_duration(running);
    let restart = json!({ "name": "restart", "at": at, "for": "2s", "restart": groups(|_| true) });
    let joiners = groups(|role| role == Role::Full);
    let join = json!({ "name": "join", "after": "restart", "awaits": "progress", "wait": "1s", "for": "3s", "join": joiners });
    let experiment = |faults: &[&Value]| -> Result<Experiment> {
        let recover =
            |fault: &&Value| json!({ "recover": { "within": RECOVER_WITHIN, "after": fault["name"] } });
        let expect: Vec<Value> = faults.iter().map(recover).collect();
        let spec =
            json!({ "testnet": testnet.name, "listCrashPoints": true, "faults": faults, "expect": expect });
        let document = json!({ "apiVersion": API_VERSION, "kind": "Experiment", "metadata": { "name": "crash-points" }, "spec": spec });
        let parsed = documents::parse_at(&document.to_string(), "crash-points.json".as_ref(), reader)?;
        let experiment = documents::experiment(parsed, "crash-points", None)?;
        netsplit_spec::validate(&experiment, &testnet.started_for(&experiment))
            .map_err(|problems| Usage(problems.to_string()))?;
        Ok(experiment)
    };
    let without_join = experiment(&[&restart])?;
    if joiners.is_empty() {
        return Ok(without_join);
    }
    Ok(experiment(&[&restart, &join]).unwrap_or_else(|refusal| {
        eprintln!("the list leaves out the phase `join`, because the full nodes cannot join: {refusal}");
        without_join
    }))
}

/// Lists the points in one table for each group, whose nodes mostly make the same calls.
fn text(all: &[ListedPoints]) -> String {
    let group_of = |node: &ListedPoints| node.node.rsplit_once('-').map(|(group, _)| group.to_owned());
    all.chunk_by(|one, next| group_of(one) == group_of(next))
        .map(text_of_group)
        .collect::<Vec<_>>()
        .join("\n")
}

fn text_of_group(nodes: &[ListedPoints]) -> String {
    let names = nodes.iter().map(|node| node.node.as_str()).collect::<Vec<_>>().join(", ");
    // Each point has its number of calls on each node.
    let mut points: Vec<(CrashPhase, String, Vec<u64>)> = Vec::new();
    for (place, point) in
        nodes.iter().enumerate().flat_map(|(n, node)| node.points.iter().map(move |it| (n, it)))
    {
        let process = Some(&point.process).filter(|name| *name != MAIN_PROCESS);
        let text = before(point) + &process.map_or_default(|name| format!("  # by {name}"));
        let row = points.iter().position(|(_, known, _)| *known == text).unwrap_or_else(|| {
            points.push((point.phase, text, vec![0; nodes.len()]));
            points.len() - 1
        });
        points[row].2[place] = point.calls;
    }
    if points.is_empty() {
        return format!("{names}: no call has changed a node's folder\n");
    }
    points.sort_by_key(|(phase, ..)| *phase);
    let row = |(phase, text, mut calls): (CrashPhase, String, Vec<u64>)| {
        calls.sort_unstable();
        let (least, most) = (calls[0], calls[calls.len() - 1]);
        vec![
            phase.as_str().to_owned(),
            if least == most { most.to_string() } else { format!("{least}-{most}") },
            text,
        ]
    };
    let table = table::render(&["PHASE", "CALLS", "POINT"], &points.into_iter().map(row).collect::<Vec<_>>());
    match nodes.iter().map(|node| node.unlisted_calls).sum::<u64>() {
        0 => format!("{names}:\n{table}"),
        unlisted => {
            format!("{names}:\n{table}{unlisted} calls are left out, because there are too many points\n")
        }
    }
}

/// Returns the field of a fault that waits for this point.
fn before(ListedPoint { phase, call, path, .. }: &ListedPoint) -> String {
    let phase =
        if *phase == CrashPhase::Running { String::new() } else { format!(", phase: {}", phase.as_str()) };
    format!("before: {{call: {}, path: {}{phase}}}", call.as_str(), json!(path))
}

#[cfg(test)]
mod tests {
    use netsplit_spec::CallKind;

    use super::*;

    #[test]
    fn the_nodes_of_a_group_share_a_table() {
        let point = |phase, path: &str, calls| ListedPoint {
            phase,
            process: MAIN_PROCESS.to_owned(),
            call: CallKind::Sync,
            path: path.to_owned(),
            calls,
        };
        let node = |name: &str, points| ListedPoints { node: name.to_owned(), points, unlisted_calls: 0 };
        let nodes = [
            node("v-0", vec![point(CrashPhase::Start, "a\\*", 1)]),
            node("v-1", vec![point(CrashPhase::Running, "*.wal", 9), point(CrashPhase::Start, "a\\*", 1)]),
            node("full-0", Vec::new()),
        ];
        let expected = r#"v-0, v-1:
PHASE    CALLS  POINT
running  0-9    before: {call: sync, path: "*.wal"}
start    1      before: {call: sync, path: "a\\*", phase: start}

full-0: no call has changed a node's folder
"#;
        assert_eq!(text(&nodes), expected);
    }
}
