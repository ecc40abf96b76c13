//! An operator that loses its API server during a fault.

use std::time::{Duration, Instant};

use netsplit_e2e::{Cluster, until};

use crate::{
    alone,
    installed::{Installed, PATIENCE, SHORT_LEASE, SHORT_LEASE_OVER, height_at, partition, split_brain},
};

/// The slot of this scenario's own cluster, which it needs because it stops the API server.
const SLOT: u8 = 13;

/// How long the API server is stopped. This is longer than the leader's Lease and a fault's lease together.
const AWAY: Duration = Duration::from_secs(20);

/// A guard that keeps the cluster's API server stopped until it is dropped.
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
    // The first fault is the example's, extended beyond the outage. The second is a manual fault.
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
    here.assert_chain_makes_progress("after");
    assert_eq!(here.restarts(&here.leader()), "0", "the operator did not need a restart");
}
