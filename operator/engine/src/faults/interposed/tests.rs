//! Tests of the proofs of faults that listeners apply.

use netsplit_backend::interposer::protocol::{ClockReading, Features, Loss};
use netsplit_plan::experiment::Reason;
use netsplit_spec::FaultKind;

use super::*;
use crate::faults::{settings::tests::status, shutdowns::can_begin};

/// Returns a node that has had one power loss, which overflowed its undo log, and five failed calls.
fn node(change: impl FnOnce(&mut Evidence)) -> [NodeStatus; 1] {
    let mut evidence = Evidence {
        power_losses: 1,
        loss_causes: vec![Cause::new(CauseKind::UndoLogFull, "wal")],
        ..Evidence::default()
    };
    evidence.status.features = Features { disk: true, clock: true };
    evidence.status.counts.syncs = 3;
    evidence.status.counts.io_errors = 5;
    evidence.status.counts.failed_syncs = 5;
    evidence.status.loss = Some(Loss { names: NameRules::Journal, torn_seed: None, lost: Vec::new() });
    change(&mut evidence);
    let mut status = status();
    status.runs.interposed = Some(evidence);
    [status]
}

fn names() -> Vec<String> {
    vec!["a-0".to_owned()]
}

fn prepared(kind: &FaultKind) -> Fault {
    let mut fault = Fault::new("e", "f", Effect::of(kind, None), None);
    prepare(&mut fault, &node(|_| {})).unwrap();
    fault
}

fn power_off() -> Fault {
    prepared(&FaultKind::PowerOff { power_off: names(), torn: false })
}

fn lose_power(evidence: &mut Evidence) {
    evidence.power_losses += 1;
    evidence.loss_causes.clear();
}

fn proves_power_off(fault: &mut Fault, nodes: &[NodeStatus]) -> bool {
    note_power_losses(fault, nodes);
    require_power_losses(fault, nodes, Proof::Proven).is_proven() && fault.violations.is_empty()
}

fn proves(fault: &mut Fault, sent: Setting, nodes: &[NodeStatus]) -> bool {
    judge_setting(fault, &[("a-0".to_owned(), sent)].into(), nodes).unwrap().0.is_proven()
}

fn reasons(fault: &Fault) -> Vec<Reason> {
    fault.interposed.problems.iter().map(|problem| problem.reason.clone()).collect()
}

#[test]
fn only_a_new_power_loss_proves_a_power_off() {
    let adopted = Fault { interposed: Interposed::adopted([("a-0".to_owned(), 1)].into()), ..power_off() };
    for mut fault in [power_off(), adopted] {
        assert!(!proves_power_off(&mut fault, &node(|_| {})));
        assert!(proves_power_off(&mut fault, &node(lose_power)));
        assert_eq!(fault.measured, "a-0 lost nothing (renames: journal)");
    }
}

#[test]
fn a_power_off_is_not_proven_without_writes_or_with_a_cause() {
    let idle = node(|evidence| {
        lose_power(evidence);
        evidence.status.counts.syncs = 0;
    });
    assert!(!proves_power_off(&mut power_off(), &idle));
    let shared = node(|evidence| {
        lose_power(evidence);
        evidence.status.causes =
            [CauseKind::SharedFile, CauseKind::ClockNotShifted].map(|kind| Cause::new(kind, "x")).into();
    });
    for nodes in [shared, node(|evidence| evidence.power_losses += 1)] {
        let mut fault = power_off();
        assert!(!proves_power_off(&mut fault, &nodes));
        assert_eq!(reasons(&fault), [Reason::DiskNotTracked]);
    }
}

#[test]
fn a_fault_is_refused_without_a_listener_that_can_apply_it() {
    let refusal = |nodes: &[NodeStatus]| prepare(&mut power_off(), nodes).unwrap_err().to_string();
    assert!(refusal(&[status()]).contains("`spec.interpose.disk: true`"));
    assert!(refusal(&node(|evidence| evidence.status.features.disk = false)).contains("no listener"));
    assert!(
        refusal(&node(|evidence| evidence.unsupported = Some("Linux 5.10".to_owned())))
            .ends_with("Linux 5.10")
    );
}

#[test]
fn a_failing_disk_is_proven_by_new_errors_and_is_over_once_its_node_runs() {
    let sent = Setting { fail_syncs: true, ..Setting::default() };
    let failing = |errors| {
        node(|evidence| {
            evidence.status.fault.fail_syncs = true;
            evidence.status.counts.io_errors = errors;
            evidence.status.counts.failed_syncs = errors;
            evidence.status.failed_files = vec!["data/wal".into()];
        })
    };
    let mut fault = prepared(&FaultKind::FailingDisk { disk: names(), errors: DiskErrors::Syncs });
    assert!(!proves(&mut fault, sent, &node(|_| {})) && !fault.observed().is_proof_pending);
    assert!(!proves(&mut fault, sent, &failing(5)) && fault.observed().is_proof_pending);
    assert!(proves(&mut Fault { was_proven: true, ..fault.clone() }, sent, &failing(5)), "it was adopted");
    assert!(proves(&mut fault, sent, &failing(7)));
    assert_eq!(fault.measured_by_node["a-0"], "a-0: 2 calls failed with EIO, for data/wal");
    fault.healed_at_ms = Some(1);
    let down = node(|_| {}).map(|status| NodeStatus { state: NodeState::Starting, ..status });
    let is_over =
        [failing(7), down, node(|_| {})].map(|nodes| proves(&mut fault, Setting::default(), &nodes));
    assert_eq!(is_over, [false, false, true]);
}

#[test]
fn failed_calls_do_not_make_up_for_a_file_that_a_disk_fault_does_not_reach() {
    let nodes = node(|evidence| {
        evidence.status.fault.fail_writes = true;
        evidence.status.counts.io_errors = 9;
        evidence.status.causes = vec![Cause::new(CauseKind::DiskBypassed, "/srv/db")];
    });
    let mut fault = prepared(&FaultKind::FailingDisk { disk: names(), errors: DiskErrors::All });
    proves(&mut fault, setting_of(&evidence_of(&nodes, "a-0").unwrap().status), &nodes);
    assert_eq!(reasons(&fault), [Reason::DiskNotTracked]);
}

#[test]
fn a_shifted_clock_is_proven_by_a_reading_with_its_offset() {
    let sent = Setting { offset_ms: 2_000, ..Setting::default() };
    let read = |set_ms, offset_ms| {
        node(|evidence| {
            evidence.status.offset_ms = set_ms;
            evidence.status.readings = vec![ClockReading { pid: 7, at_ms: 1, offset_ms }];
        })
    };
    let mut fault = prepared(&FaultKind::Clock { clock: names(), offset: Offset::millis(2_000) });
    let proofs =
        [read(0, 2_000), read(2_000, 500), read(2_000, 2_000)].map(|nodes| proves(&mut fault, sent, &nodes));
    assert_eq!(proofs, [false, false, true]);
    fault.healed_at_ms = Some(1);
    let missed = node(|evidence| evidence.status.causes = vec![Cause::new(CauseKind::ClockNotShifted, "sh")]);
    proves(&mut fault, Setting::default(), &missed);
    assert_eq!(reasons(&fault), [Reason::ClockNotShifted]);
}

#[test]
fn the_time_of_a_power_off_begins_after_its_power_loss() {
    let mut fault = power_off();
    let begins = [node(|_| {}), node(lose_power)].map(|nodes| {
        let down = nodes
            .map(|status| NodeStatus { state: NodeState::Exited { code: None, signal: Some(9) }, ..status });
        note_power_losses(&mut fault, &down);
        can_begin(&fault, &down)
    });
    assert_eq!(begins, [false, true]);
}

#[test]
fn overlapping_disk_errors_are_each_proven_by_their_own_calls() {
    let sent = Setting { fail_writes: true, fail_syncs: true, ..Setting::default() };
    for is_sync in [false, true] {
        let nodes = node(|evidence| {
            evidence.status.fault.fail_writes = true;
            evidence.status.fault.fail_syncs = true;
            evidence.status.counts.io_errors += 1;
            evidence.status.counts.failed_syncs += u64::from(is_sync);
        });
        let proofs = [DiskErrors::Writes, DiskErrors::Syncs, DiskErrors::All].map(|errors| {
            proves(&mut prepared(&FaultKind::FailingDisk { disk: names(), errors }), sent, &nodes)
        });
        assert_eq!(proofs, [!is_sync, is_sync, true]);
    }
}
