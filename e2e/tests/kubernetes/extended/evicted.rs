//! A pod that is evicted comes back as the same node, with its data and behind the same cut.

use std::{
    io::Write as _,
    net::{IpAddr, SocketAddr},
    process::{Child, Command, Stdio},
};

use netsplit_e2e::{Cluster, Edit as _, http_get, until, until_some};

use crate::installed::{Installed, PATIENCE, checked_output, height_at, manual_fault, quickstart};

const ALONE: &str = "validator-0";
const OTHERS: [&str; 5] = ["validator-1", "validator-2", "validator-3", "full-0", "full-1"];
const PEER_PORT: u16 = 26600;
/// The agent's HTTP port: `/startup` says whether the node may start.
const AGENT_PORT: u16 = 26605;

/// Evicts a pod by the Eviction API, as `kubectl drain` and autoscalers do.
fn evict(here: &Installed<'_>, pod: &str) {
    let mut eviction = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    let namespace = &here.namespace.name;
    write!(
        eviction,
        "{{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",\"metadata\":{{\"name\":{pod:?},\"namespace\":{namespace:?}}}}}"
    )
    .expect("a temporary file can be written");
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction");
    let file = eviction.path().to_string_lossy().into_owned();
    here.namespace.ok(&["create", "--raw", &path, "--filename", &file]);
}

/// A counter of the packets that pass a pod's agent and reach its node, except those from the specified
/// addresses.
struct Counter(u32);

impl Counter {
    fn new(here: &Installed<'_>, pod: &str, process: &str, others: &[String]) -> Self {
        let this = Self(here.process(pod, process));
        let others = [&["127.0.0.1".to_owned()], others].concat().join(", ");
        let mut nft = this.nft(&["--file", "-"]).stdin(Stdio::piped()).spawn().expect("nft can be started");
        let rules = format!(
            "table ip e2e {{\n chain crossed {{\n  type filter hook input priority 0;\n  ip saddr {{ {others} }} accept\n  \
             tcp sport {PEER_PORT} counter\n  tcp dport {PEER_PORT} counter\n  udp sport {PEER_PORT} counter\n  \
             udp dport {PEER_PORT} counter\n }}\n}}\n"
        );
        nft.stdin.take().expect("it is a pipe").write_all(rules.as_bytes()).expect("nft reads");
        assert!(nft.wait().expect("it is a child").success(), "{rules}");
        this
    }

    /// Builds an `nft` command that runs in the pod's network namespace.
    fn nft(&self, arguments: &[&str]) -> Command {
        let mut nft = Command::new("nsenter");
        nft.arg(format!("--net=/proc/{}/ns/net", self.0)).arg("nft").args(arguments);
        nft
    }

    fn packets(&self) -> u64 {
        let rules = checked_output(&mut self.nft(&["list", "table", "ip", "e2e"]));
        let words: Vec<&str> = rules.split_whitespace().collect();
        let counts = words.windows(2).filter(|pair| pair[0] == "packets");
        counts.map(|pair| pair[1].parse::<u64>().unwrap_or_else(|_| panic!("{rules}"))).sum()
    }
}

#[test]
fn a_pod_that_is_evicted_behind_a_cut_keeps_its_data_and_the_cut() {
    if !Cluster::is_ours_or("it looks into its pods from this machine") {
        return;
    }
    let here = Installed::shared("evicted");
    let _volumes =
        here.cluster.volumes(&here.namespace.name, "quickstart", &[&[ALONE], &OTHERS[..]].concat());
    here.namespace.apply(&quickstart().edited("  blockTime:", "  storage: 64Mi\n  blockTime:"));
    here.wait_for("testnet/quickstart", "condition=Ready");
    until("there is something to keep", PATIENCE, || here.height() >= 10);
    here.namespace.apply(&manual_fault(
        "alone",
        &format!("faults: [{{at: 0s, for: 1h, partition: [[{ALONE}], [{}]]}}]", OTHERS.join(", ")),
    ));
    here.until_fault_is("alone", "proven");
    let pod = format!("quickstart-{ALONE}");
    let before = here.height();
    let uid = here.get(&format!("pod/{pod}"), ".metadata.uid");
    let address = |node: &str| here.address(&format!("quickstart-{node}")).ip().to_string();
    let others = OTHERS.map(address);
    let counter = |node: &&str| Counter::new(&here, &format!("quickstart-{node}"), "netsplit-node", &others);
    let counters: Vec<Counter> = OTHERS.iter().map(counter).collect();

    // This command prints the condition's message once the testnet is not ready.
    let mut away = here.namespace.kubectl(&["wait", "testnet/quickstart", "--for=condition=Ready=false"]);
    let message = "--output=jsonpath={.status.conditions[?(@.type==\"Ready\")].message}";
    let away = away.args([message, "--timeout=60s"]).stdout(Stdio::piped()).spawn();
    evict(&here, &pod);
    until("another pod is there", PATIENCE, || {
        let now = here.namespace.ok(&[
            "get",
            "pods",
            &pod,
            "--ignore-not-found",
            "--output=jsonpath={.metadata.uid}",
        ]);
        !now.is_empty() && now != uid
    });
    let inside = Counter::new(&here, &pod, "netsplit", &[]);
    // The node starts only after its agent has applied the cut, so earlier packets reached no node.
    let address: IpAddr = until_some("the pod has an address", PATIENCE, || {
        here.get(&format!("pod/{pod}"), ".status.podIP").parse().ok()
    });
    let agent = SocketAddr::new(address, AGENT_PORT);
    until("the agent holds its table", PATIENCE, || {
        http_get(agent, "/startup").is_some_and(|answer| answer.contains("may start"))
    });
    let before_start = inside.packets();
    here.wait_for(&format!("pod/{pod}"), "jsonpath={.status.containerStatuses[0].state.running}");
    let node = here.address(&pod);
    // The height can only come from the node's own data, because no peer can reach it.
    let after =
        until_some("the node knows its height", PATIENCE, || height_at(node).filter(|height| *height > 0));
    assert!(after >= before && after <= before + 1, "height {before} became {after}");
    let other = here.address("quickstart-validator-1");
    let seen = height_at(other).expect("the node answers");
    until("the others go on without it", PATIENCE, || height_at(other) > Some(seen + 20));
    assert!(height_at(node) <= Some(before + 1), "it received blocks through the cut");
    let crossed: Vec<u64> = counters.iter().map(Counter::packets).collect();
    assert_eq!((crossed, inside.packets()), (vec![0; OTHERS.len()], before_start), "packets crossed the cut");
    assert_eq!(here.get("experiment/alone", ".status.faults[*].state"), "proven");
    let away = away.and_then(Child::wait_with_output).expect("kubectl can be started").stdout;
    let away = String::from_utf8_lossy(&away);
    assert!(away.contains(ALONE), "the message does not name the missing node: {away}");

    here.namespace.ok(&["delete", "experiment/alone"]);
    until("it catches up", PATIENCE, || height_at(node) > Some(seen + 20));
    assert!(inside.packets() > before_start, "what crosses is counted");
    here.assert_chain_makes_progress("after");
}
