//! Operators that lose their leadership during a fault.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use netsplit_e2e::{Cluster, http_get, until};

use crate::{
    alone,
    installed::{
        Installed, LEASE, PATIENCE, SHORT_LEASE, SHORT_LEASE_OVER, demand, height_at, partition, split_brain,
    },
};

/// A cluster of its own, since its API server is stopped.
const SLOT: u8 = 13;

/// How long it is stopped: longer than the leader's lease and a fault's together.
const AWAY: Duration = Duration::from_secs(20);

/// How long it may take until another operator leads after an orderly end: below the 6 s of the Lease.
const HANDOVER: Duration = Duration::from_secs(4);

/// How long a cut may be incomplete when an operator is killed while it applies it: with Chaos Mesh 2.8.3
/// that was 24 s.
const HALF_CUT: Duration = Duration::from_secs(15);

/// The API server of the cluster is stopped until this is dropped.
struct Outage<'a>(&'a Cluster);

impl<'a> Outage<'a> {
    fn begin(cluster: &'a Cluster) -> Self {
        cluster.part("stop", "apiserver");
        Self(cluster)
    }
}

impl Drop for Outage<'_> {
    fn drop(&mut self) {
        self.0.part("start", "apiserver");
        until("the API server answers again", PATIENCE, || {
            self.0.kubectl(&["get", "--raw", "/readyz"]).output().is_ok_and(|answer| answer.status.success())
        });
    }
}

/// Without its API server the operator can neither read requests nor write its state. It lets the faults
/// expire, and reports that once the API server is back.
#[test]
fn faults_expire_and_runs_are_invalid_when_the_api_server_is_down() {
    if !Cluster::is_ours_or("it stops its API server") {
        return;
    }
    let alone = alone();
    let cluster = Cluster::up(SLOT).unwrap_or_else(|why| panic!("{why}"));
    let here = Installed::on(&cluster, alone, "away", &[SHORT_LEASE]);
    here.quickstart();
    let node = here.address("quickstart-validator-0");
    // The example's fault, but longer than the outage; and a fault without expectations.
    here.namespace.apply(&split_brain(Duration::from_hours(1)));
    here.until_fault_is("split-brain", "proven");
    here.namespace.apply(&partition("cut", "1h"));
    here.until_fault_is("cut", "proven");
    let stalled = height_at(node).expect("the node answers");

    let outage = Outage::begin(here.cluster);
    let began = Instant::now();
    until("blocks become final again", SHORT_LEASE_OVER, || height_at(node) > Some(stalled + 2));
    until("the outage was long enough", AWAY, || began.elapsed() >= AWAY);
    drop(outage);

    for name in ["split-brain", "cut"] {
        let (phase, status) = here.verdict(name);
        assert_eq!(phase, "Invalid", "{name}: {status}");
        let reason = here.get(&format!("experiment/{name}"), ".status.reasons[0]");
        assert!(
            reason.contains("no operator renewed it for") && reason.contains("its lease of 10 s expired"),
            "{name}: {reason}"
        );
    }
    here.the_chain_lives("after");
    assert_eq!(restarts(&here, &leader(&here)), "0", "the operator did not need a restart");
}

fn restarts(here: &Installed<'_>, pod: &str) -> String {
    here.get(&format!("pod/{pod}"), ".status.containerStatuses[0].restartCount")
}

/// The pod of the leader, by its Lease.
fn leader(here: &Installed<'_>) -> String {
    let holder = here.get("lease/netsplit-operator", ".spec.holderIdentity");
    // The pod's name, and a suffix for the process.
    holder.rsplit_once('-').map(|(pod, _)| pod.to_owned()).unwrap_or_default()
}

/// The leader hangs during a fault; the other operator adopts the fault before its lease expires. When the
/// first one is resumed, it finds that it has lost leadership.
#[test]
fn of_two_operators_one_leads() {
    if !Cluster::is_ours_or("it stops processes of its pods") {
        return;
    }
    let here = Installed::with("two", &["replicas=2"]);
    here.quickstart();
    here.namespace.apply(&split_brain(Duration::from_secs(15)));
    here.until_fault_is("split-brain", "proven");
    let first = leader(&here);
    let process = here.process(&first, "netsplit").to_string();
    demand(Command::new("kill").args(["-STOP", &process]));
    let hung = Instant::now();
    until("the other one leads", PATIENCE, || ![&first, ""].contains(&leader(&here).as_str()));
    let second = leader(&here);
    here.until_event("another operator began it");
    assert!(hung.elapsed() < LEASE, "the fault's lease had expired by then: {:?}", hung.elapsed());
    demand(Command::new("kill").args(["-CONT", &process]));

    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
    assert_eq!(leader(&here), second, "the resumed operator took leadership back");
    let leads = |pod: &str| {
        let mut address = here.address(pod);
        address.set_port(8080);
        http_get(address, "/metrics").is_some_and(|metrics| metrics.contains("\nnetsplit_operator_leader 1"))
    };
    assert_eq!((leads(&first), leads(&second)), (false, true));
    // The fault was adopted exactly once.
    let reasons = here.namespace.ok(&["get", "events", "--output=jsonpath={.items[*].reason}"]);
    assert_eq!(reasons.split(' ').filter(|reason| *reason == "Resumed").count(), 1, "{reasons}");
    assert_eq!(restarts(&here, &first), "0", "the operator did not need a restart");

    // An operator that is asked to end releases the Lease at once.
    let began = Instant::now();
    here.namespace.ok(&["delete", "pod", &second, "--wait=false"]);
    until("another one leads", PATIENCE, || ![&second, ""].contains(&leader(&here).as_str()));
    assert!(began.elapsed() < HANDOVER, "that took {:?}", began.elapsed());

    // An operator that is killed when only some agents have its cut leaves it incomplete.
    let unreachable = UnreachableAgent::begin(&here, "quickstart-validator-0");
    here.namespace.apply(&partition("half", "1h"));
    until("the others are cut off", PATIENCE, || {
        let rules = demand(&mut within(&here, "quickstart-validator-2", &["list", "sets"]));
        rules.contains(".from")
    });
    let process = here.process(&leader(&here), "netsplit").to_string();
    demand(Command::new("kill").args(["-KILL", &process]));
    let killed = Instant::now();
    drop(unreachable);
    here.until_fault_is("half", "proven");
    assert!(killed.elapsed() < HALF_CUT, "the cut was incomplete for {:?}", killed.elapsed());
}

/// The agent of this pod gets no packet from any operator until this is dropped.
struct UnreachableAgent<'a>(&'a Installed<'a>, &'a str);

impl<'a> UnreachableAgent<'a> {
    fn begin(here: &'a Installed<'a>, pod: &'a str) -> Self {
        let drops = "add table ip no_operator; add chain ip no_operator input { type filter hook input priority 0; }; add rule ip no_operator input \
                     tcp sport 26610 drop";
        demand(&mut within(here, pod, &[drops]));
        Self(here, pod)
    }
}

impl Drop for UnreachableAgent<'_> {
    fn drop(&mut self) {
        demand(&mut within(self.0, self.1, &["delete table ip no_operator"]));
    }
}

/// `nft` in the network of a pod.
fn within(here: &Installed<'_>, pod: &str, arguments: &[&str]) -> Command {
    let mut nft = Command::new("nsenter");
    nft.arg(format!("--net=/proc/{}/ns/net", here.process(pod, "netsplit-node"))).arg("nft").args(arguments);
    nft
}
