//! Checks that short delays are accurate to the millisecond. A machine whose processors are all busy releases
//! packets later than that, and netsplit rightly reports it, so no other test runs at the same time.

use netsplit_e2e::{Edit as _, Lab, Link, PATIENCE, Testnet, until, with_generous_limits};
use serde_json::Value;

use super::ping::ping;
use crate::{chains::read, links::assert_connects_within};

#[test]
fn short_delays_are_as_configured_by_their_measurements_and_for_programs() {
    let lab = Lab::new();
    let testnet = Testnet { links: "latency: 10ms, jitter: 2ms", ..Testnet::new("slow") };
    lab.ok(&["up", "-f", &lab.write("slow.yaml", &testnet.yaml()), "--detach"]);
    lab.ok(&["link", "validator-0", "validator-1", "--latency", "80ms", "--one-way"]);
    until("all links are measured as configured", PATIENCE, || {
        lab.links("slow").iter().all(|link| link.as_asked == Some(true))
    });
    for link in lab.links("slow") {
        let changed = (link.from.as_str(), link.to.as_str()) == ("validator-0", "validator-1");
        assert_near(&link, if changed { 80.0 } else { 10.0 });
    }
    // A round trip crosses both directions, each with 2 ms of jitter.
    let took = ping(&lab, "slow", "validator-1", "validator-0");
    assert!((85.0..100.0).contains(&took), "{took} ms");
    assert_connects_within(&lab, "slow", "validator-0", "validator-1", 85.0..105.0);
    assert_connects_within(&lab, "slow", "validator-0", "validator-2", 15.0..35.0);
}

/// This follows the first steps of the README, with the links and the limits that `init` writes.
#[test]
fn the_quickstart_passes_as_it_is_written() {
    let lab = Lab::new();
    lab.ok(&["init"]);
    let outcome = lab.passes("split-brain.yaml");
    assert!(outcome.faults[0].proven, "{:?}", outcome.faults);
}

/// An unprivileged user runs the example file from the docs, and the report contains the measured links.
#[test]
fn the_example_with_slow_links_passes() {
    let lab = Lab::unprivileged();
    let file = lab.write("far-apart.yaml", &with_generous_limits(&read("examples/far-apart.yaml")));
    let outcome = lab.passes(&file);
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.links == 6, "{fault:?}");
    assert!(fault.evidence.starts_with("6 links measured: 1"), "{fault:?}");
    let report: Value = serde_json::from_str(&lab.report("report.json")).unwrap();
    let moments = report["links"].as_array().expect("links were measured");
    let names: Vec<&str> = moments.iter().filter_map(|moment| moment["moment"].as_str()).collect();
    assert_eq!(names, ["before the first fault", "while drift lasted", "after drift"]);
    for (moment, slow) in moments.iter().zip([20.0, 150.0, 20.0]) {
        let links = moment["links"].as_array().unwrap();
        assert_eq!(links.len(), 12, "{moment}");
        for link in links {
            let is_touched = link["from"] == "validator-3" || link["to"] == "validator-3";
            let (configured, measured) =
                (if is_touched { slow } else { 20.0 }, link["measuredMs"].as_f64().unwrap());
            assert!((measured - configured).abs() < 8.0 && link.get("problem").is_none(), "{link}");
        }
    }
    assert!(lab.report("report.html").contains("PASSED") && lab.report("junit.xml").contains("<testsuite"));
    lab.assert_nothing_left();
}

/// This runs the example file from the docs that has wide-area links and a region that is cut off.
#[test]
fn the_example_of_the_whole_world_passes() {
    let lab = Lab::new();
    let file = lab.write("world.yaml", &with_generous_limits(&read("examples/world.yaml")));
    let outcome = lab.passes(&file);
    let fault = |name: &str| {
        let found = outcome.faults.iter().find(|fault| fault.id.ends_with(name));
        found.unwrap_or_else(|| panic!("{name}: {:?}", outcome.faults))
    };
    let cable = fault("/cable");
    let slow = fault("/slow-spot");
    assert!(cable.proven && cable.links == 2 * 2 * 5, "{cable:?}");
    assert!(slow.proven && slow.links == 2 * 2, "{slow:?}");
    lab.assert_nothing_left();
}

/// The latency in each direction is half of the round-trip time that the pack lists for that direction.
#[test]
fn links_between_regions_are_what_the_pack_says() {
    const PACK: &str = include_str!("../../../../operator/spec/wan/seattle-peers.csv");
    let lab = Lab::new();
    let testnet = Testnet { links: "regions: seattle-peers, jitter: 1ms", ..Testnet::new("peers") };
    let regions = ["n07", "n20", "n21", "n33"];
    let file = lab
        .write("peers.yaml", &testnet.yaml().edited("count: 4", "count: 4, regions: [n07, n20, n21, n33]"));
    lab.ok(&["up", "-f", &file, "--detach"]);
    until("all links are measured as configured", PATIENCE, || {
        lab.links("peers").iter().all(|link| link.as_asked == Some(true))
    });
    let half = |from: usize, to: usize| -> f64 {
        let start = format!("{},{},", regions[from], regions[to]);
        let rtt = PACK.lines().find_map(|line| line.strip_prefix(&start)).unwrap();
        rtt.parse::<f64>().unwrap() / 2.0
    };
    let links = lab.links("peers");
    assert_eq!(links.len(), 12);
    for (from, to) in (0..4).flat_map(|from| (0..4).map(move |to| (from, to))).filter(|(from, to)| from != to)
    {
        let ends = (format!("validator-{from}"), format!("validator-{to}"));
        let link = links.iter().find(|link| (&link.from, &link.to) == (&ends.0, &ends.1)).unwrap();
        assert_near(link, half(from, to));
    }
    for (from, to) in [(0, 1), (2, 3)] {
        let both = half(from, to) + half(to, from);
        let from = format!("validator-{from}");
        let to = format!("validator-{to}");
        for (from, to) in [(&from, &to), (&to, &from)] {
            assert_connects_within(&lab, "peers", from, to, both - 3.0..both + 15.0);
        }
    }
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

/// Asserts that a link's latency is within 1 ms or 5 % of `ms`.
fn assert_near(link: &Link, ms: f64) {
    let measured = link.measured.as_ref().and_then(|measured| measured.latency_ms);
    let off = measured.map(|measured| (measured - ms).abs());
    assert!(off.is_some_and(|off| off <= (ms / 20.0).max(1.0)), "not {ms} ms: {link:?}");
}
