//! Checks the `sidecars` of a Chain and of a group, and the processes that they give to a group's nodes.

use super::{label, shell, software};
use crate::condition::Facts;
use crate::report::Report;
use crate::software::{MAIN_PROCESS, MAX_SIDECARS, Sidecar};
use crate::{ActiveEntry, Declaration, NodeGroup, Testnet};

pub(super) fn of_chain(report: &mut Report, chain: &Declaration) {
    entries(report, "spec.sidecars", &chain.sidecars, Some(chain));
    if !chain.command.is_empty() || !report.was_read("spec.command") {
        return;
    }
    if chain.sidecars.is_empty() && report.was_read("spec.sidecars") {
        report.problem("spec.command", "is missing: write for example `command: my-node --port 26600`");
    }
    if chain.setup.as_ref().is_some_and(|setup| setup.use_group_program) {
        report.problem("spec.setup.useGroupProgram", "needs `command`, too");
    }
}

/// Checks the sidecars of a group, whose own path is `path`.
pub(super) fn of_group(report: &mut Report, path: &str, testnet: &Testnet, group: &NodeGroup) {
    let chain = testnet.declaration_of(group);
    let written = &group.software.sidecars;
    entries(report, &format!("{path}.sidecars"), written, chain.as_deref());
    if let Some(chain) = &chain {
        active(report, path, testnet, group, chain);
    } else if !testnet.is_declaration_missing() {
        for (n, sidecar) in written.iter().enumerate() {
            let fields = [
                ("if", sidecar.condition.is_some()),
                ("init", !sidecar.init.is_empty()),
                ("version", sidecar.version.is_some()),
                ("metricsPath", sidecar.metrics_path.is_some()),
            ];
            for (field, _) in fields.into_iter().filter(|(_, is_given)| *is_given) {
                let message = format!("only the sidecars of a declared chain have `{field}`: remove it");
                report.problem(&format!("{path}.sidecars[{n}].{field}"), message);
            }
        }
    }
}

/// Checks each entry of one list, whether or not it applies to any node.
fn entries(report: &mut Report, place: &str, sidecars: &[Sidecar], chain: Option<&Declaration>) {
    for (n, sidecar) in sidecars.iter().enumerate() {
        let path = format!("{place}[{n}]");
        let literal = sidecar.image.as_deref().filter(|image| !image.is_empty() && !image.contains('{'));
        software::program_and_image(report, &path, None, literal);
        if let Some((condition, chain)) = sidecar.condition.as_ref().zip(chain)
            && let Err(why) = Facts::sample(chain).satisfy(condition)
        {
            report.problem(&format!("{path}.if"), why);
        }
        if let Some(why) = chain.and_then(|chain| wrong_metrics_path(sidecar, chain)) {
            report.problem(&format!("{path}.metricsPath"), why);
        }
        let path = format!("{path}.name");
        let name = &sidecar.name;
        if !report.was_read(&path) || !label(report, &path, name) {
            continue;
        }
        let taken = format!("the node has a process `{name}` already: choose another name");
        if name == MAIN_PROCESS {
            report.problem(&path, taken);
        } else if sidecars[..n].iter().any(|other| other.name == *name && !are_conditional(other, sidecar)) {
            let hint = if chain.is_some() { ", or give both entries an `if`" } else { "" };
            report.problem(&path, taken + hint);
        }
    }
}

fn are_conditional(one: &Sidecar, other: &Sidecar) -> bool {
    one.condition.is_some() && other.condition.is_some()
}

fn wrong_metrics_path(sidecar: &Sidecar, chain: &Declaration) -> Option<String> {
    let name = &sidecar.name;
    if !sidecar.metrics_path.as_ref()?.starts_with('/') {
        return Some("must be a path on the node itself: begin it with `/`".to_owned());
    }
    let ports = chain.ports.named.iter().filter(|(_, port)| port.process.as_ref() == Some(name));
    match ports.map(|(port, _)| port.as_str()).collect::<Vec<_>>()[..] {
        [] => {
            Some(format!("needs a port: give one of the Chain's `ports.named` the field `process: {name}`"))
        }
        [port] if chain.https_ports().contains(&port) => Some(format!(
            "metrics are scraped over plain HTTP, but `{port}` uses HTTPS: serve them on another port"
        )),
        [_] => None,
        [one, other, ..] => Some(format!(
            "the ports `{one}` and `{other}` both have `process: {name}`: keep that only on the port of the metrics"
        )),
    }
}

/// Checks the entries that apply to a group.
fn active(report: &mut Report, path: &str, testnet: &Testnet, group: &NodeGroup, chain: &Declaration) {
    let processes = testnet.processes_of(group);
    let all: Vec<&ActiveEntry> = processes.entries().collect();
    let name = &chain.name;
    for (n, entry) in all.iter().enumerate() {
        // `entries` reports a name that is repeated without a condition.
        let clashes = |other: &&&ActiveEntry| {
            other.written.name == entry.written.name && are_conditional(&other.written, &entry.written)
        };
        if let Some(other) = all[..n].iter().find(clashes) {
            let list = if entry.is_of_group { "the group".to_owned() } else { format!("the Chain `{name}`") };
            let message = format!(
                "the nodes would have two processes `{}`, from `sidecars[{}]` and `sidecars[{}]` of {list}: make \
                 their conditions exclude each other",
                entry.written.name, other.index, entry.index
            );
            report.problem(path, message);
        }
    }
    let is_listed = |entry: &ActiveEntry| chain.sidecars.iter().any(|it| it.name == entry.written.name);
    let count = processes.sidecars.iter().filter(|entry| is_listed(entry)).count();
    if count > MAX_SIDECARS {
        let message = format!(
            "the Chain `{name}` gives the nodes {count} sidecars: at most {MAX_SIDECARS} are allowed"
        );
        report.problem(path, message);
    }
    match &processes.own {
        None if chain.command.is_empty() && !chain.sidecars.is_empty() => {
            let message = format!(
                "the Chain `{name}` has no `command`, and none of its `sidecars` applies to these nodes: change \
                 their role or parameters"
            );
            report.problem(path, message);
        }
        Some(own)
            if chain.join.as_ref().is_some_and(|join| !join.args.is_empty())
                && shell::drops_arguments(&own.written.command) =>
        {
            report.problem(path, format!("the Chain's `join.args` {}", shell::ARGS_DROPPED));
        }
        _ => {}
    }
}
