//! Scenarios in which an experiment shifts the wall clocks of nodes.

use std::{
    net::SocketAddr,
    ops::RangeInclusive,
    os::unix::fs::MetadataExt as _,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use netsplit_e2e::{Testnet, exit, until};
use netsplit_proto::{
    admin::{GetClockRequest, NodeFaults, admin_client::AdminClient},
    node::{GetStatusRequest, StreamBlocksRequest, node_client::NodeClient},
};
use tokio::{runtime::Runtime, time::timeout};
use tonic::transport::Endpoint;

use super::Place;

/// The timeout for one response from a running node.
const ANSWER: Duration = Duration::from_secs(2);

fn testnet(name: &str) -> Testnet {
    Testnet { load: 20, ..Testnet::new(name) }
}

fn experiment(testnet: &str, faults: &[&str], expect: &[&str]) -> String {
    let list = |items: &[&str]| format!("    - {}\n", items.join("\n    - "));
    format!(
        "{}---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: clocks}}\nspec:\n  \
         testnet: {testnet}\n  baseline: 2s\n  settle: 1s\n  faults:\n{}  expect:\n{}",
        self::testnet(testnet).yaml(),
        list(faults),
        list(expect)
    )
}

/// An independent client that reads a node's time from its API, as a user would.
pub struct Witness(Runtime);

impl Witness {
    pub fn new() -> Self {
        Self(tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime"))
    }

    /// Returns how far the clock of the node with this API is ahead of ours, or `None` if the node does not
    /// answer. This is a range, because the node may read its clock at any moment of the call.
    pub fn lead_ms(&self, api: SocketAddr) -> Option<RangeInclusive<i64>> {
        let now =
            || SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis() as i64;
        let asked = now();
        let ask = async {
            let mut client = NodeClient::connect(format!("http://{api}")).await.ok()?;
            client.get_status(GetStatusRequest {}).await.ok().map(|status| status.into_inner().time_ms)
        };
        // `timeout` has to be called within the runtime.
        let time = self.0.block_on(async { timeout(ANSWER, ask).await }).ok()?? as i64;
        Some(time - now()..=time - asked)
    }

    pub fn is_at(&self, api: SocketAddr, wanted_ms: i64) -> bool {
        self.lead_ms(api).is_some_and(|lead| (lead.start() - 50..=lead.end() + 50).contains(&wanted_ms))
    }

    /// Returns the largest amount by which a block's timestamp was ahead of the time at which the node
    /// finalized it, among the final blocks up to height `last`.
    fn furthest_ahead_ms(&self, api: SocketAddr, last: u64) -> i64 {
        self.0.block_on(async {
            let mut client = NodeClient::connect(format!("http://{api}")).await.expect("the node answers");
            let request = StreamBlocksRequest { from_height: 1, include_transactions: false };
            let mut blocks = client.stream_blocks(request).await.expect("a stream").into_inner();
            let mut most = i64::MIN;
            for _ in 0..last {
                let block = blocks.message().await.expect("a block").expect("another block");
                most = most.max(block.time_ms as i64 - block.final_at_ms as i64);
            }
            most
        })
    }
}

/// One validator's clock is two seconds ahead, and stays so after a kill. Another validator's clock is
/// further ahead than a block's time may be, so its proposals are refused while the others continue.
pub fn a_clock_offset_is_proven_and_blocks_from_the_future_are_refused(place: &impl Place) {
    let (lab, witness) = (place.lab(), Witness::new());
    let faults = [
        "{name: skew, at: 2s, for: 9s, clock: [validator-0], offset: 2s}",
        "{name: crash, at: 4s, for: 2s, kill: [validator-0]}",
        "{name: late, at: 2s, for: 4s, clock: [validator-1], offset: -1500ms}",
        "{name: far, at: 11s, for: 5s, clock: [validator-2], offset: 1m}",
    ];
    let expect =
        ["progress: {within: 1m}", "recover: {within: 1m, after: far}", "agreement: {}", "validity: {}"];
    let file = lab.write("clocks.yaml", &experiment("clocks", &faults, &expect));
    let plan = lab.ok(&["run", &file, "--dry-run"]);
    assert!(
        plan.contains("  validator-0: clock +2s") && plan.contains("  validator-1: clock -1s500ms"),
        "{plan}"
    );
    lab.ok(&["up", "-f", &lab.write("testnet.yaml", &testnet("clocks").yaml()), "--detach"]);
    let socket = place.admin_socket("clocks", "validator-0").metadata().expect("there is a socket");
    let found = (socket.mode() & 0o777, socket.uid(), socket.gid());
    assert_eq!(found, place.admin_rights(), "{:o}", found.0);

    // An offset lasts only seconds, and a command can take that long, so only the witness is used during the
    // run.
    let before = lab.status("clocks");
    let api = |node: &str| place.api(before.node(node));
    let until_at = |node: &str, wanted_ms| {
        until(&format!("{node} is {wanted_ms} ms ahead"), place.limit(), || {
            witness.is_at(api(node), wanted_ms)
        });
    };
    let run = lab.start(&["run", &file, "--json"]);
    until_at("validator-0", 2_000);
    until("validator-0 is killed", place.limit(), || witness.lead_ms(api("validator-0")).is_none());
    until_at("validator-0", 2_000);
    until_at("validator-0", 0);
    until_at("validator-2", 60_000);
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
    assert!(outcome.faults.iter().all(|fault| fault.proven && fault.links == 0), "{:?}", outcome.faults);
    let skew = outcome.faults.iter().find(|fault| fault.id == "clocks/skew").expect("it is in the outcome");
    assert!(skew.evidence.starts_with("validator-0: clock reports +2s, "), "{skew:?}");
    until_at("validator-2", 0);
    // The blocks of validator-0 had timestamps in the future, but within the allowed limit.
    let status = lab.status("clocks");
    let other = status.node("validator-3");
    let ahead = witness.furthest_ahead_ms(place.api(other), other.final_height);
    assert!((1_000..=2_500).contains(&ahead), "a block was {ahead} ms ahead");
    let log = lab.ok(&["logs", "validator-3"]);
    assert!(log.contains("more than 10000 ms ahead of this node's clock"), "{log}");
    lab.ok(&["down"]);
    place.nothing_left();
}

/// The node's clock is reset to the correct time while the fault should still shift it.
pub fn a_clock_that_is_reset_from_outside_makes_the_run_invalid(place: &impl Place) {
    let (lab, witness) = (place.lab(), Witness::new());
    let faults = ["{name: skew, at: 2s, for: 30s, clock: [validator-0], offset: -2s}"];
    let file = lab.write("righted.yaml", &experiment("righted", &faults, &["agreement: {}"]));
    let mut run = lab.start(&["run", &file, "--json"]);
    run.wait_for("skew proven", place.limit());
    let socket = format!("unix://{}", place.admin_socket("righted", "validator-0").display());
    let endpoint = Endpoint::from_shared(socket).expect("an address");
    let mut admin = AdminClient::new(witness.0.block_on(endpoint.connect()).expect("a node"));
    // A renewal reads the clock and then sets it, and would overwrite a reset between the two before it had
    // any effect. So the reset follows a renewal, when the next one is seconds away.
    let mut earlier_ms = u64::MAX;
    until("the lease is renewed", place.limit(), || {
        let clock = witness.0.block_on(admin.get_clock(GetClockRequest {})).expect("the node answers");
        let left_ms = clock.into_inner().lease_left_ms;
        left_ms > std::mem::replace(&mut earlier_ms, left_ms)
    });
    witness.0.block_on(admin.set_clock(NodeFaults::default())).expect("it is set");
    let (code, outcome) = run.verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
    assert!(
        outcome.words().contains("the clock of validator-0 was at +0s instead of -2s"),
        "{}",
        outcome.words()
    );
    place.nothing_left();
}
