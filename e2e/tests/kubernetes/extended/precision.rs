//! Checks that slow and lossy links between pods behave as configured, both in netsplit's measurements and
//! for a program in a pod.
//!
//! Short delays are accurate to the millisecond only while processors are free, so no other test runs at the
//! same time.

use std::{ops::Range, process::Command, time::Duration};

use netsplit_e2e::{Cluster, Lab, Link, until, with_generous_limits};

use crate::installed::{Installed, PATIENCE, checked_output};

const EXAMPLE: &str = include_str!("../../../../examples/far-apart.yaml");
/// The limit of a single step, far above what it takes on an idle machine.
const LIMIT: Duration = Duration::from_mins(1);

#[test]
fn links_between_pods_are_as_configured() {
    if !Cluster::is_ours_or("it looks into its pods from this machine") {
        return;
    }
    let here = Installed::shared("far-apart");
    let lab = Lab::on(here.cluster, &here.namespace.name);
    let file = lab.write("far-apart.yaml", &with_generous_limits(EXAMPLE));
    lab.ok(&["up", "-f", &file, "--detach"]);
    let supported = here.message("testnet/far-apart", "LinksSupported");
    assert_eq!(supported, "links can be cut, slowed down and made lossy");
    // The status contains the counts and the ten worst links.
    let counts = |field: &str| here.get("testnet/far-apart", &format!(".status.links.{field}"));
    until("all links are measured as configured", PATIENCE, || counts("asAsked") == "12");
    assert_eq!((counts("total"), counts("measured")), ("12".to_owned(), "12".to_owned()));
    let links = lab.links("far-apart");
    assert_eq!(links.len(), 10, "{links:#?}");
    for link in &links {
        assert_near(link, 20.0);
    }
    assert_eq!(links[0].asked, serde_json::json!({ "latency": "20ms", "jitter": "2ms" }));
    let printed = lab.ok(&["links"]);
    assert!(printed.contains("12 of 12 measured links are as configured"), "{printed}");

    // A connection goes both ways, with 2 ms of jitter each way, and is as slow as was reported.
    connects_within(&here, ("validator-0", "validator-1"), 35.0..60.0);
    let printed =
        lab.ok(&["link", "validator-0", "validator-1", "--latency", "80ms", "--one-way", "--for", "60s"]);
    assert!(printed.contains("validator-0 -> validator-1: latency 80ms"), "{printed}");
    assert!(printed.contains("1 directed links changed, proven"), "{printed}");
    connects_within(&here, ("validator-0", "validator-1"), 95.0..125.0);
    connects_within(&here, ("validator-1", "validator-0"), 95.0..125.0);
    connects_within(&here, ("validator-0", "validator-2"), 35.0..60.0);
    until("the status has it, too", LIMIT, || {
        let links = lab.links("far-apart");
        counts("asAsked") == "12" && links.iter().any(|link| link.to == "validator-1" && is_near(link, 80.0))
    });
    let healed = lab.ok(&["heal", "validator-0", "validator-1", "--one-way"]);
    assert!(healed.starts_with("healed link-"), "{healed}");
    connects_within(&here, ("validator-0", "validator-1"), 35.0..60.0);

    // NET_ADMIN, the only capability of agents, is enough to duplicate packets.
    let args = ["--duplicate", "30%", "--latency", "20ms", "--one-way", "--for", "60s"];
    let printed = lab.ok(&[&["link", "validator-0", "validator-2"], &args[..]].concat());
    assert!(printed.contains("1 directed links changed, proven"), "{printed}");
    lab.ok(&["heal", "validator-0", "validator-2", "--one-way"]);

    let outcome = lab.passes(&file);
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.links == 6, "{fault:?}");
    assert!(fault.evidence.starts_with("6 links measured: 1"), "{fault:?}");
    // The report's matrix of links is built from these snapshots.
    let status = here.get("experiment/far-apart", ".status.outcome");
    assert!(status.contains("before the first fault") && status.contains("while drift lasted"), "{status}");
}

/// Asserts that a link's latency is within 1 ms or 5 % of `ms`.
fn assert_near(link: &Link, ms: f64) {
    assert!(is_near(link, ms), "not {ms} ms: {link:?}");
}

fn is_near(link: &Link, ms: f64) -> bool {
    let measured = link.measured.as_ref().and_then(|measured| measured.latency_ms);
    measured.is_some_and(|measured| (measured - ms).abs() <= (ms / 20.0).max(1.0))
}

/// Asserts how long it takes to connect to another pod's peer port, as timed by a shell in the pod's network
/// namespace. The shortest of five attempts counts, since a busy machine can only make them slower.
fn connects_within(here: &Installed<'_>, (from, to): (&str, &str), wanted: Range<f64>) {
    let pid = here.process(&format!("far-apart-{from}"), "netsplit-node");
    let address = here.get(&format!("pod/far-apart-{to}"), ".status.podIP");
    let script = "s=${EPOCHREALTIME/./}; exec 3<>/dev/tcp/$0/26600; e=${EPOCHREALTIME/./}; echo $((e - s))";
    let once = || -> f64 {
        let mut nsenter = Command::new("nsenter");
        nsenter.arg(format!("--net=/proc/{pid}/ns/net")).args(["bash", "-c", script, &address]);
        let printed = checked_output(&mut nsenter);
        printed.trim().parse::<f64>().unwrap_or_else(|_| panic!("microseconds: {printed}")) / 1_000.0
    };
    let mut all: Vec<f64> = std::iter::repeat_with(once).take(5).collect();
    all.sort_by(f64::total_cmp);
    assert!(wanted.contains(&all[0]), "{from} connects to {to} in {all:?} ms, not {wanted:?}");
}
