//! Faults that change a setting of a node: the settings that are sent to each node, and their proof. The
//! built-in node has an admin socket for them. Listeners act for any other node, and `interposed` has their proof.
//!
//! Two sources must agree on a shifted clock. One is the offset that the node reports. The other is the times
//! in its status and its final blocks, compared with the observer's clock.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_backend::{
    CutState, NodeState, NodeStatus, Proof, Setting, SettingSeen, Settings, SettingsSeen,
};
use netsplit_observe::NodeView;
use netsplit_plan::{ClockFault, DiskFailure, Effect, NodeFault, Offset, experiment::limits::CLOCK_MS};
use tokio::time::Instant;

use super::{
    Entries, Fault, FaultTable, RENEWALS, evidence::evidence, interposed, nodes::is_suspended,
    process_watch::ProcessWatch,
};
use crate::unix_ms;

/// The newest setting that was sent to a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentSetting {
    setting: Setting,
    at_ms: u64,
    /// When the node last reported, or was not running.
    read_at: Instant,
    pub process: ProcessWatch,
}

impl SentSetting {
    fn now(setting: Setting) -> Self {
        Self { setting, at_ms: unix_ms(), read_at: Instant::now(), process: ProcessWatch::default() }
    }

    fn is_set(&self) -> bool {
        self.setting != Setting::default()
    }

    /// Describes the lost setting of a node whose report has [strayed](SettingSeen::strayed).
    pub fn describe_loss(&self, node: &str, seen: &SettingSeen) -> String {
        let what = difference(node, seen.setting(), self.setting);
        let what = what.unwrap_or_else(|| format!("{node} lost its setting for a time"));
        format!("{what}: its lease ended before it was renewed, or another program changed it")
    }
}

/// Returns whether the node is running, and is not suspended by a fault.
pub(super) fn is_up(status: &NodeStatus) -> bool {
    !is_suspended(status) && status.state == NodeState::Running
}

/// Adds the setting of one effect to those of other faults.
fn add(setting: &mut Setting, effect: &Effect<String>) {
    match effect {
        Effect::Clock(clock) => setting.offset_ms += clock.offset.as_millis(),
        Effect::Disk(disk) => setting.write_delay_ms += disk.delay_ms,
        Effect::Process(process) => {
            setting.disk_full |= process.what == NodeFault::FullDisk;
            setting.forget |= process.what == NodeFault::Join;
            match process.failure {
                Some(DiskFailure::Full) => setting.disk_full = true,
                Some(DiskFailure::Errors(errors)) => {
                    setting.fail_writes |= errors.fails_writes();
                    setting.fail_syncs |= errors.fails_syncs();
                }
                None => {}
            }
        }
        Effect::Cut(_) | Effect::Link(_) => {}
    }
}

/// Returns the desired settings of all nodes that have any.
fn settings<'a>(active: impl IntoIterator<Item = &'a Fault>) -> Settings {
    let mut all = Settings::new();
    for fault in active {
        for node in fault.nodes() {
            add(all.entry(node.clone()).or_default(), &fault.effect);
        }
    }
    all.retain(|_, setting| *setting != Setting::default());
    all
}

/// Returns the nodes that have a setting from an active fault, or from a healed fault whose setting is not
/// yet confirmed to be unset.
pub(super) fn concerned(entries: &Entries) -> BTreeSet<String> {
    let sets = |fault: &&Fault| {
        let mut setting = Setting::default();
        add(&mut setting, &fault.effect);
        setting != Setting::default()
    };
    let healing = entries.healed.iter().filter(|fault| !fault.is_open());
    entries
        .active
        .iter()
        .chain(healing)
        .filter(sets)
        .flat_map(|fault| fault.nodes().iter().cloned())
        .collect()
}

/// Records the settings that were just sent to the nodes.
pub(super) fn record(entries: &mut Entries, concerned: &BTreeSet<String>, settings: &Settings) {
    let nodes: Vec<String> = concerned.iter().chain(entries.given.keys()).cloned().collect();
    for node in nodes {
        let setting = settings.get(&node).copied().unwrap_or_default();
        let given = entries.given.entry(node).or_insert_with(|| SentSetting::now(setting));
        if given.setting != setting {
            *given = SentSetting { process: given.process, ..SentSetting::now(setting) };
        }
    }
}

impl Fault {
    /// Withholds a proof until each of the fault's nodes has been measured once. A suspended node does not
    /// contradict a setting, but does not prove it either.
    fn require_measurements(&mut self, proof: Proof) -> Proof {
        let unmeasured = self.nodes().iter().find(|node| !self.measured_by_node.contains_key(*node));
        let doubt = unmeasured
            .filter(|_| proof.is_proven() && !self.was_proven)
            .map(|node| format!("{node} has not been measured, because another fault has suspended it"));
        self.awaits_node = doubt.is_some();
        doubt.map_or(proof, Proof::Unproven)
    }
}

impl FaultTable {
    /// Returns the desired settings. Without an admin socket, `join` is not a setting, because the backend
    /// performs it.
    pub(super) fn settings(&self, active: &[Fault]) -> Settings {
        let has_admin = self.book().has_admin;
        settings(active.iter().filter(|fault| has_admin || interposed::is_setting(&fault.effect)))
    }

    pub(super) fn needs_listeners(&self, effect: &Effect<String>) -> bool {
        effect.is_power_off() || (!self.book().has_admin && interposed::is_setting(effect))
    }

    /// Makes the observer ignore the timestamps of these faults' nodes, so that no verdict depends on them.
    pub(super) fn ignore_timestamps<'a>(
        &self,
        clocks: impl Iterator<Item = &'a ClockFault<String>>,
    ) -> Result<()> {
        for node in clocks.flat_map(|clock| &clock.nodes) {
            self.observer.get().context("the nodes are not observed yet")?.ignore_timestamps(node);
        }
        Ok(())
    }

    /// Judges faults by the settings that nodes report, and returns the ids of expired faults.
    pub(super) fn judge_settings(
        &self,
        entries: &mut Entries,
        read: &SettingsSeen,
        nodes: &[NodeStatus],
        views: &[NodeView],
    ) -> Vec<String> {
        let has_admin = self.book().has_admin;
        // The nodes of a `join` may have no listener that could report.
        if !has_admin {
            let faults = entries.active.iter().chain(&entries.healed);
            let faults = faults.filter(|fault| !fault.is_open() && interposed::is_setting(&fault.effect));
            let concerned: BTreeSet<&String> = faults.flat_map(Fault::nodes).collect();
            entries.given.retain(|node, given| given.is_set() || concerned.contains(node));
        }
        let seen = Seen { read, nodes, views };
        let mut lost = std::mem::take(&mut entries.losses);
        lost.extend(seen.lost_settings(&mut entries.given, self.lease, Instant::now()));
        let loss = |fault: &Fault| fault.nodes().iter().find_map(|node| lost.get(node)).cloned();
        let sent: Settings =
            entries.given.iter().map(|(node, given)| (node.clone(), given.setting)).collect();
        let mut expired = Vec::new();
        for fault in &mut entries.active {
            let judged = if has_admin {
                seen.judge(&fault.effect, &entries.given, &mut fault.measured_by_node)
            } else {
                interposed::judge_setting(fault, &sent, nodes)
            };
            let Some((proof, measured)) = judged else { continue };
            if let Some(what) = loss(fault) {
                fault.violate(what);
                expired.push(fault.id.clone());
                continue;
            }
            let is_right = |node: &&String| entries.given.get(*node).is_some_and(|given| !given.is_set());
            let proof = match fault.nodes().iter().find(is_right) {
                Some(node) => Proof::Unproven(format!("the offsets of the faults on {node} add up to 0")),
                None => proof,
            };
            let proof = if has_admin { fault.require_measurements(proof) } else { proof };
            fault.measured = measured;
            fault.take(evidence(fault, CutState::Active, proof));
        }
        for fault in entries.healed.iter_mut().filter(|fault| !fault.is_open()) {
            let judged = if has_admin {
                seen.judge(&fault.effect, &entries.given, &mut BTreeMap::new())
            } else {
                interposed::judge_setting(fault, &sent, nodes)
            };
            let Some((proof, _)) = judged else { continue };
            // If a node answers late, the loss of its setting may only become visible after the heal.
            if let Some(what) = loss(fault).filter(|_| fault.violations.is_empty()) {
                fault.violate(what);
            }
            let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
            fault.evidence = Some(evidence(fault, state, proof));
        }
        expired
    }

    /// Unsets the settings that a failed fault left behind, and stops tracking nodes without settings.
    pub(super) async fn settle_settings(&self, entries: &mut Entries) {
        let desired = self.settings(&entries.active);
        let is_left = |(node, given): (&String, &SentSetting)| {
            desired.get(node).copied().unwrap_or_default() != given.setting
        };
        if entries.given.iter().any(is_left)
            && let Err(error) = self.apply_all(entries).await
        {
            tracing::warn!("cannot apply the desired settings of a node: {error:#}");
        }
        let concerned = concerned(entries);
        entries.given.retain(|node, given| concerned.contains(node) || given.is_set());
    }
}

struct Seen<'a> {
    read: &'a SettingsSeen,
    nodes: &'a [NodeStatus],
    views: &'a [NodeView],
}

impl Seen<'_> {
    fn status(&self, node: &str) -> Option<&NodeStatus> {
        self.nodes.iter().find(|status| status.name == node)
    }

    fn view(&self, node: &str) -> Option<&NodeView> {
        self.views.iter().find(|view| view.name == node)
    }

    /// Returns the nodes that have lost their setting, each with a description.
    fn lost_settings(
        &self,
        all: &mut BTreeMap<String, SentSetting>,
        lease: Duration,
        now: Instant,
    ) -> Vec<(String, String)> {
        let mut lost = Vec::new();
        for (node, given) in all.iter_mut() {
            let answered_at_ms = self.view(node).and_then(|view| view.answered_at_ms);
            let served_ms =
                given.process.see(self.status(node), self.read.contains_key(node), answered_at_ms, unix_ms());
            // This applies even if the fault has ended meanwhile, because only a report would show that the
            // process had the setting until then.
            if let Some(served_ms) = served_ms {
                let served = Duration::from_millis(served_ms).as_secs_f64();
                lost.push((
                    node.clone(),
                    format!("a new process of {node} ran for {served:.1} s without reporting its setting"),
                ));
            }
            let silent = now - given.read_at;
            match self.read.get(node) {
                Some(seen) if seen.strayed => lost.push((node.clone(), given.describe_loss(node, seen))),
                None if self.status(node).is_some_and(is_up) => {
                    // The process that renews the lease may be gone as well.
                    if given.is_set() && silent >= lease * (RENEWALS - 1) / RENEWALS {
                        let silent = silent.as_secs_f64();
                        let what = format!(
                            "{node} has not reported its setting for {silent:.1} s: its lease may have ended"
                        );
                        lost.push((node.clone(), what));
                    }
                }
                _ => given.read_at = now,
            }
        }
        lost
    }

    /// Returns whether every node has its setting, and a description of what was observed. Returns `None` for
    /// effects that set nothing, or that are judged by the state of the nodes.
    ///
    /// `measured` keeps each node's last measurement, which is used while the node is suspended.
    fn judge(
        &self,
        effect: &Effect<String>,
        all: &BTreeMap<String, SentSetting>,
        measured: &mut BTreeMap<String, String>,
    ) -> Option<(Proof, String)> {
        let judge: fn(&Self, &str, &SentSetting, &SettingSeen) -> Result<String, String> = match effect {
            Effect::Clock(_) => Self::judge_clock,
            Effect::Disk(_) => |_, node, given, seen| judge_disk(node, given, seen),
            Effect::Cut(_) | Effect::Link(_) | Effect::Process(_) => return None,
        };
        let judged = effect.kind().nodes().iter().map(|node| {
            let given = all.get(node).ok_or_else(|| format!("no setting was sent to {node}"))?;
            if let Some(seen) = self.reported(node, given)? {
                measured.insert(node.clone(), judge(self, node, given, seen)?);
            }
            let unmeasured = || format!("{node}: not measured while another fault suspended it");
            Ok(measured.get(node).cloned().unwrap_or_else(unmeasured))
        });
        Some(match judged.collect::<Result<Vec<String>, String>>() {
            Ok(words) => (Proof::Proven, words.join("; ")),
            Err(what) => (Proof::Unproven(what), String::new()),
        })
    }

    /// Returns a node's report, or an error unless it matches the setting that was sent. Returns `None` while
    /// another fault suspends the node.
    fn reported(&self, node: &str, given: &SentSetting) -> Result<Option<&SettingSeen>, String> {
        let status = self.status(node).ok_or_else(|| format!("{node} is not observed"))?;
        if status.suspension.is_some() {
            return Ok(None);
        }
        if status.state != NodeState::Running {
            return Err(format!("{node} is not running: {}", status.state));
        }
        let seen =
            self.read.get(node).ok_or_else(|| format!("the admin socket of {node} does not answer"))?;
        difference(node, seen.setting(), given.setting).map_or(Ok(Some(seen)), Err)
    }

    fn judge_clock(&self, node: &str, given: &SentSetting, _: &SettingSeen) -> Result<String, String> {
        let view = self.view(node).ok_or_else(|| format!("{node} is not observed"))?;
        let offset = Offset::millis(given.setting.offset_ms);
        // Only times from after the change count. A block may have been in flight.
        let status = view.clock.filter(|time| time.at_ms >= given.at_ms);
        let Some(status) = status else {
            let cause = if given.setting.write_delay_ms > 0 { ", which its slow disk may delay" } else { "" };
            return Err(format!("{node} has not reported a time since its clock was shifted{cause}"));
        };
        let block = view.block_clock.filter(|time| time.at_ms >= given.at_ms.saturating_add(CLOCK_MS));
        let times = [("status", Some(status)), ("newest block", block)];
        for (what, time) in times {
            let Some(time) = time else { continue };
            if time.lead_ms.abs_diff(offset.as_millis()) > CLOCK_MS {
                let lead = time.lead_ms;
                return Err(format!(
                    "the {what} of {node} has a time that is {lead:+} ms off, though its clock reports {offset}"
                ));
            }
        }
        Ok(format!(
            "{node}: clock reports {offset}, its status has a time that is {:+} ms off",
            status.lead_ms
        ))
    }
}

/// Judges a slow disk, which is proven by a delayed write.
fn judge_disk(node: &str, given: &SentSetting, seen: &SettingSeen) -> Result<String, String> {
    let (delay_ms, writes) = (given.setting.write_delay_ms, seen.node.delayed_writes);
    if delay_ms > 0 && writes == 0 {
        return Err(format!("{node} has not written to its log since its disk was slowed down"));
    }
    Ok(format!("{node}: {writes} writes delayed by {delay_ms} ms each"))
}

/// Describes the difference between the setting that a node reports and the one that it was sent.
fn difference(node: &str, shown: Setting, given: Setting) -> Option<String> {
    let clock = (shown.offset_ms != given.offset_ms).then(|| {
        let (shown, given) = (Offset::millis(shown.offset_ms), Offset::millis(given.offset_ms));
        format!("the clock of {node} was at {shown} instead of {given}")
    });
    let (shown, given) = (shown.write_delay_ms, given.write_delay_ms);
    let disk = (shown != given)
        .then(|| format!("the disk of {node} delayed writes by {shown} ms instead of {given} ms"));
    clock.into_iter().chain(disk).reduce(|clock, disk| format!("{clock}, and {disk}"))
}

#[cfg(test)]
pub(super) mod tests;
