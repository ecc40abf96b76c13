//! Links that are not as the testnet or a fault configures them.

use crate::world::{World, after, experiment, split_brain};
use netsplit_plan::experiment::{HostPressure, Lateness, Observed, Phase, Reason};

fn invalid(mut world: World, reason: &str) {
    let verdict = split_brain(&mut world).verdict;
    assert_eq!(verdict.phase, Phase::Invalid, "{verdict:?}");
    assert_eq!(verdict.reasons(), [reason]);
    assert!(!world.is_cut());
}

#[test]
fn a_link_that_differs_for_longer_than_a_proof_may_take_makes_the_run_invalid() {
    let wrong = "a link differed from the testnet's `links` for 5.00s: packets from full-0 to full-1 take 7.00 ms, not 73.00 ms";
    invalid(World { links_off: after(7_000), ..World::default() }, wrong);
    // A difference from the start means that the testnet's link tables are wrong.
    invalid(World { links_off: after(0), ..World::default() }, wrong);
    let mut moment = World { links_off: Box::new(|now| (7_000..11_000).contains(&now)), ..World::default() };
    assert_eq!(split_brain(&mut moment).verdict.phase, Phase::Passed);
}

/// Errors from before the run do not count. They are known only after the first observation.
#[test]
fn packets_that_the_emulation_loses_make_the_run_invalid() {
    let errors = |also_from: u64| -> Box<dyn Fn(u64) -> Option<Vec<String>>> {
        Box::new(move |now| {
            let sentences = ["1 packet was lost".to_owned(), "the link agent was started again".to_owned()];
            (now > 1_000).then(|| sentences[..=usize::from(now >= also_from)].to_vec())
        })
    };
    let mut old = World { emulation_faults: errors(u64::MAX), ..World::default() };
    assert_eq!(split_brain(&mut old).verdict.phase, Phase::Passed);
    invalid(
        World { emulation_faults: errors(9_000), ..World::default() },
        "the link emulation failed: the link agent was started again",
    );
    let plain = experiment("faults: [{at: 5s, for: 10s, partition: [[validator], [full]]}]").into_manual();
    let mut world = World { emulation_faults: errors(9_000), links_off: after(6_000), ..World::default() };
    let run = world.run(&plain, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Passed, "a fault by hand continues");
}

/// Each changed link needs some probes.
#[test]
fn the_time_for_a_proof_grows_with_the_number_of_changed_links() {
    let run = |proven_from: u64| {
        let slow = "faults: [{at: 5s, for: 20s, link: {from: [validator, full], to: [validator, full], latency: 20ms, oneWay: true}}]\n  \
                    expect: [agreement]";
        let mut world = World { proves: after(proven_from), ignores_cuts: true, ..World::default() };
        world.run(&experiment(slow), &|_| false).verdict
    };
    assert_eq!(run(11_000).phase, Phase::Passed);
    assert_eq!(run(13_000).phase, Phase::Invalid);
}

fn with_late_links(lateness: Lateness, cpu_pressure: f64, world: World) -> (Phase, Vec<Reason>) {
    let host =
        Box::new(move |_| HostPressure { cpu_pressure: Some(cpu_pressure), ..HostPressure::default() });
    let edit = Box::new(move |_, observed: &mut Observed| observed.link_lateness = Some(lateness));
    let verdict = split_brain(&mut World { links_off: after(0), host, edit, ..world }).verdict;
    (verdict.phase, verdict.reason_codes())
}

#[test]
fn a_link_that_a_busy_host_makes_late_counts_as_an_overload() {
    let w = World::default;
    let remarked = (Phase::Passed, vec![Reason::HostOverloaded]);
    assert_eq!(with_late_links(Lateness::OfAgent, 0.0, w()), remarked);
    assert_eq!(with_late_links(Lateness::Unexplained, 0.5, w()), remarked);
    let wrong = (Phase::Invalid, vec![Reason::LinkNotAsConfigured]);
    assert_eq!(with_late_links(Lateness::Unexplained, 0.1, w()), wrong);
    let late = World { recovers_after: Some(5_500), ..w() };
    assert_eq!(with_late_links(Lateness::OfAgent, 0.0, late), (Phase::Invalid, vec![Reason::HostOverloaded]));
}
