//! Operators that lose their leadership during a fault.

use std::{
    process::Command,
    time::{Duration, Instant, SystemTime},
};

use netsplit_e2e::{Cluster, http_get, until};

use crate::installed::{Installed, LEASE, PATIENCE, SHORT_SPLIT, checked_output, partition, split_brain};

/// How much longer than configured a fault may last when its operator is killed a second before its end. With
/// Chaos Mesh 2.8.3 it was 19 to 30 s.
const LATE: Duration = Duration::from_secs(3);

/// How long it may take until another operator leads after a graceful shutdown. This is less than the Lease's
/// 6 s.
const HANDOVER: Duration = Duration::from_secs(4);

/// How long a cut may stay incomplete if an operator is killed while applying it. With Chaos Mesh 2.8.3 this
/// was 24 s.
const HALF_CUT: Duration = Duration::from_secs(15);

/// The leader hangs during a fault; the other operator adopts the fault before its lease expires. When the
/// first one is resumed, it finds that it has lost leadership.
#[test]
fn of_two_operators_one_leads() {
    if !Cluster::is_ours_or("it stops processes of its pods") {
        return;
    }
    let here = Installed::own("two", &["replicas=2"]);
    here.quickstart();
    here.namespace.apply(&split_brain(Duration::from_secs(15)));
    here.until_fault_is("split-brain", "proven");
    let first = here.leader();
    let process = here.process(&first, "netsplit").to_string();
    checked_output(Command::new("kill").args(["-STOP", &process]));
    let hung = Instant::now();
    until("the other one leads", PATIENCE, || ![&first, ""].contains(&here.leader().as_str()));
    let second = here.leader();
    here.until_event("another operator began it");
    assert!(hung.elapsed() < LEASE, "the fault's lease had expired by then: {:?}", hung.elapsed());
    checked_output(Command::new("kill").args(["-CONT", &process]));

    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
    assert_eq!(here.leader(), second, "the resumed operator took leadership back");
    let leads = |pod: &str| {
        let mut address = here.address(pod);
        address.set_port(8080);
        http_get(address, "/metrics").is_some_and(|metrics| metrics.contains("\nnetsplit_operator_leader 1"))
    };
    assert_eq!((leads(&first), leads(&second)), (false, true));
    // The fault was adopted exactly once.
    let reasons = here.namespace.ok(&["get", "events", "--output=jsonpath={.items[*].reason}"]);
    assert_eq!(reasons.split(' ').filter(|reason| *reason == "Resumed").count(), 1, "{reasons}");
    assert_eq!(here.restarts(&first), "0", "the operator did not need a restart");

    // An operator that shuts down gracefully releases the Lease immediately.
    let began = Instant::now();
    here.namespace.ok(&["delete", "pod", &second, "--wait=false"]);
    until("another one leads", PATIENCE, || ![&second, ""].contains(&here.leader().as_str()));
    assert!(began.elapsed() < HANDOVER, "that took {:?}", began.elapsed());

    // An operator that is killed when only some agents have its cut leaves it incomplete.
    let unreachable = UnreachableAgent::begin(&here, "quickstart-validator-0");
    here.namespace.apply(&partition("half", "1h"));
    until("the others are cut off", PATIENCE, || {
        let rules = checked_output(&mut within(&here, "quickstart-validator-2", &["list", "sets"]));
        rules.contains(".from")
    });
    let process = here.process(&here.leader(), "netsplit").to_string();
    checked_output(Command::new("kill").args(["-KILL", &process]));
    let killed = Instant::now();
    drop(unreachable);
    here.until_fault_is("half", "proven");
    assert!(killed.elapsed() < HALF_CUT, "the cut was incomplete for {:?}", killed.elapsed());
}

/// A guard that drops all packets from operators to this pod's agent until it is dropped.
struct UnreachableAgent<'a>(&'a Installed<'a>, &'a str);

impl<'a> UnreachableAgent<'a> {
    fn begin(here: &'a Installed<'a>, pod: &'a str) -> Self {
        let drops = "add table ip no_operator; add chain ip no_operator input { type filter hook input priority 0; }; add rule ip no_operator input \
                     tcp sport 26610 drop";
        checked_output(&mut within(here, pod, &[drops]));
        Self(here, pod)
    }
}

impl Drop for UnreachableAgent<'_> {
    fn drop(&mut self) {
        checked_output(&mut within(self.0, self.1, &["delete table ip no_operator"]));
    }
}

/// Builds an `nft` command that runs in a pod's network namespace.
fn within(here: &Installed<'_>, pod: &str, arguments: &[&str]) -> Command {
    let mut nft = Command::new("nsenter");
    nft.arg(format!("--net=/proc/{}/ns/net", here.process(pod, "netsplit-node"))).arg("nft").args(arguments);
    nft
}

/// Parses a time as the API server writes it.
fn unix_time(text: &str) -> Duration {
    let printed = checked_output(Command::new("date").args(["--date", text, "+%s.%N"]));
    Duration::from_secs_f64(printed.trim().parse().unwrap_or_else(|_| panic!("{text:?} is no time")))
}

#[test]
fn a_fault_ends_in_time_though_its_operator_is_killed_just_before() {
    let here = Installed::own("killed", &[]);
    here.quickstart();
    here.namespace.apply(&split_brain(SHORT_SPLIT));
    here.until_fault_is("split-brain", "proven");
    let at =
        |field: &str| unix_time(&here.get("experiment/split-brain", &format!(".status.faults[0].{field}")));
    let ends = at("appliedAt") + SHORT_SPLIT;
    until("the fault is about to end", PATIENCE, || {
        SystemTime::UNIX_EPOCH.elapsed().expect("it is past 1970") + Duration::from_secs(1) >= ends
    });
    here.kill_operator();
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
    let late = at("healedAt").saturating_sub(ends);
    assert!(late < LATE, "the fault lasted {late:?} too long");
    let events = here.namespace.ok(&["get", "events"]);
    assert!(events.contains("another operator began it"), "{events}");
}
