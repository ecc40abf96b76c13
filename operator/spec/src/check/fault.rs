//! Checks a fault: its nodes, its limits, and the sides of a partition.

use std::collections::BTreeSet;
use std::time::Duration;

use super::selector::is_random;
use super::{NodeSelector, NodeTable, links, software};
use crate::capabilities::{Capabilities, Feature};
use crate::experiment::{Cut, FaultKind, Rest};
use crate::links::LinkChange;
use crate::report::Report;
use crate::software::MAIN_PROCESS;
use crate::suggest;
use crate::testnet::Role;
use crate::units::{Offset, clip, format_duration};
use crate::valid::NodeIndex;

/// The range of a clock's offset in either direction. A smaller offset cannot be proven, and a larger one is
/// probably an error.
const OFFSETS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_hours(1));

/// The range of the delay that a slow disk adds to each write.
const DELAYS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(10));

/// The cost of putting a node on a side, in steps of the [allowance](crate::allowance).
const STEPS_TO_PLACE: usize = 6;

/// The side of a partition that each node is on, indexed by node.
type Assignments<'a> = [Option<Assignment<'a>>];

#[derive(Clone, Copy)]
struct Assignment<'a> {
    side: usize,
    /// The selector that named the node.
    by: &'a str,
}

/// Checks a fault and resolves its nodes. Returns `None` if there was a problem.
pub(crate) fn check(
    report: &mut Report,
    path: &str,
    kind: &FaultKind,
    chain: &Capabilities,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    let mut allowed = chain.allows_fault_of(kind, None);
    let mut resolved = None;
    // With several Chains, a refusal depends on the nodes.
    if allowed.is_ok() || !selection.table.chains.is_empty() {
        let kind = &*resolved.insert(resolve(report, path, kind, chain, selection)?);
        allowed = chain.allows_fault_of(kind, kind.targets());
    }
    if let Err(refusal) = allowed {
        report.problem(&format!("{path}.{}", kind.key()), format!("{refusal}: remove the fault"));
        return None;
    }
    resolved
}

fn resolve(
    report: &mut Report,
    path: &str,
    kind: &FaultKind,
    chain: &Capabilities,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    match kind {
        FaultKind::Partition { partition, rest } => {
            partition_of(report, path, partition, rest.as_ref(), selection)
        }
        FaultKind::Cut { cut } => cut_of(report, &format!("{path}.cut"), cut, selection),
        FaultKind::Link { link } => link_of(report, &format!("{path}.link"), link, selection),
        FaultKind::KillOne { kill, process } => {
            let nodes = selected(report, &format!("{path}.kill"), kill, selection)?;
            process_of(report, path, &nodes, process, selection.table)
                .map(|process| FaultKind::KillOne { kill: nodes, process })
        }
        FaultKind::PauseOne { pause, process } => {
            let nodes = selected(report, &format!("{path}.pause"), pause, selection)?;
            process_of(report, path, &nodes, process, selection.table)
                .map(|process| FaultKind::PauseOne { pause: nodes, process })
        }
        FaultKind::RestartOne { restart, process } => {
            let nodes = selected(report, &format!("{path}.restart"), restart, selection)?;
            process_of(report, path, &nodes, process, selection.table)
                .map(|process| FaultKind::RestartOne { restart: nodes, process })
        }
        FaultKind::Upgrade { upgrade, process, to, .. } => {
            software::upgrade(report, &format!("{path}.to"), to);
            let upgrade = selected(report, &format!("{path}.upgrade"), upgrade, selection)?;
            let process = match process {
                Some(process) => Some(process_of(report, path, &upgrade, process, selection.table)?),
                None => None,
            };
            let mut to = to.clone();
            let table = selection.table;
            if !to.args.is_empty()
                && to.program.is_none()
                && upgrade
                    .iter()
                    .any(|node| table.drops_args(*node, process.as_deref().unwrap_or(MAIN_PROCESS)))
            {
                report.problem(&format!("{path}.to.args"), super::shell::ARGS_DROPPED);
            }
            // Drop variables that all nodes already have with the same value. They would otherwise count as a
            // change, and so prove the upgrade.
            to.env
                .retain(|name, value| upgrade.iter().any(|node| table.variable(*node, name) != Some(value)));
            to.listed_secrets = to.env.keys().filter(|name| table.secrets.contains(name)).cloned().collect();
            Some(FaultKind::Upgrade { upgrade, process, to, in_turn: None })
        }
        FaultKind::Kill { kill } => {
            selected(report, &format!("{path}.kill"), kill, selection).map(|kill| FaultKind::Kill { kill })
        }
        FaultKind::PowerOff { power_off, torn } => {
            selected(report, &format!("{path}.powerOff"), power_off, selection)
                .map(|power_off| FaultKind::PowerOff { power_off, torn: *torn })
        }
        FaultKind::Pause { pause } => selected(report, &format!("{path}.pause"), pause, selection)
            .map(|pause| FaultKind::Pause { pause }),
        FaultKind::Restart { restart } => selected(report, &format!("{path}.restart"), restart, selection)
            .map(|restart| FaultKind::Restart { restart }),
        FaultKind::Leave { leave } => selected(report, &format!("{path}.leave"), leave, selection)
            .map(|leave| FaultKind::Leave { leave }),
        FaultKind::Join { join } => {
            let path = format!("{path}.join");
            let nodes = selected(report, &path, join, selection)?;
            let why = "a validator without its data could sign twice: name other nodes, or write `leave`";
            without_role(report, &path, nodes, (Role::Validator, why), selection.table)
                .map(|join| FaultKind::Join { join })
        }
        FaultKind::Clock { clock, offset } => clock_of(report, path, clock, *offset, selection),
        FaultKind::SlowDisk { disk, delay } => {
            let (least, most) = DELAYS;
            let is_in_range = *delay >= least && *delay <= most;
            if !is_in_range {
                let (delay, least, most) =
                    (format_duration(*delay), format_duration(least), format_duration(most));
                let message = format!("{delay} is out of range: write {least} to {most}");
                report.problem(&format!("{path}.delay"), message);
            }
            let disk = disk_of(report, path, disk, chain, selection)?;
            is_in_range.then_some(FaultKind::SlowDisk { disk, delay: *delay })
        }
        FaultKind::FullDisk { disk, full } => disk_of(report, path, disk, chain, selection)
            .map(|disk| FaultKind::FullDisk { disk, full: *full }),
        FaultKind::FailingDisk { .. } if chain.has(Feature::Admin) => {
            let message =
                "only a declared chain has it: write `full: true`, which fails the built-in node's writes";
            report.problem(&format!("{path}.errors"), message);
            None
        }
        FaultKind::FailingDisk { disk, errors } => disk_of(report, path, disk, chain, selection)
            .map(|disk| FaultKind::FailingDisk { disk, errors: *errors }),
    }
}

/// Returns the name under which the process that a fault names runs on all of these nodes.
fn process_of(
    report: &mut Report,
    path: &str,
    nodes: &[NodeIndex],
    process: &str,
    table: &NodeTable,
) -> Option<String> {
    let running_name = |node: NodeIndex| table.processes(node).running_name(process);
    let Some(first) = nodes.first().copied() else { return Some(process.to_owned()) };
    for &node in nodes {
        let name = table.name(node);
        let processes = table.processes(node);
        let message = if processes.sidecars.is_empty() {
            format!("`{name}` has no `sidecars`: remove `process`, or name other nodes")
        } else if running_name(node).is_none() {
            let entries = processes.entries().map(|entry| entry.written.name.as_str());
            let known: Vec<&str> = entries.chain([MAIN_PROCESS]).collect();
            format!("`{name}`: {}", suggest::unknown("process", process, &known))
        } else if running_name(node) != running_name(first) {
            let [own, other] =
                if running_name(node) == Some(MAIN_PROCESS) { [node, first] } else { [first, node] };
            format!(
                "`{process}` is the own process of `{}`, but a sidecar of `{}`: write one fault for each of their groups",
                table.name(own),
                table.name(other)
            )
        } else {
            continue;
        };
        report.problem(&format!("{path}.process"), message);
        return None;
    }
    running_name(first).map(str::to_owned)
}

fn disk_of(
    report: &mut Report,
    path: &str,
    disk: &[String],
    chain: &Capabilities,
    selection: &mut NodeSelector<'_>,
) -> Nodes {
    let path = format!("{path}.disk");
    if chain.has(Feature::Admin) && selection.table.is_mined() {
        report.problem(&path, "`pow` nodes have no consensus log for this fault to act on: remove it");
    }
    let nodes = selected(report, &path, disk, selection)?;
    without_role(
        report,
        &path,
        nodes,
        (Role::Light, "a light node has no consensus log: name other nodes"),
        selection.table,
    )
}

fn without_role(
    report: &mut Report,
    path: &str,
    nodes: Vec<NodeIndex>,
    (role, why): (Role, &str),
    table: &NodeTable,
) -> Nodes {
    let Some(node) = nodes.iter().find(|node| table.role(**node) == role) else { return Some(nodes) };
    report.problem(path, format!("names `{}`, but {why}", table.name(*node)));
    None
}

fn clock_of(
    report: &mut Report,
    path: &str,
    clock: &[String],
    offset: Offset,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    let before = report.problems.len();
    let (least, most) = OFFSETS;
    if offset.abs() < least || offset.abs() > most {
        let (least, most) = (format_duration(least), format_duration(most));
        let message = format!(
            "{offset} is out of range: write {least} to {most}, or -{least} to -{most} for a clock that is behind"
        );
        report.problem(&format!("{path}.offset"), message);
    }
    let clock = selected(report, &format!("{path}.clock"), clock, selection)?;
    (report.problems.len() == before).then_some(FaultKind::Clock { clock, offset })
}

fn link_of(
    report: &mut Report,
    path: &str,
    link: &LinkChange,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    let before = report.problems.len();
    let (from, to) = ends(report, path, &link.from, &link.to, selection);
    links::check(report, path, &link.links);
    if link.links.is_empty() {
        report.problem(path, "changes nothing: write for example `latency: 80ms` or `loss: 2%`");
    }
    let (from, to) = (from?, to?);
    if from.len() == 1 && from == to {
        report
            .problem(path, format!("is from `{}` to itself: name two nodes", selection.table.name(from[0])));
    }
    let link = LinkChange { from, to, one_way: link.one_way, links: link.links };
    (report.problems.len() == before).then_some(FaultKind::Link { link })
}

fn cut_of(
    report: &mut Report,
    path: &str,
    cut: &Cut,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    let (from, to) = ends(report, path, &cut.from, &cut.to, selection);
    let (from, to) = (from?, to?);
    if from.len() == 1 && from == to {
        report.problem(
            path,
            format!("cuts `{}` off from itself: name two nodes", selection.table.name(from[0])),
        );
        return None;
    }
    Some(FaultKind::Cut { cut: Cut { from, to, one_way: cut.one_way } })
}

type Nodes = Option<Vec<NodeIndex>>;

/// Returns the nodes at both ends of the links. A random pick for one end skips the nodes that the other end
/// names individually or has picked.
fn ends(
    report: &mut Report,
    path: &str,
    from: &[String],
    to: &[String],
    selection: &mut NodeSelector<'_>,
) -> (Nodes, Nodes) {
    selection.reserve_single(to);
    let from = selected(report, &format!("{path}.from"), from, selection);
    (from, selected(report, &format!("{path}.to"), to, selection))
}

/// Returns the nodes of `selectors`, sorted. Duplicates are removed, because a node may be named both
/// individually and through its group.
pub(super) fn selected(
    report: &mut Report,
    path: &str,
    selectors: &[String],
    selection: &mut NodeSelector<'_>,
) -> Option<Vec<NodeIndex>> {
    if selectors.is_empty() {
        report.problem(path, "names no node: write at least one");
        return None;
    }
    selection.reserve_single(selectors);
    let mut nodes = Vec::new();
    let mut is_named = vec![false; selection.table.nodes().len()];
    let mut resolved = BTreeSet::new();
    let mut whole = true;
    for (n, selector) in selectors.iter().enumerate() {
        if resolved.contains(selector) && !is_random(selector) {
            continue;
        }
        let place = format!("{path}[{n}]");
        match selection.find(&place, selector) {
            Ok(found) => {
                nodes.extend(found.into_iter().filter(|node| !std::mem::replace(&mut is_named[*node], true)));
                resolved.insert(selector);
            }
            Err(message) => {
                report.problem(&place, message);
                whole = false;
            }
        }
    }
    // Each selector's nodes are in order, and this sort only merges them.
    #[expect(clippy::stable_sort_primitive, reason = "the other sort would not use that order")]
    nodes.sort();
    whole.then_some(nodes)
}

fn partition_of(
    report: &mut Report,
    path: &str,
    partition: &[Vec<String>],
    rest: Option<&Rest>,
    selection: &mut NodeSelector<'_>,
) -> Option<FaultKind<NodeIndex>> {
    let table = selection.table;
    let before = report.problems.len();
    if let Err(problem) = table.allowance.spend(STEPS_TO_PLACE * table.nodes().len()) {
        report.problem(path, problem);
        return None;
    }
    // A random pick skips the nodes that another side names.
    for side in partition {
        selection.reserve_all(side);
    }
    let mut sides: Vec<Vec<NodeIndex>> = vec![Vec::new(); partition.len()];
    let mut placed = vec![None; table.nodes().len()];
    for (side, selectors) in partition.iter().enumerate() {
        let path = format!("{path}.partition[{side}]");
        if selectors.is_empty() {
            report.problem(&path, "names no node: write at least one");
        }
        for (n, selector) in selectors.iter().enumerate() {
            let path = format!("{path}[{n}]");
            match selection.find(&path, selector) {
                Err(message) => report.problem(&path, message),
                Ok(found) => {
                    if let Some(message) = place(&found, side, selector, &mut placed, table) {
                        report.problem(&path, message);
                    }
                }
            }
        }
    }
    let mut others = Vec::new();
    for (node, place) in placed.iter().enumerate() {
        match place {
            Some(place) => sides[place.side].push(node),
            None => others.push(node),
        }
    }
    if report.problems.len() > before {
        return None;
    }
    match rest {
        None if !others.is_empty() => {
            report.problem(
                &format!("{path}.partition"),
                format!(
                    "has no side for {}: name every node, or add `rest: isolate`, `rest: bridge` or the side they join",
                    named(&others, table)
                ),
            );
        }
        None => {}
        Some(rest) => join(report, path, rest, &others, &mut sides, &placed, table),
    }
    if report.problems.len() == before && sides.len() < 2 {
        report.problem(&format!("{path}.partition"), "has one side only: write at least two");
    }
    (report.problems.len() == before).then_some(FaultKind::Partition { partition: sides, rest: None })
}

/// Puts nodes on a side. Returns a message if one of them is on a side already.
fn place<'a>(
    found: &[NodeIndex],
    side: usize,
    selector: &'a str,
    placed: &mut Assignments<'a>,
    table: &NodeTable,
) -> Option<String> {
    let mut message = None;
    for node in found {
        match placed[*node] {
            None => placed[*node] = Some(Assignment { side, by: selector }),
            Some(Assignment { side: first, by }) if message.is_none() => {
                let name = table.name(*node);
                let how = if by == name { String::new() } else { format!(", as part of `{by}`") };
                message = Some(format!("`{name}` is on side {first} already{how}"));
            }
            Some(_) => {}
        }
    }
    message
}

/// Puts the nodes that no side names on the side that `rest` configures.
fn join(
    report: &mut Report,
    path: &str,
    rest: &Rest,
    others: &[NodeIndex],
    sides: &mut Vec<Vec<NodeIndex>>,
    placed: &Assignments<'_>,
    table: &NodeTable,
) {
    let path = format!("{path}.rest");
    let side = match rest {
        Rest::Word(word) if word == "bridge" => return,
        Rest::Word(word) if word == "isolate" => {
            sides.extend(others.iter().map(|node| vec![*node]));
            return;
        }
        Rest::Side(side) if *side < sides.len() => *side,
        Rest::Side(side) => {
            report.problem(
                &path,
                format!("there is no side {side}: the last is {}", sides.len().saturating_sub(1)),
            );
            return;
        }
        Rest::Word(word) => match side_of(word, placed, table) {
            Ok(side) => side,
            Err(message) => {
                report.problem(&path, message);
                return;
            }
        },
    };
    sides[side].extend(others);
    sides[side].sort_unstable();
}

/// Returns the side that all nodes of a selector are on.
fn side_of(word: &str, placed: &Assignments<'_>, table: &NodeTable) -> Result<usize, String> {
    let nodes = table.find(word).map_err(|message| {
        let near = suggest::nearest(word, ["bridge", "isolate"]);
        near.map_or(message, |near| format!("unknown side `{}`, did you mean `{near}`?", clip(word)))
    })?;
    let mut sides: Vec<usize> =
        nodes.iter().filter_map(|node| placed[*node].map(|place| place.side)).collect();
    let all_placed = sides.len() == nodes.len();
    sides.dedup();
    match sides[..] {
        [side] if all_placed => Ok(side),
        [] => Err(format!("`{word}` is on no side itself: write a node that is, or a side's number")),
        _ => Err(format!("the nodes of `{word}` are not all on one side: write a node, or a side's number")),
    }
}

fn named(nodes: &[NodeIndex], table: &NodeTable) -> String {
    const LISTED: usize = 6;
    let mut names: Vec<String> =
        nodes.iter().take(LISTED).map(|node| format!("`{}`", table.name(*node))).collect();
    if nodes.len() > LISTED {
        names.push(format!("{} more", nodes.len() - LISTED));
    }
    match names.pop() {
        Some(last) if !names.is_empty() => format!("{} and {last}", names.join(", ")),
        last => last.unwrap_or_default(),
    }
}
