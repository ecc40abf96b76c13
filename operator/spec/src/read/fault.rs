//! Reads what a fault does, from fields that stand beside its times.

use std::time::Duration;

use serde_json::json;

use super::{Fields, number, text};
use crate::check::experiment::MAX_SIDES;
use crate::experiment::{Cut, FaultKind, Rest};
use crate::form::{Form, HasForm, Written, label, list, selectors};
use crate::links::LinkChange;
use crate::report::Report;
use crate::software::Upgrade;
use crate::tree::{Node, Value};
use crate::units::Offset;

/// A fault has one of these fields.
pub(crate) const FAULT_KINDS: [&str; 11] =
    ["partition", "cut", "link", "kill", "pause", "restart", "leave", "join", "clock", "disk", "upgrade"];

#[derive(Written)]
pub(crate) struct Action {
    /// The sides, each a list of nodes or groups. All links between two sides are cut.
    #[field(form = list("sides, each a list of nodes", MAX_SIDES, selectors).with("minItems", 1))]
    partition: Option<Vec<Vec<String>>>,
    /// The side of the nodes that no side names: `bridge`, `isolate`, a group or a side's number. When
    /// absent, every node must be named.
    rest: Option<Rest>,
    /// Cuts the links from one set of nodes to another.
    #[field(form = Cut::form().whole())]
    cut: Option<Cut>,
    /// Changes the links from one set of nodes to another.
    #[field(form = LinkChange::form().whole())]
    link: Option<LinkChange>,
    /// Nodes or groups that are killed (SIGKILL), and started again after the fault.
    #[field(form = selectors())]
    kill: Option<Vec<String>>,
    /// Nodes or groups that are stopped (SIGSTOP), and continue after the fault.
    #[field(form = selectors())]
    pause: Option<Vec<String>>,
    /// Only for a `kill` or a `pause`: it hits only this sidecar of each node, or with `node` only the node itself.
    #[field(form = label())]
    process: Option<String>,
    /// Nodes or groups that are terminated (SIGTERM), and started again after the fault.
    #[field(form = selectors())]
    restart: Option<Vec<String>>,
    /// As `restart`, but each repeat picks its random nodes anew.
    #[field(form = selectors())]
    leave: Option<Vec<String>>,
    /// Nodes or groups that are away during the fault, and then join without data; no validators.
    #[field(form = selectors())]
    join: Option<Vec<String>>,
    /// Nodes or groups whose wall clocks are off by `offset` during the fault.
    #[field(form = selectors())]
    clock: Option<Vec<String>>,
    /// Only for a `clock`: how far it is ahead, or behind if negative; 500ms to 1h.
    offset: Option<Offset>,
    /// Nodes or groups whose disks are slow (`delay`) or full (`full`) during the fault.
    #[field(form = selectors())]
    disk: Option<Vec<String>>,
    /// Only for a `disk`: the delay of each write, 10ms to 10s.
    delay: Option<Duration>,
    /// Only for a `disk`: each write fails, so the nodes exit. They are started again after the fault.
    full: Option<bool>,
    /// Nodes or groups that are terminated (SIGTERM), and started with their data into `to`, which they keep.
    #[field(form = selectors())]
    upgrade: Option<Vec<String>>,
    /// Only for an `upgrade`: what the nodes run afterwards. `{}` takes them back to what their groups have.
    #[field(form = Upgrade::form().whole())]
    to: Option<Upgrade>,
    /// Only for an `upgrade`: one node after the other, each this long after the last one runs again; up to 1h.
    in_turn: Option<Duration>,
}

/// `at` and `for` are needed, unless another field stands in for them.
pub(crate) fn has_times(report: &mut Report, fault: &Fields<'_>) {
    for (field, example, unless) in [("at", "at: 5s", "height"), ("for", "for: 15s", "upgrade")] {
        if fault.get(unless).is_none() && fault.need(report, field, example).is_none() {
            report.not_read(&fault.path(field));
        }
    }
}

pub(crate) fn kind(report: &mut Report, fault: &Fields<'_>, read: Action) -> Option<FaultKind> {
    let given: Vec<&str> = FAULT_KINDS.into_iter().filter(|kind| fault.get(kind).is_some()).collect();
    check_companions(report, fault, !given.is_empty());
    match given[..] {
        ["partition"] if read.rest.is_none() && fault.get("rest").is_some() => None,
        ["partition"] => Some(FaultKind::Partition { partition: read.partition?, rest: read.rest }),
        ["cut"] => Some(FaultKind::Cut { cut: read.cut? }),
        ["link"] => Some(FaultKind::Link { link: read.link? }),
        ["kill"] if fault.get("process").is_some() => {
            Some(FaultKind::KillOne { kill: read.kill?, process: read.process? })
        }
        ["pause"] if fault.get("process").is_some() => {
            Some(FaultKind::PauseOne { pause: read.pause?, process: read.process? })
        }
        ["upgrade"] if read.in_turn.is_none() && fault.get("inTurn").is_some() => None,
        ["upgrade"] => {
            fault.need(report, "to", "to: {program: ./my-node-v2}");
            Some(FaultKind::Upgrade { upgrade: read.upgrade?, to: Box::new(read.to?), in_turn: read.in_turn })
        }
        ["kill"] => Some(FaultKind::Kill { kill: read.kill? }),
        ["pause"] => Some(FaultKind::Pause { pause: read.pause? }),
        ["restart"] => Some(FaultKind::Restart { restart: read.restart? }),
        ["leave"] => Some(FaultKind::Leave { leave: read.leave? }),
        ["join"] => Some(FaultKind::Join { join: read.join? }),
        ["clock"] => {
            fault.need(report, "offset", "offset: 2s");
            Some(FaultKind::Clock { clock: read.clock?, offset: read.offset? })
        }
        [_] => disk(report, fault, read),
        [first, second, ..] => {
            report.problem(&fault.path, format!("has both `{first}` and `{second}`: write two faults"));
            None
        }
        [] => {
            report.problem(
                &fault.path,
                "does nothing: write `partition: [[a, b], [c, d]]`, `cut: {from: [a], to: [b]}`, \
                 `link: {from: [a], to: [b], latency: 80ms}`, `kill: [a]`, `pause: [a]`, `restart: [a]`, \
                 `leave: [a]`, `join: [a]`, `clock: [a]` with `offset: 2s`, `disk: [a]` with `delay: 200ms` or \
                 `upgrade: [a]` with `to: {program: ./new}`",
            );
            None
        }
    }
}

/// Fields that are of no use without another one.
fn check_companions(report: &mut Report, fault: &Fields<'_>, has_kind: bool) {
    let lacks = |given: &str, wanted: &str| fault.get(given).is_some() && fault.get(wanted).is_none();
    for (given, wanted, example) in [("every", "repeat", "repeat: 5"), ("repeat", "every", "every: 30s")] {
        if lacks(given, wanted) {
            let message = format!("needs `{wanted}`, too: write for example `{example}`");
            report.problem(&fault.path(given), message);
        }
    }
    let options = [
        ("rest", "partition", "a "),
        ("offset", "clock", "an "),
        ("delay", "disk", ""),
        ("full", "disk", ""),
    ];
    for given in ["to", "inTurn"].into_iter().filter(|given| has_kind && lacks(given, "upgrade")) {
        report.problem(&fault.path(given), format!("only an `upgrade` has `{given}`: remove it"));
    }
    if has_kind && lacks("process", "kill") && lacks("process", "pause") {
        report.problem(&fault.path("process"), "only a `kill` or a `pause` has a `process`: remove it");
    }
    if fault.get("upgrade").is_some() && fault.get("repeat").is_some() {
        report.problem(
            &fault.path("repeat"),
            "a second upgrade to the same program would do nothing: remove it",
        );
    }
    for (given, kind, article) in options {
        if has_kind && lacks(given, kind) {
            report.problem(&fault.path(given), format!("only a `{kind}` has {article}`{given}`: remove it"));
        }
    }
}

fn disk(report: &mut Report, fault: &Fields<'_>, read: Action) -> Option<FaultKind> {
    match (fault.get("delay"), fault.get("full")) {
        (Some(_), None) => Some(FaultKind::SlowDisk { disk: read.disk?, delay: read.delay? }),
        (None, Some(_)) if read.full? => Some(FaultKind::FullDisk { disk: read.disk?, full: true }),
        (None, Some(_)) => {
            let message = "`false` does nothing: write `full: true`, or remove the fault";
            report.problem(&fault.path("full"), message);
            None
        }
        (given, _) => {
            let problem = if given.is_some() { "has both" } else { "needs one of" };
            let message = format!("{problem} `delay` and `full`: write `delay: 200ms` or `full: true`");
            report.problem(&fault.path("disk"), message);
            None
        }
    }
}

impl HasForm for Rest {
    fn form() -> Form<Self> {
        Form::new(rest, || json!({ "x-kubernetes-int-or-string": true, "maxLength": 64, "minimum": 0 }))
    }
}

fn rest(report: &mut Report, node: &Node, path: &str) -> Option<Rest> {
    if let Value::Scalar { text, quoted: false } = &node.value
        && text.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Some(Rest::Side(number(report, node, path)? as usize));
    }
    text(report, node, path, "`bridge`, `isolate`, a group or a side's number").map(Rest::Word)
}
