//! Describes the faults that a run has applied, in terms of signals, packets and system calls.

use netsplit_explore::Failure;
use netsplit_outcome::{Crash, FaultOutcome, PowerLoss, RunOutcome};
use netsplit_plan::experiment::{ExitCause, Reason, TimelineKind};
use netsplit_spec::{CrashPhase, DiskErrors, Experiment, Fault, FaultId, FaultKind, format_duration};

use crate::{about::time_of_day, markdown::escaped, power_losses::rule, search::counted};

/// The maximum number of steps. The last ones are listed, because they are closest to the failure.
const MAX_STEPS: usize = 10;
const MAX_LOSSES: usize = 3;
const MAX_FILES: usize = 5;
/// A fault that was shorter than planned by more than this was ended by the end of the run.
const TOLERANCE_MS: u64 = 250;

/// One fault as it was applied.
struct Step {
    /// The name by which a failure's text may refer to the fault.
    name: String,
    action: String,
    at_ms: u64,
    /// It is `None` if the fault was still active at the failure.
    lasted_ms: Option<u64>,
    /// The time since the previous fault ended, or `None` if an earlier fault was still active.
    pause_ms: Option<u64>,
}

pub(super) fn render(experiment: &Experiment, failure: &Failure, outcome: &RunOutcome) -> String {
    let failed_ms = failed_at_ms(failure, outcome);
    let step = |applied: &FaultOutcome| {
        let at_ms = applied.applied_at_ms?;
        let fault = written(experiment, applied);
        let (action, mut undo) =
            fault.map_or_else(|| (applied.description.clone(), None), |fault| action(fault, applied));
        let mut lasted_ms = applied.healed_at_ms.map(|end_ms| end_ms.saturating_sub(at_ms));
        // An upgrade is never undone, and takes as long as its nodes need.
        if let Some(fault) = fault.filter(|fault| !matches!(fault.kind, FaultKind::Upgrade { .. })) {
            let is_cut_short = |ms: u64| u128::from(ms + TOLERANCE_MS) < fault.lasts.as_millis();
            let spans_failure =
                |ms: u64| failed_ms.is_some_and(|failed| (at_ms..at_ms + ms).contains(&failed));
            if lasted_ms.is_none_or(|ms| is_cut_short(ms) || spans_failure(ms)) {
                lasted_ms = None;
                undo = None;
            }
        }
        let action = match undo {
            Some(undo) => format!("{action}, then {undo}"),
            None => action,
        };
        let earlier = outcome.faults.iter().filter(|other| other.applied_at_ms.is_some_and(|ms| ms < at_ms));
        let pause_ms = earlier.map(|other| at_ms.checked_sub(other.healed_at_ms?)).min().flatten();
        let name = applied.name().to_owned();
        Some(Step { name, action, at_ms, lasted_ms, pause_ms })
    };
    let mut steps: Vec<Step> = outcome.faults.iter().filter_map(step).collect();
    if steps.is_empty() {
        return "The nodes were started as a new network. No fault was injected.".to_owned();
    }
    steps.sort_by_key(|step| step.at_ms);
    let repeats = steps.chunk_by(|one, next| one.action == next.action);
    let mut items: Vec<String> = repeats.filter_map(|steps| item(steps, outcome.started_ms)).collect();
    if items.len() > MAX_STEPS {
        let omitted = items.len() - MAX_STEPS;
        items.splice(..omitted, [format!("The timeline has {} here.", counted(omitted, "more step"))]);
    }
    let is_first_start = outcome.crashes.iter().any(|crash| crash.phase == CrashPhase::FirstStart);
    let waited = if is_first_start { "" } else { ", and waited until every node had final blocks" };
    items.insert(0, format!("Started a new network{waited}."));
    if let Some(at_ms) = failed_ms {
        items.push(format!("At {}, the failure was seen, which ended the run.", seconds(at_ms)));
    } else if steps.iter().any(|step| step.lasted_ms.is_none()) {
        items.push(format!("At {}, the run ended early.", seconds(outcome.verdict.lasted_ms)));
    }
    let lines = items.iter().enumerate().map(|(place, item)| format!("{}. {}", place + 1, escaped(item)));
    lines
        .chain(crashes(&outcome.crashes))
        .chain(forced_kills(outcome))
        .chain(power_losses(&outcome.power_losses))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Names the disk call at which each kill or power loss found its node.
fn crashes(all: &[Crash]) -> impl Iterator<Item = String> {
    all.iter().rev().take(MAX_STEPS).rev().map(|crash| {
        let lead_in = crash.phase.lead_in().map(|fault| format!(" A graceful {fault} came first."));
        let text = escaped(&format!("In {}, {crash}.", crash.fault).replace('`', "\""));
        format!("\n{text} The call was held, and never happened.{}", lead_in.unwrap_or_default())
    })
}

/// Names the processes whose shutdown has ended as a crash, which the steps alone do not show.
fn forced_kills(outcome: &RunOutcome) -> Option<String> {
    let kills: Vec<String> = outcome
        .forced_kills()
        .take(MAX_STEPS)
        .map(|event| format!("{}/{} at {}", event.node, event.exit.process, seconds(event.at_ms)))
        .collect();
    (!kills.is_empty()).then(|| {
        format!(
            "\nThese processes did not exit within the grace period, and got SIGKILL: {}.",
            escaped(&kills.join(", "))
        )
    })
}

/// Returns when a conflict or an exit was seen. Other failures have no single moment.
fn failed_at_ms(failure: &Failure, outcome: &RunOutcome) -> Option<u64> {
    match failure.symptom.reason {
        Reason::Fork | Reason::StatesDiffer => {
            outcome.timeline.iter().rfind(|event| event.kind == TimelineKind::Fork).map(|event| event.at_ms)
        }
        Reason::NodeExited => {
            let node = failure.facts.exited_node()?;
            // An earlier exit may have been allowed, for example on a full disk.
            let mut exits = outcome.exits.iter().filter(|event| event.node == node);
            let last = exits.rfind(|event| event.exit.crashed || event.exit.cause == ExitCause::ByItself)?;
            Some(last.at_ms)
        }
        _ => None,
    }
}

fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1_000.0)
}

/// Finds the experiment's fault from a name such as `FAULT/OCCURRENCE`.
fn written<'a>(experiment: &'a Experiment, applied: &FaultOutcome) -> Option<&'a Fault> {
    let name = FaultId::parse(applied.name()).name;
    experiment.faults.iter().enumerate().find(|(n, fault)| fault.id(*n) == name).map(|(_, fault)| fault)
}

/// Describes consecutive occurrences of the same fault.
fn item(steps: &[Step], started_ms: u64) -> Option<String> {
    let last = steps.last()?;
    let pause = last.pause_ms.map(|ms| format!(", {} after the previous fault ended", seconds(ms)));
    let time = format!(
        "{} ({} UTC{})",
        seconds(last.at_ms),
        time_of_day(started_ms + last.at_ms),
        pause.unwrap_or_default()
    );
    let lasted =
        last.lasted_ms.map_or_else(|| "until the end".to_owned(), |ms| format!("for {}", seconds(ms)));
    let name = &last.name;
    Some(match steps {
        [first, _, ..] => format!(
            "From {} on, {} times: {}. The last time ({name}) was at {time}, {lasted}.",
            seconds(first.at_ms),
            steps.len(),
            last.action
        ),
        _ => format!("At {time}, {lasted}: {} ({name}).", last.action),
    })
}

/// Returns what a fault does, and how it is undone if that is not obvious.
fn action(Fault { kind, kill_after, .. }: &Fault, applied: &FaultOutcome) -> (String, Option<&'static str>) {
    const RESTART: Option<&str> = Some("restarted with the same data");
    const RESTART_EXITED: Option<&str> = Some("restarted any node that had exited");
    let nodes = applied.nodes.join(", ");
    let links = &applied.description;
    let target = match kind {
        FaultKind::KillOne { process, .. }
        | FaultKind::PauseOne { process, .. }
        | FaultKind::RestartOne { process, .. }
        | FaultKind::Upgrade { process: Some(process), .. } => {
            format!("the process \"{process}\" of {nodes}")
        }
        _ => nodes,
    };
    match kind {
        FaultKind::Partition { .. } | FaultKind::Cut { .. } => {
            (format!("silently dropped all packets between these peers: {links}"), None)
        }
        FaultKind::Link { .. } => (format!("degraded the network between these peers: {links}"), None),
        FaultKind::Kill { .. } | FaultKind::KillOne { .. } => {
            (format!("killed {target} with SIGKILL"), RESTART)
        }
        FaultKind::Pause { .. } | FaultKind::PauseOne { .. } => {
            (format!("froze {target} with SIGSTOP"), Some("sent SIGCONT"))
        }
        FaultKind::Restart { .. } | FaultKind::RestartOne { .. } | FaultKind::Leave { .. } => {
            let kill = kill_after
                .map(|delay| format!(" (and SIGKILL if still running {} later)", format_duration(delay)));
            (format!("shut down {target} with SIGTERM{}", kill.unwrap_or_default()), RESTART)
        }
        FaultKind::Join { .. } => (format!("stopped {target}"), Some("restarted without any data")),
        FaultKind::Upgrade { .. } => (
            format!("shut down {target} with SIGTERM"),
            Some("restarted with the same data and the other version above"),
        ),
        FaultKind::PowerOff { torn, .. } => (
            format!(
                "simulated a power loss on {target}: sent SIGKILL, undid {} file changes that were not synced",
                if *torn { "a random part of the" } else { "the" }
            ),
            Some("restarted"),
        ),
        FaultKind::Clock { offset, .. } => {
            (format!("shifted the wall clock of {target} by {offset}"), Some("set it right"))
        }
        FaultKind::SlowDisk { delay, .. } => {
            (format!("delayed each disk sync of {target} by {}", format_duration(*delay)), None)
        }
        FaultKind::FullDisk { .. } => {
            (format!("made the disk of {target} appear full (ENOSPC)"), RESTART_EXITED)
        }
        FaultKind::FailingDisk { errors, .. } => {
            let calls = if *errors == DiskErrors::All { "writes and syncs" } else { errors.as_str() };
            (format!("made the disk {calls} of {target} fail with EIO"), RESTART_EXITED)
        }
    }
}

/// Lists what the latest power losses have dropped. Returns `None` if there was no power loss.
fn power_losses(losses: &[PowerLoss]) -> Option<String> {
    let rule = rule(losses.first()?.renames);
    let item = |(place, loss): (usize, &PowerLoss)| {
        let mut files: Vec<String> = loss.lost.iter().take(MAX_FILES).map(ToString::to_string).collect();
        if loss.lost.len() > MAX_FILES || (loss.lost.len() as u64) < loss.files {
            files.push(format!("{} bytes in {} in total", loss.bytes, counted(loss.files as usize, "file")));
        }
        let text = format!(
            "In power loss {} of {}, {} lost {}.",
            place + 1,
            losses.len(),
            loss.node,
            files.join("; ")
        );
        format!("- {}", escaped(&text))
    };
    let latest = losses.iter().enumerate().rev().filter(|(_, loss)| loss.files > 0).take(MAX_LOSSES);
    let items: Vec<String> = latest.map(item).collect();
    let list = if items.is_empty() { "No change was lost.".to_owned() } else { items.join("\n") };
    Some(format!(
        "\nData survives such a power loss if it was synced, or if its file was written back 30 s after its first unsynced change. For directories, {rule}\n\n{list}"
    ))
}
