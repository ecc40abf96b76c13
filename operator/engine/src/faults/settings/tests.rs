//! Tests of the proofs of faults that change a setting in a node.

use netsplit_backend::{NodeReport, ProcessFault};
use netsplit_observe::ReportedTime;
use netsplit_plan::DiskFault;
use netsplit_spec::FaultKind;

use super::*;

const AT: u64 = 100_000;

fn clock(offset_ms: i64) -> Setting {
    Setting { offset_ms, ..Setting::default() }
}

fn given() -> SentSetting {
    SentSetting { at_ms: AT, ..SentSetting::now(clock(2_000)) }
}

pub fn status() -> NodeStatus {
    NodeStatus {
        name: "a-0".to_owned(),
        state: NodeState::Running,
        pid: Some(7),
        address: std::net::Ipv4Addr::LOCALHOST.into(),
        restarts: 0,
        paused: false,
        suspension: None,
        runs: netsplit_backend::Runs::default(),
    }
}

fn view(status: (u64, i64), block: (u64, i64)) -> NodeView {
    let time = |(at_ms, lead_ms)| Some(ReportedTime { at_ms, lead_ms });
    NodeView { name: "a-0".to_owned(), clock: time(status), block_clock: time(block), ..NodeView::default() }
}

fn reading(offset_ms: i64) -> SettingsSeen {
    [("a-0".to_owned(), report(offset_ms, false))].into()
}

fn report(offset_ms: i64, strayed: bool) -> SettingSeen {
    let setting = Some(Setting { offset_ms, ..Setting::default() });
    SettingSeen::new(NodeReport { offset_ms, setting, ..Default::default() }, strayed)
}

fn judge(read: &SettingsSeen, status: &NodeStatus, view: &NodeView) -> Result<String, String> {
    judge_after(&mut BTreeMap::new(), read, status, view)
}

fn judge_after(
    measured: &mut BTreeMap<String, String>,
    read: &SettingsSeen,
    status: &NodeStatus,
    view: &NodeView,
) -> Result<String, String> {
    let effect = Effect::Clock(ClockFault { nodes: vec!["a-0".to_owned()], offset: Offset::millis(2_000) });
    let all = BTreeMap::from([("a-0".to_owned(), given())]);
    let seen = Seen { read, nodes: std::slice::from_ref(status), views: std::slice::from_ref(view) };
    match seen.judge(&effect, &all, measured).unwrap() {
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

/// A node that a fault has suspended reports nothing. A node that exited by itself proves nothing.
#[test]
fn a_setting_is_not_judged_while_another_fault_suspends_its_node() {
    let view = view((AT - 1, 0), (AT - 1, 0));
    let suspended = NodeStatus { suspension: Some(ProcessFault::Killed), ..status() };
    assert!(judge(&SettingsSeen::new(), &suspended, &view).is_ok());
    let gone = NodeStatus { state: NodeState::Exited { code: Some(1), signal: None }, ..status() };
    assert!(judge(&SettingsSeen::new(), &gone, &view).unwrap_err().contains("is not running"));
}

#[test]
fn the_evidence_of_a_suspended_node_is_its_last_measurement() {
    let view = view((AT + 100, 1_990), (AT + 400, 1_900));
    let suspended = NodeStatus { suspension: Some(ProcessFault::Paused), ..status() };
    let mut measured = BTreeMap::new();
    let [before, running, after] = [&suspended, &status(), &suspended]
        .map(|status| judge_after(&mut measured, &reading(2_000), status, &view).unwrap());
    assert_eq!(before, "a-0: not measured while another fault suspended it");
    assert!(running.contains("+1990 ms off") && after == running, "{running}; {after}");
}

#[test]
fn a_setting_is_not_proven_before_each_of_its_nodes_was_measured() {
    let effect = Effect::Disk(DiskFault { nodes: vec!["a-0".to_owned()], delay_ms: 200 });
    let mut fault = Fault::new("e", "slow", effect, None);
    assert!(!fault.require_measurements(Proof::Proven).is_proven());
    assert!(fault.observed().is_proof_pending);
    let healed = Fault { healed_at_ms: Some(AT), ..fault.clone() }.observed();
    assert!(!healed.proven && !healed.is_proof_pending, "{healed:?}");
    fault.measured_by_node.insert("a-0".to_owned(), "one delayed write".to_owned());
    assert!(fault.require_measurements(Proof::Proven).is_proven());
    assert!(!fault.observed().is_proof_pending);
}

/// Nodes that are suspended or down get more time to report their setting.
#[test]
fn a_setting_that_strayed_or_is_not_reported_is_lost() {
    let lease = Duration::from_secs(15);
    let lost = |given: SentSetting, read: &SettingsSeen, status: &NodeStatus| {
        let seen = Seen { read, nodes: std::slice::from_ref(status), views: &[] };
        let mut all = BTreeMap::from([("a-0".to_owned(), given)]);
        let lost = seen.lost_settings(&mut all, lease, Instant::now());
        assert!(all["a-0"].read_at >= given.read_at);
        lost.into_iter().map(|(_, what)| what).next().unwrap_or_default()
    };
    let strayed = |offset_ms| [("a-0".to_owned(), report(offset_ms, true))].into();
    assert_eq!(lost(given(), &reading(2_000), &status()), "");
    assert!(
        lost(given(), &strayed(0), &status()).starts_with("the clock of a-0 was at +0s instead of +2s: ")
    );
    let healed = SentSetting { setting: Setting::default(), ..given() };
    assert_eq!(lost(healed, &reading(0), &status()), "");
    assert!(lost(healed, &strayed(0), &status()).starts_with("a-0 lost its setting for a time: "));

    let long_ago = Instant::now().checked_sub(lease).unwrap();
    let unread = SentSetting { read_at: long_ago, ..given() };
    assert_eq!(lost(given(), &SettingsSeen::new(), &status()), "");
    assert!(lost(unread, &SettingsSeen::new(), &status()).contains("its lease may have ended"));
    let suspended = NodeStatus { suspension: Some(ProcessFault::Paused), ..status() };
    assert_eq!(lost(unread, &SettingsSeen::new(), &suspended), "");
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
    let all = BTreeMap::from([("a-0".to_owned(), SentSetting { setting, ..given() })]);
    let judge = |setting, delayed_writes| {
        let report = NodeReport { setting: Some(setting), delayed_writes, ..NodeReport::default() };
        let read = [("a-0".to_owned(), SettingSeen::new(report, false))].into();
        let seen = Seen { read: &read, nodes: &[status()], views: &[] };
        seen.judge(&effect, &all, &mut BTreeMap::new()).unwrap().0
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

#[test]
fn the_loss_of_two_settings_names_both() {
    let said = difference("a-0", Setting::default(), Setting { write_delay_ms: 9, ..clock(2_000) }).unwrap();
    assert!(said.contains("instead of +2s, and the disk") && said.ends_with("instead of 9 ms"), "{said}");
}
