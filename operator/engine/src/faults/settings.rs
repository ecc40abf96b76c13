//! Faults that are set in nodes over their admin sockets: the settings given to each node, and their proof.
//!
//! Two sources must agree on a clock: the offset that the node reports, and the times in its status and its
//! final blocks, compared with the observer's clock.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_backend::{
    CutState, NodeState, NodeStatus, Proof, Setting, SettingSeen, Settings, SettingsSeen,
};
use netsplit_observe::NodeView;
use netsplit_plan::{ClockFault, Effect, NodeFault, Offset, experiment::limits::CLOCK_MS};
use tokio::time::Instant;

use super::{Entries, Fault, FaultTable, RENEWALS, evidence::evidence};
use crate::unix_ms;

/// The newest setting given to a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Given {
    setting: Setting,
    at_ms: u64,
    /// When the node last reported, or was not running.
    read_at: Instant,
}

impl Given {
    fn now(setting: Setting) -> Self {
        Self { setting, at_ms: unix_ms(), read_at: Instant::now() }
    }

    fn is_set(&self) -> bool {
        self.setting != Setting::default()
    }
}

/// Adds the setting of one effect to those of other faults.
fn add(setting: &mut Setting, effect: &Effect<String>) {
    match effect {
        Effect::Clock(clock) => setting.offset_ms += clock.offset.as_millis(),
        Effect::Disk(disk) => setting.write_delay_ms += disk.delay_ms,
        Effect::Process(process) => {
            setting.disk_full |= process.what == NodeFault::FullDisk;
            setting.forget |= process.what == NodeFault::Join;
        }
        Effect::Cut(_) | Effect::Link(_) => {}
    }
}

/// The desired settings of all nodes; nodes without any are left out.
fn settings(active: &[Fault]) -> Settings {
    let mut all = Settings::new();
    for fault in active {
        for node in fault.nodes() {
            add(all.entry(node.clone()).or_default(), &fault.effect);
        }
    }
    all.retain(|_, setting| *setting != Setting::default());
    all
}

/// Nodes with a setting from an active fault, or from a healed one that is not confirmed to be unset.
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

/// Stores the settings that nodes were just given.
pub(super) fn record(entries: &mut Entries, concerned: &BTreeSet<String>, settings: &Settings) {
    let nodes: Vec<String> = concerned.iter().chain(entries.given.keys()).cloned().collect();
    for node in nodes {
        let setting = settings.get(&node).copied().unwrap_or_default();
        if entries.given.get(&node).is_none_or(|given| given.setting != setting) {
            entries.given.insert(node, Given::now(setting));
        }
    }
}

impl FaultTable {
    /// Without an admin socket the only such fault is `join`, and the backend does that.
    pub(super) fn settings(&self, active: &[Fault]) -> Settings {
        if self.book().has_admin { settings(active) } else { Settings::new() }
    }

    /// Excludes the times of these faults' nodes from every verdict.
    pub(super) fn doubt<'a>(&self, clocks: impl Iterator<Item = &'a ClockFault<String>>) -> Result<()> {
        for node in clocks.flat_map(|clock| &clock.nodes) {
            self.observer.get().context("the nodes are not observed yet")?.doubt(node);
        }
        Ok(())
    }

    /// Judges faults by the settings that nodes report; returns the ids of expired faults.
    pub(super) fn take_settings(
        &self,
        entries: &mut Entries,
        read: &SettingsSeen,
        nodes: &[NodeStatus],
        views: &[NodeView],
    ) -> Vec<String> {
        if !self.book().has_admin {
            return Vec::new();
        }
        let seen = Seen { read, nodes, views };
        let lost = seen.strays(&mut entries.given, self.lease);
        let loss = |fault: &Fault| {
            lost.iter().find(|(node, _)| fault.nodes().contains(node)).map(|(_, what)| what.clone())
        };
        let mut expired = Vec::new();
        for fault in &mut entries.active {
            let Some((proof, measured)) = seen.judge(&fault.effect, &entries.given) else { continue };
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
            fault.measured = measured;
            fault.take(evidence(fault, CutState::Active, proof));
        }
        for fault in entries.healed.iter_mut().filter(|fault| !fault.is_open()) {
            let Some((proof, _)) = seen.judge(&fault.effect, &entries.given) else { continue };
            // A node that answers late shows only after the heal that it had lost its setting.
            if let Some(what) = loss(fault).filter(|_| fault.violations.is_empty()) {
                fault.violate(what);
            }
            let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
            fault.evidence = Some(evidence(fault, state, proof));
        }
        expired
    }

    /// Unsets what a failed fault left behind, and drops nodes without settings.
    pub(super) async fn settle_settings(&self, entries: &mut Entries) {
        let desired = self.settings(&entries.active);
        let is_left = |(node, given): (&String, &Given)| {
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

    /// Nodes that lost their setting, each with a sentence about it.
    fn strays(&self, all: &mut BTreeMap<String, Given>, lease: Duration) -> Vec<(String, String)> {
        let mut lost = Vec::new();
        for (node, given) in all.iter_mut() {
            let is_up = |status: &NodeStatus| status.held.is_none() && status.state == NodeState::Running;
            let silent = given.read_at.elapsed();
            match self.read.get(node) {
                Some(seen) if seen.strayed => {
                    let what = difference(node, seen.setting(), given.setting);
                    let what = what.unwrap_or_else(|| format!("{node} lost its setting for a time"));
                    let what = format!(
                        "{what}: its lease ended before it was renewed, or another program changed it"
                    );
                    lost.push((node.clone(), what));
                }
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
                _ => given.read_at = Instant::now(),
            }
        }
        lost
    }

    /// Whether every node has its setting, and what was observed; `None` for effects that set nothing or are
    /// judged by the state of the nodes.
    fn judge(&self, effect: &Effect<String>, all: &BTreeMap<String, Given>) -> Option<(Proof, String)> {
        let judge: fn(&Self, &str, &Given, &SettingSeen) -> Result<String, String> = match effect {
            Effect::Clock(_) => Self::judge_clock,
            Effect::Disk(_) => |_, node, given, seen| judge_disk(node, given, seen),
            Effect::Cut(_) | Effect::Link(_) | Effect::Process(_) => return None,
        };
        let judged = effect.kind().nodes().iter().map(|node| {
            let given = all.get(node).ok_or_else(|| format!("nothing was set in {node}"))?;
            match self.reported(node, given)? {
                Some(seen) => judge(self, node, given, seen),
                None => Ok(format!("{node}: held by another fault")),
            }
        });
        Some(match judged.collect::<Result<Vec<String>, String>>() {
            Ok(words) => (Proof::Proven, words.join("; ")),
            Err(what) => (Proof::Unproven(what), String::new()),
        })
    }

    /// A node's report, which must match the given setting; `None` while another fault holds the node.
    fn reported(&self, node: &str, given: &Given) -> Result<Option<&SettingSeen>, String> {
        let status = self.status(node).ok_or_else(|| format!("{node} is not observed"))?;
        if status.held.is_some() {
            return Ok(None);
        }
        if status.state != NodeState::Running {
            return Err(format!("{node} does not run: {}", status.state));
        }
        let seen =
            self.read.get(node).ok_or_else(|| format!("the admin socket of {node} does not answer"))?;
        difference(node, seen.setting(), given.setting).map_or(Ok(Some(seen)), Err)
    }

    fn judge_clock(&self, node: &str, given: &Given, _: &SettingSeen) -> Result<String, String> {
        let view = self.views.iter().find(|view| view.name == node);
        let view = view.ok_or_else(|| format!("{node} is not observed"))?;
        let offset = Offset::millis(given.setting.offset_ms);
        // Only times from after the change count. A block may have been in flight.
        let status = view.clock.filter(|time| time.at_ms >= given.at_ms);
        let Some(status) = status else {
            return Err(format!("{node} has not reported a time since its clock was set"));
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

/// A slow disk is proven by a delayed write.
fn judge_disk(node: &str, given: &Given, seen: &SettingSeen) -> Result<String, String> {
    let (delay_ms, writes) = (given.setting.write_delay_ms, seen.node.delayed_writes);
    if delay_ms > 0 && writes == 0 {
        return Err(format!("{node} has not written to its log since its disk was slowed down"));
    }
    Ok(format!("{node}: {writes} writes delayed by {delay_ms} ms each"))
}

/// The difference between a node's setting and the one it was given.
fn difference(node: &str, shown: Setting, given: Setting) -> Option<String> {
    if shown.offset_ms != given.offset_ms {
        let (shown, given) = (Offset::millis(shown.offset_ms), Offset::millis(given.offset_ms));
        return Some(format!("the clock of {node} was at {shown} instead of {given}"));
    }
    let (shown, given) = (shown.write_delay_ms, given.write_delay_ms);
    (shown != given).then(|| format!("the disk of {node} delayed writes by {shown} ms instead of {given} ms"))
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{Hold, NodeReport};
    use netsplit_observe::ToldTime;
    use netsplit_plan::DiskFault;
    use netsplit_spec::FaultKind;

    use super::*;

    const AT: u64 = 100_000;

    fn clock(offset_ms: i64) -> Setting {
        Setting { offset_ms, ..Setting::default() }
    }

    fn given() -> Given {
        Given { setting: clock(2_000), at_ms: AT, read_at: Instant::now() }
    }

    fn status() -> NodeStatus {
        NodeStatus {
            name: "a-0".to_owned(),
            state: NodeState::Running,
            pid: Some(7),
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            held: None,
            runs: netsplit_backend::Runs::default(),
        }
    }

    fn view(status: (u64, i64), block: (u64, i64)) -> NodeView {
        let time = |(at_ms, lead_ms)| Some(ToldTime { at_ms, lead_ms });
        NodeView {
            name: "a-0".to_owned(),
            clock: time(status),
            block_clock: time(block),
            ..NodeView::default()
        }
    }

    fn reading(offset_ms: i64) -> SettingsSeen {
        [("a-0".to_owned(), report(offset_ms, false))].into()
    }

    fn report(offset_ms: i64, strayed: bool) -> SettingSeen {
        SettingSeen::new(NodeReport { offset_ms, ..Default::default() }, strayed)
    }

    fn judge(read: &SettingsSeen, status: &NodeStatus, view: &NodeView) -> Result<String, String> {
        let (nodes, views) = (std::slice::from_ref(status), std::slice::from_ref(view));
        let effect =
            Effect::Clock(ClockFault { nodes: vec!["a-0".to_owned()], offset: Offset::millis(2_000) });
        let all = BTreeMap::from([("a-0".to_owned(), given())]);
        let seen = Seen { read, nodes, views };
        match seen.judge(&effect, &all).unwrap() {
            (Proof::Proven, words) => Ok(words),
            (Proof::Unproven(what) | Proof::Violated(what), _) => Err(what),
        }
    }

    #[test]
    fn a_clock_is_proven_by_its_report_and_by_the_times_of_status_and_blocks() {
        let honest = view((AT + 100, 1_990), (AT + 400, 1_900));
        assert!(judge(&reading(2_000), &status(), &honest).is_ok());
        let early = view((AT + 100, 1_990), (AT + 100, 0));
        assert!(judge(&reading(2_000), &status(), &early).is_ok(), "the block was in flight");
        for (read, view, part) in [
            (reading(0), honest.clone(), "was at +0s instead of +2s"),
            (reading(2_000), view((AT - 1, 1_990), (AT + 400, 1_990)), "has not reported a time since"),
            (
                reading(2_000),
                view((AT + 1, 3), (AT + 400, 1_990)),
                "the status of a-0 has a time that is +3 ms off",
            ),
            (reading(2_000), view((AT + 1, 1_990), (AT + 400, -3)), "the newest block of a-0"),
            (SettingsSeen::new(), honest, "the admin socket of a-0 does not answer"),
        ] {
            let said = judge(&read, &status(), &view).unwrap_err();
            assert!(said.contains(part), "{part}: {said}");
        }
    }

    /// A node that a fault holds reports nothing; a node that ended by itself proves nothing.
    #[test]
    fn a_setting_is_not_judged_while_another_fault_holds_its_node() {
        let view = view((AT - 1, 0), (AT - 1, 0));
        let held = NodeStatus { held: Some(Hold::Killed), ..status() };
        assert!(judge(&SettingsSeen::new(), &held, &view).is_ok());
        let gone = NodeStatus { state: NodeState::Exited { code: Some(1), signal: None }, ..status() };
        assert!(judge(&SettingsSeen::new(), &gone, &view).unwrap_err().contains("does not run"));
    }

    /// Nodes that are held or down have time to report it.
    #[test]
    fn a_setting_that_strayed_or_is_not_reported_is_lost() {
        let lease = Duration::from_secs(15);
        let lost = |given: Given, read: &SettingsSeen, status: &NodeStatus| {
            let seen = Seen { read, nodes: std::slice::from_ref(status), views: &[] };
            let mut all = BTreeMap::from([("a-0".to_owned(), given)]);
            let lost = seen.strays(&mut all, lease);
            assert!(all["a-0"].read_at >= given.read_at);
            lost.into_iter().map(|(_, what)| what).next().unwrap_or_default()
        };
        let strayed = |offset_ms| [("a-0".to_owned(), report(offset_ms, true))].into();
        assert_eq!(lost(given(), &reading(2_000), &status()), "");
        assert!(
            lost(given(), &strayed(0), &status()).starts_with("the clock of a-0 was at +0s instead of +2s: ")
        );
        let healed = Given { setting: Setting::default(), ..given() };
        assert_eq!(lost(healed, &reading(0), &status()), "");
        assert!(lost(healed, &strayed(0), &status()).starts_with("a-0 lost its setting for a time: "));

        let long_ago = Instant::now().checked_sub(lease).unwrap();
        let unread = Given { read_at: long_ago, ..given() };
        assert_eq!(lost(given(), &SettingsSeen::new(), &status()), "");
        assert!(lost(unread, &SettingsSeen::new(), &status()).contains("its lease may have ended"));
        let held = NodeStatus { held: Some(Hold::Paused), ..status() };
        assert_eq!(lost(unread, &SettingsSeen::new(), &held), "");
        assert_eq!(lost(unread, &reading(2_000), &status()), "");
    }

    #[test]
    fn the_offsets_of_one_clock_add_up() {
        let fault = |name: &str, nodes: &[&str], ms| {
            let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
            let effect = Effect::Clock(ClockFault { nodes, offset: Offset::millis(ms) });
            Fault::new("e", name, effect, None)
        };
        let faults = [fault("x", &["a", "b"], 2_000), fault("y", &["a"], 500), fault("z", &["b"], -2_000)];
        assert_eq!(settings(&faults), Settings::from([("a".to_owned(), clock(2_500))]), "b is right");
    }

    #[test]
    fn a_slow_disk_is_proven_by_a_delayed_write() {
        let effect = Effect::Disk(DiskFault { nodes: vec!["a-0".to_owned()], delay_ms: 200 });
        let setting = settings(&[Fault::new("e", "slow", effect.clone(), None)])["a-0"];
        assert_eq!(setting, Setting { write_delay_ms: 200, ..Setting::default() });
        let all = BTreeMap::from([("a-0".to_owned(), Given { setting, ..given() })]);
        let judge = |setting, delayed_writes| {
            let report = NodeReport { setting: Some(setting), delayed_writes, ..NodeReport::default() };
            let read = [("a-0".to_owned(), SettingSeen::new(report, false))].into();
            let seen = Seen { read: &read, nodes: &[status()], views: &[] };
            seen.judge(&effect, &all).unwrap().0
        };
        assert_eq!(judge(setting, 1), Proof::Proven);
        assert!(matches!(judge(setting, 0), Proof::Unproven(_)), "it has not written yet");
        assert!(matches!(judge(Setting::default(), 0), Proof::Unproven(_)));
    }

    #[test]
    fn a_full_disk_is_set_in_its_nodes() {
        let effect = Effect::of(&FaultKind::FullDisk { disk: vec!["a-0".to_owned()], full: true }, None);
        let setting = settings(&[Fault::new("e", "full", effect, None)])["a-0"];
        assert_eq!(setting, Setting { disk_full: true, ..Setting::default() });
    }
}
