//! Checks that slow and lossy links behave as configured, both in netsplit's measurements and for a program
//! in a node's network namespace.
//!
//! netsplit accepts that a busy machine adds a fifth to a delay, so the delays here are long.
//! `extended::precision` has short ones.

use std::fs;

use netsplit_e2e::{Edit as _, Experiment, Lab, Link, PATIENCE, Testnet, exit, until};

#[test]
fn links_are_as_configured_by_their_measurements_and_for_programs() {
    let lab = Lab::new();
    let testnet = Testnet { links: "latency: 200ms, jitter: 20ms", ..Testnet::new("slow") };
    let file = lab.write("slow.yaml", &testnet.yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    until("all links are measured as configured", PATIENCE, || {
        lab.links("slow").iter().all(|link| link.as_asked == Some(true))
    });
    for link in lab.links("slow") {
        assert_about(&link, 200.0);
        assert_eq!(link.asked, serde_json::json!({ "latency": "200ms", "jitter": "20ms" }));
    }

    let printed = lab.ok(&["link", "validator-0", "validator-1", "--latency", "500ms", "--one-way"]);
    assert!(printed.contains("validator-0 -> validator-1: latency 500ms"), "{printed}");
    assert!(printed.contains("1 directed links changed, proven"), "{printed}");
    for link in lab.links("slow") {
        let changed = (link.from.as_str(), link.to.as_str()) == ("validator-0", "validator-1");
        assert_about(&link, if changed { 500.0 } else { 200.0 });
    }
    // A round trip crosses both directions, each with 20 ms of jitter.
    assert_connects_within(&lab, "slow", "validator-0", "validator-1", 660.0..900.0);
    assert_connects_within(&lab, "slow", "validator-1", "validator-0", 660.0..900.0);
    assert_connects_within(&lab, "slow", "validator-0", "validator-2", 360.0..600.0);
    let height = lab.status("slow").top();
    lab.above("slow", height + 2, PATIENCE);

    let ended = lab.run(&["heal", "validator-0", "validator-1"]);
    assert_eq!(ended.code, Some(exit::USAGE), "it was made one-way: {ended:#?}");
    lab.ok(&["heal", "validator-0", "validator-1", "--one-way"]);
    assert_connects_within(&lab, "slow", "validator-0", "validator-1", 360.0..600.0);
    for link in lab.links("slow") {
        assert_about(&link, 200.0);
    }

    let ended = lab.run(&["link", "validator-0", "validator-1", "--loss", "100%"]);
    assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
    assert!(ended.stderr.contains("use a `cut`"), "{ended:#?}");
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_testnet_without_slow_links_measures_only_what_a_fault_changes() {
    let lab = Lab::new();
    let file = lab.write("fast.yaml", &Testnet::new("fast").yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    assert!(lab.links("fast").iter().all(|link| link.measured.is_none() && link.as_asked.is_none()));
    let printed =
        lab.ok(&["link", "validator-0", "validator-1,validator-2", "--latency", "200ms", "--loss", "20%"]);
    assert!(printed.contains("4 directed links changed, proven"), "{printed}");
    let links = lab.links("fast");
    let measured: Vec<&Link> = links.iter().filter(|link| link.measured.is_some()).collect();
    assert_eq!(measured.len(), 4, "{measured:#?}");
    // The nodes' own packets are lost, too.
    until("packets of nodes are lost", PATIENCE, || {
        let lossy = lab.links("fast").into_iter().filter_map(|link| link.measured);
        lossy.map(|seen| seen.lost).sum::<u64>() > 0
    });
    let printed = lab.ok(&["heal"]);
    assert!(printed.contains("loss 20%"), "{printed}");
    until("nothing is measured any more", PATIENCE, || {
        lab.links("fast").iter().all(|link| link.measured.is_none())
    });
}

/// Returns whether a measured delay is acceptable. It may be off by a twentieth, and a busy machine may add a
/// fifth.
fn is_about(measured_ms: f64, configured_ms: f64) -> bool {
    (0.95 * configured_ms..=1.25 * configured_ms).contains(&measured_ms)
}

fn assert_about(link: &Link, ms: f64) {
    let measured = link.measured.as_ref().and_then(|measured| measured.latency_ms);
    assert!(measured.is_some_and(|measured| is_about(measured, ms)), "not {ms} ms: {link:?}");
}

/// Asserts how long it takes to connect to another node's peer port, as timed by a shell in the node's
/// network namespace. The shortest of three attempts counts, since a busy machine can only make them slower.
pub fn assert_connects_within(lab: &Lab, testnet: &str, from: &str, to: &str, wanted: std::ops::Range<f64>) {
    let address = lab.status(testnet).node(to).address.clone();
    let script = "s=${EPOCHREALTIME/./}; exec 3<>/dev/tcp/$0/26600; e=${EPOCHREALTIME/./}; echo $((e - s))";
    let once = || -> f64 {
        let printed = lab.ok(&["exec", from, "--", "bash", "-c", script, &address]);
        printed.trim().parse::<f64>().unwrap_or_else(|_| panic!("microseconds: {printed}")) / 1_000.0
    };
    let mut all: Vec<f64> = std::iter::repeat_with(once).take(3).collect();
    all.sort_by(f64::total_cmp);
    assert!(wanted.contains(&all[0]), "{from} connects to {to} in {all:?} ms, not {wanted:?}");
}

mod extended {
    use super::*;

    /// The latencies come from a user's file next to the YAML, and the faults select nodes by region, by role and
    /// at random.
    #[test]
    fn a_users_own_matrix_and_faults_by_region() {
        let lab = Lab::new();
        let testnet = Testnet { links: "matrix: own.csv", full: 1, ..Testnet::new("own") };
        let yaml = testnet.yaml();
        let yaml = yaml
            .edited("count: 4", "count: 4, regions: [lab, sea]")
            .edited("count: 1", "count: 1, region: sea");
        let file = lab.write("own.yaml", &yaml);
        let ended = lab.run(&["up", "-f", &file, "--detach"]);
        assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
        assert!(ended.stderr.contains("spec.links.matrix: cannot read `own.csv`"), "{ended:#?}");
        lab.write("own.csv", "from,to,latency,loss\nlab,sea,30ms,\nsea,lab,70,1\n");
        let ended = lab.run(&["up", "-f", &file, "--detach"]);
        for problem in [
            "own.csv:3: Testnet/own: spec.links.matrix: latency: `70` has no unit",
            "loss: `1` is not a share",
        ] {
            assert!(ended.stderr.contains(problem), "{ended:#?}");
        }
        lab.write("own.csv", "from,to,latency\nlab,sea,200ms\nsea,lab,400ms\n");
        lab.ok(&["up", "-f", &file, "--detach"]);
        // A running testnet does not need the file.
        fs::remove_file(lab.work().join("own.csv")).unwrap();
        let of = |from: &str, to: &str| {
            let links = lab.links("own");
            links.into_iter().find(|link| link.from == from && link.to == to).unwrap()
        };
        until("links between regions are measured", PATIENCE, || {
            lab.links("own").iter().all(|link| link.as_asked != Some(false))
                && of("validator-0", "validator-1").as_asked == Some(true)
                && of("validator-1", "validator-0").as_asked == Some(true)
        });
        assert_about(&of("validator-0", "validator-1"), 200.0);
        assert_about(&of("validator-1", "validator-0"), 400.0);
        assert!(of("validator-0", "validator-2").measured.is_none(), "both are in the lab");
        assert_connects_within(&lab, "own", "validator-0", "validator-1", 597.0..780.0);

        let printed = lab.ok(&["link", "region:sea", "role:full", "--latency", "200ms", "--one-way"]);
        assert!(printed.contains("full-0,validator-1,validator-3 -> full-0: latency 200ms"), "{printed}");
        let printed = lab.ok(&["cut", "region:lab/random:1", "full"]);
        assert!(printed.contains("2 directed links cut, proven"), "{printed}");
        lab.ok(&["heal", "region:lab/random:1", "full"]);
        let ended = lab.run(&["cut", "region:see", "full"]);
        assert!(ended.stderr.contains("unknown region `see`, did you mean `sea`?"), "{ended:#?}");
        lab.ok(&["down"]);
        lab.assert_nothing_left();
    }

    /// While the agents hang, their queueing rules expire, so the links are fast instead of slow as configured.
    #[test]
    fn slow_links_without_a_running_agent_make_the_run_invalid() {
        let lab = Lab::new();
        let mut experiment = Experiment { lasts: 10, ..Experiment::halves("hang") }.expect("agreement: {}");
        experiment.fault = "link: {from: [validator-0], to: [validator-1], latency: 200ms}".to_owned();
        let file = lab.write("hang.yaml", &experiment.with(&Testnet::new("hang")));
        let mut run = lab.start(&["run", &file, "--json"]);
        run.wait_for("fault-proven", PATIENCE);
        lab.while_agents_hang(|| run.wait_for("verdict", PATIENCE));
        let (code, outcome) = run.verdict();
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
        // Each new agent is stopped too. Which cause is found first depends on whether the agent could report
        // before that.
        let causes = ["fault `split` was applied, but not proven", "the link agent was restarted"];
        assert!(causes.iter().any(|cause| outcome.words().contains(cause)), "{}", outcome.words());
        lab.assert_nothing_left();
    }

    /// A ramp is proven only at its end.
    #[test]
    fn a_ramp_is_proven_at_its_end() {
        let lab = Lab::new();
        let mut experiment = Experiment { lasts: 11, ..Experiment::halves("ramp") }
            .expect("progress: {within: 1m}")
            .expect("agreement: {}");
        experiment.fault =
            "ramp: {over: 4s}\n      link: {from: [validator-0], to: [validator-1], latency: 400ms}"
                .to_owned();
        let file = lab.write("ramp.yaml", &experiment.with(&Testnet::new("ramp")));
        let mut run = lab.start(&["run", &file, "--json"]);
        run.wait_for("split applied", PATIENCE);
        let between = |link: &Link| {
            let measured = link.measured.as_ref().and_then(|measured| measured.latency_ms);
            measured.is_some_and(|ms| ms > 50.0 && ms < 350.0)
        };
        until("the ramp has begun", PATIENCE, || lab.links("ramp").iter().any(between));
        let (code, outcome) = run.verdict();
        assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
        let evidence = &outcome.faults[0].evidence;
        let least = evidence.strip_prefix("2 links measured: ").and_then(|rest| rest.split(' ').next());
        assert!(least.and_then(|ms| ms.parse().ok()).is_some_and(|ms| is_about(ms, 400.0)), "{evidence}");
        lab.assert_nothing_left();
    }
}
