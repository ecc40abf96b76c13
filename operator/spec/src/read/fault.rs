//! Reads the action of a fault, whose fields are in the same map as the fault's times.

use std::time::Duration;

use serde_json::json;

use super::{Fields, number, text};
use crate::check::experiment::MAX_SIDES;
use crate::experiment::{Cut, FaultKind, Rest};
use crate::form::{Form, HasForm, Written, label, list, selectors, words};
use crate::interpose::DiskErrors;
use crate::links::LinkChange;
use crate::report::Report;
use crate::software::Upgrade;
use crate::tree::{Node, Value};
use crate::units::Offset;

/// A fault has one of these fields.
pub(crate) const FAULT_KINDS: [&str; 12] = [
    "partition",
    "cut",
    "link",
    "kill",
    "powerOff",
    "pause",
    "restart",
    "leave",
    "join",
    "clock",
    "disk",
    "upgrade",
];

#[derive(Written)]
pub(crate) struct Action {
    /// The sides of a partition, each a list of nodes or groups. All links between different sides are cut.
    #[field(form = list("sides, each a list of nodes", MAX_SIDES, selectors).with("minItems", 1))]
    partition: Option<Vec<Vec<String>>>,
    /// Where to put the nodes that `partition` does not name: `bridge`, `isolate`, the index of a side, or a
    /// group whose side they join. If this is absent, every node must be named.
    rest: Option<Rest>,
    /// Cuts the links from one set of nodes to another.
    #[field(form = Cut::form().whole())]
    cut: Option<Cut>,
    /// Changes the quality of the links from one set of nodes to another.
    #[field(form = LinkChange::form().whole())]
    link: Option<LinkChange>,
    /// Kills these nodes or groups with SIGKILL, and restarts them after the fault.
    #[field(form = selectors())]
    kill: Option<Vec<String>>,
    /// Works like `kill`, but the nodes also lose what they have not synced to disk.
    #[field(form = selectors())]
    power_off: Option<Vec<String>>,
    /// With `powerOff`, lets a part of the unsynced changes survive, which the seed chooses.
    torn: Option<bool>,
    /// Pauses these nodes or groups with SIGSTOP, and resumes them after the fault.
    #[field(form = selectors())]
    pause: Option<Vec<String>>,
    /// Restricts a `kill`, `pause`, `restart` or `upgrade` to one process of each node: the sidecar with this
    /// name, or `node` for the node itself.
    #[field(form = label())]
    process: Option<String>,
    /// Shuts down these nodes or groups with SIGTERM, and restarts them after the fault.
    #[field(form = selectors())]
    restart: Option<Vec<String>>,
    /// Works like `restart`, but random selectors pick their nodes again for each occurrence.
    #[field(form = selectors())]
    leave: Option<Vec<String>>,
    /// Keeps these nodes or groups down during the fault, after which they join without their data. They must
    /// not be validators.
    #[field(form = selectors())]
    join: Option<Vec<String>>,
    /// Shifts the wall clocks of these nodes or groups by `offset` during the fault.
    #[field(form = selectors())]
    clock: Option<Vec<String>>,
    /// With `clock`, how far the clocks are shifted, from 500ms to 1h. A negative offset sets them back.
    offset: Option<Offset>,
    /// Makes the disks of these nodes or groups slow (`delay`), full (`full`) or faulty (`errors`).
    #[field(form = selectors())]
    disk: Option<Vec<String>>,
    /// With `disk`, the delay of each sync, from 10ms to 10s.
    delay: Option<Duration>,
    /// With `disk`, leaves no space on the disks. A node that exits is restarted after the fault.
    full: Option<bool>,
    /// With `disk` on a declared chain, the calls that fail with an I/O error: `writes`, `syncs` or `all`. A
    /// node that exits is restarted after the fault.
    #[field(form = words("kind of call", &DiskErrors::ALL, DiskErrors::as_str))]
    errors: Option<DiskErrors>,
    /// Shuts down these nodes or groups with SIGTERM, and restarts them with their data and the software in
    /// `to`, which they keep running.
    #[field(form = selectors())]
    upgrade: Option<Vec<String>>,
    /// With `upgrade`, what the nodes run afterwards. `{}` rolls them back to their group's settings.
    #[field(form = Upgrade::form().whole())]
    to: Option<Upgrade>,
    /// Makes an `upgrade` a rolling one. Each node is upgraded this long after the previous one is running
    /// again, up to 1h.
    in_turn: Option<Duration>,
}

/// Checks that a fault has `at` unless an event starts it, and `for` unless it is an `upgrade`.
pub(crate) fn has_times(report: &mut Report, fault: &Fields<'_>) {
    let has = |field: &&str| fault.get(field).is_some();
    let triggers: Vec<&str> = ["height", "log", "after", "halt"].into_iter().filter(has).collect();
    if let [first, second, ..] = triggers[..] {
        let message =
            format!("has both `{first}` and `{second}`, but only one event can start a fault: remove one");
        report.problem(&fault.path, message);
    }
    if has(&"wait") && !has(&"after") {
        report.problem(&fault.path("wait"), "needs `after`, too: name the fault from whose end it counts");
    }
    if has(&"awaits") && !has(&"after") && !has(&"repeat") {
        report.problem(&fault.path("awaits"), "has no previous fault to wait for: add `after` or `repeat`");
    }
    for (field, example, is_needed) in
        [("at", "at: 5s", triggers.is_empty() && !has(&"before")), ("for", "for: 15s", !has(&"upgrade"))]
    {
        if is_needed && fault.need(report, field, example).is_none() {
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
        ["restart"] if fault.get("process").is_some() => {
            Some(FaultKind::RestartOne { restart: read.restart?, process: read.process? })
        }
        ["upgrade"] if read.process.is_none() && fault.get("process").is_some() => None,
        ["upgrade"] if read.in_turn.is_none() && fault.get("inTurn").is_some() => None,
        ["upgrade"] => {
            fault.need(report, "to", "to: {program: ./my-node-v2}");
            Some(FaultKind::Upgrade {
                upgrade: read.upgrade?,
                process: read.process,
                to: Box::new(read.to?),
                in_turn: read.in_turn,
            })
        }
        ["kill"] => Some(FaultKind::Kill { kill: read.kill? }),
        ["powerOff"] => {
            Some(FaultKind::PowerOff { power_off: read.power_off?, torn: read.torn.unwrap_or_default() })
        }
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
                 `link: {from: [a], to: [b], latency: 80ms}`, `kill: [a]`, `powerOff: [a]`, `pause: [a]`, \
                 `restart: [a]`, `leave: [a]`, `join: [a]`, `clock: [a]` with `offset: 2s`, `disk: [a]` with \
                 `delay: 200ms` or `upgrade: [a]` with `to: {program: ./new}`",
            );
            None
        }
    }
}

/// Reports fields that have no effect without another field.
fn check_companions(report: &mut Report, fault: &Fields<'_>, has_kind: bool) {
    let is_set_without =
        |given: &str, wanted: &str| fault.get(given).is_some() && fault.get(wanted).is_none();
    for (given, wanted, example) in [("every", "repeat", "repeat: 5"), ("repeat", "every", "every: 30s")] {
        if is_set_without(given, wanted) {
            let message = format!("needs `{wanted}`, too: write for example `{example}`");
            report.problem(&fault.path(given), message);
        }
    }
    let options = [
        ("rest", "partition", "a "),
        ("offset", "clock", "an "),
        ("delay", "disk", ""),
        ("full", "disk", ""),
        ("errors", "disk", ""),
        ("torn", "powerOff", ""),
        ("killAfter", "restart", ""),
    ];
    for given in
        ["to", "inTurn", "halt"].into_iter().filter(|given| has_kind && is_set_without(given, "upgrade"))
    {
        report.problem(&fault.path(given), format!("only an `upgrade` has `{given}`: remove it"));
    }
    if has_kind && ["kill", "pause", "restart", "upgrade"].iter().all(|kind| is_set_without("process", kind))
    {
        let message = "only a `kill`, `pause`, `restart` or `upgrade` has a `process`: remove it";
        report.problem(&fault.path("process"), message);
    }
    if ["upgrade", "halt", "process"].iter().all(|field| fault.get(field).is_some()) {
        let message = "a process that exits at a `halt` ends its whole node: remove `process`";
        report.problem(&fault.path("process"), message);
    }
    if ["restart", "killAfter", "process"].iter().all(|field| fault.get(field).is_some()) {
        report.problem(&fault.path("killAfter"), "works only on whole nodes: remove it, or remove `process`");
    }
    if has_kind && is_set_without("before", "kill") && is_set_without("before", "powerOff") {
        let message = "only a `kill` or a `powerOff` can begin before a disk call: remove it";
        report.problem(&fault.path("before"), message);
    }
    if fault.get("upgrade").is_some() && fault.get("repeat").is_some() {
        report.problem(
            &fault.path("repeat"),
            "a second upgrade to the same program would do nothing: remove it",
        );
    }
    for (given, kind, article) in options {
        if has_kind && is_set_without(given, kind) {
            report.problem(&fault.path(given), format!("only a `{kind}` has {article}`{given}`: remove it"));
        }
    }
}

fn disk(report: &mut Report, fault: &Fields<'_>, read: Action) -> Option<FaultKind> {
    let given: Vec<&str> =
        ["delay", "full", "errors"].into_iter().filter(|field| fault.get(field).is_some()).collect();
    let (field, message) = match given[..] {
        ["delay"] => return Some(FaultKind::SlowDisk { disk: read.disk?, delay: read.delay? }),
        ["errors"] => return Some(FaultKind::FailingDisk { disk: read.disk?, errors: read.errors? }),
        [_] if read.full? => return Some(FaultKind::FullDisk { disk: read.disk?, full: true }),
        [_] => ("full", "`false` does nothing: write `full: true`, or remove the fault".to_owned()),
        [first, second, ..] => ("disk", format!("has both `{first}` and `{second}`: write two faults")),
        [] => ("disk", "needs an effect: write `delay: 200ms`, `full: true` or `errors: syncs`".to_owned()),
    };
    report.problem(&fault.path(field), message);
    None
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
