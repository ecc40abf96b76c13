//! Snapshots of what runs report and when. Update them with `INSTA_UPDATE=always`, and read the diff.
//!
//! Blocks come every 500 ms, a fault at `5s` is applied at 5,105 ms, and nodes 0 to 3 are validators.

use std::{ops::Range, time::Duration};

use netsplit_plan::experiment::{
    ConductObserved, FinalBlock, HostPressure, NodeObserved, Observed, OtherFault, TimelineKind,
};
use netsplit_spec::ValidExperiment;

use crate::world::{EPOCH, Edit, STEP, When, World, after, experiment, experiment_with};

const SPLIT: &str = "{name: split, at: 5s, for: 6s, partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}";

/// The runs of one snapshot.
#[derive(Default)]
struct Runs(Vec<String>);

impl Runs {
    fn add(&mut self, name: &str, valid: &ValidExperiment, world: World) {
        self.add_away(name, valid, world, 0..0);
    }

    /// Adds a run that has no operator during `away`, and a different operator afterwards.
    fn add_away(&mut self, name: &str, valid: &ValidExperiment, world: World, away: Range<u64>) {
        let last_step = away.start.checked_sub(STEP);
        let mut world = World { asleep: between(away), thorough: false, ..world };
        let run = world.run(valid, &|tick| Some(tick * STEP) == last_step);
        self.0.push(format!("== {name}"));
        let is_routine = |kind| {
            use TimelineKind::{FaultApplied, FaultHealed, FaultProven, Phase};
            matches!(kind, Phase | FaultApplied | FaultProven | FaultHealed)
        };
        for event in run.state.timeline().iter().filter(|event| !is_routine(event.kind)) {
            self.0.push(format!("{:6} {}", event.at_ms - EPOCH, event.text));
        }
        for (code, reason) in run.verdict.reason_codes().iter().zip(&run.verdict.reasons()) {
            let is_said = run.verdict.expectations.iter().any(|one| reason.starts_with(&one.text));
            self.0.push(if is_said { format!("       {code}") } else { format!("       {code}: {reason}") });
        }
    }

    fn are_as_kept(&self, name: &str) {
        insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, self.0.join("\n"));
        });
    }
}

fn of(faults: &str, expect: &str) -> ValidExperiment {
    experiment(&format!("faults: [{faults}]\n  expect: [{expect}]"))
}

fn mined(faults: &str, expect: &str) -> ValidExperiment {
    experiment_with(("pow", "miner"), &format!("faults: [{faults}]\n  expect: [{expect}]"))
}

fn allowing_exits(valid: ValidExperiment) -> ValidExperiment {
    ValidExperiment { allow_exits: true, ..valid }
}

fn between(time: Range<u64>) -> When {
    Box::new(move |now| time.contains(&now))
}

/// Returns a function for `up` or `following` that is false only for this node during `time`.
fn all_except(node: usize, time: Range<u64>) -> Box<dyn Fn(usize, u64) -> bool> {
    Box::new(move |index, now| index != node || !time.contains(&now))
}

fn edited(edit: impl Fn(u64, &mut Observed) + 'static) -> World {
    World { edit: Box::new(edit), ..World::default() }
}

/// Changes what is observed of `full-0`.
fn of_one(edit: impl Fn(u64, &mut NodeObserved) + 'static) -> World {
    edited(move |now, observed| edit(now, &mut observed.nodes[4]))
}

/// Returns an edit that imitates a chain which does not report when its blocks became final.
fn untimed() -> Edit {
    Box::new(|now, observed| {
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks) {
            block.at_ms = EPOCH + now;
            block.is_timed_on_arrival = true;
        }
    })
}

fn busy(time: Range<u64>) -> Box<dyn Fn(u64) -> HostPressure> {
    Box::new(move |now| HostPressure {
        cpu_pressure: time.contains(&now).then_some(0.9),
        ..HostPressure::default()
    })
}

const FOR_GOOD: u64 = u64::MAX;

#[test]
fn faults() {
    let w = World::default;
    let split = of(SPLIT, "agreement");
    let mut runs = Runs::default();
    runs.add("never applied", &split, World { applies: false, ..w() });
    runs.add("never proven", &split, World { proves: Box::new(|_| false), ..w() });
    runs.add("never healed", &split, World { heals: false, ..w() });
    runs.add("never open", &split, World { confirms: false, ..w() });
    runs.add("half a second early", &split, World { opens_at: Some(10_605), ..w() });
    runs.add("more than that", &split, World { opens_at: Some(10_604), ..w() });
    runs.add("applied twice", &split, World { applied_again_at: Some(7_105), ..w() });
    runs.add("a probe crosses after the heal", &split, World { violated: after(11_400), ..w() });
    runs.add_away("five seconds too long", &split, World { opens_at: Some(16_105), ..w() }, 7_000..17_000);
    runs.add_away("more than that", &split, World { opens_at: Some(16_106), ..w() }, 7_000..17_000);
    runs.add("other links are off for 5 s", &split, World { links_off: between(1_000..6_000), ..w() });
    runs.add("and for longer", &split, World { links_off: between(1_000..6_100), ..w() });
    let ramp = "{at: 5s, for: 20s, link: {from: [full-0], to: [full-1], latency: 50ms}, ramp: {over: 8s}}";
    runs.add("a ramp is never proven", &of(ramp, "agreement"), World { proves: Box::new(|_| false), ..w() });
    let kill = of("{at: 5s, for: 3s, kill: [full-0]}", "agreement");
    runs.add("a killed node stays away", &kill, World { up: all_except(4, 6_000..FOR_GOOD), ..w() });
    let relay = of("{at: 5s, for: 3s, kill: [full-0]}, {at: 6s, for: 9s, kill: [full-0]}", "agreement");
    runs.add("another fault keeps it away", &relay, w());
    let paused = of("{at: 5s, for: 6s, pause: [full-0]}, {at: 6s, for: 3s, pause: [full-0]}", "agreement");
    runs.add("a paused node is paused", &paused, w());
    let killed = of("{at: 5s, for: 6s, pause: [full-0]}, {at: 6s, for: 3s, join: [full-0]}", "agreement");
    runs.add("a paused node joins anew", &killed, w());
    let dead = || World { up: all_except(4, 4_000..FOR_GOOD), ..w() };
    runs.add("a node that has exited is killed", &allowing_exits(kill), dead());
    runs.add("or joins anew", &allowing_exits(of("{at: 5s, for: 3s, join: [full-0]}", "agreement")), dead());
    let together =
        of("{at: 5s, for: 4s, clock: [full-0], offset: 2s}, {at: 5s, for: 4s, pause: [full-0]}", "agreement");
    runs.add("a clock is off while its node is paused", &together, w());
    let twice = of("{at: 5s, for: 4s, pause: [full-0]}, {at: 5s, for: 4s, pause: [full]}", "agreement");
    runs.add("two pauses begin together", &twice, w());
    for (to, lasts) in [("full-1", "6s"), ("full", "6s"), ("full-1", "8s"), ("validator", "6s")] {
        let link = format!("{{at: 5s, for: {lasts}, link: {{from: [full-0], to: [{to}], latency: 50ms}}}}");
        runs.add(
            &format!("a link to {to} is slow for {lasts}, in a split"),
            &of(&format!("{SPLIT}, {link}"), "agreement"),
            w(),
        );
    }
    runs.are_as_kept("faults");
}

#[test]
fn plain_faults() {
    let plain = |fault: &str| experiment(&format!("faults: [{{at: 0s, for: 20s, {fault}}}]")).into_manual();
    let cut = plain("cut: {from: [full-0], to: [full-1]}");
    let clock = plain("clock: [full-0], offset: 2s");
    let lapses = |node| World {
        following: all_except(node, 3_000..12_000),
        proves: Box::new(|now| !(3_000..12_000).contains(&now)),
        ignores_cuts: true,
        ..World::default()
    };
    let mut runs = Runs::default();
    runs.add("a cut waits for its node", &cut, lapses(4));
    runs.add("and for no other", &cut, lapses(0));
    runs.add("a clock waits for its node", &clock, lapses(4));
    runs.add("a pause does not", &plain("pause: [full-0]"), lapses(4));
    runs.add("nor one that was never proven", &clock, World { proves: Box::new(|_| false), ..lapses(4) });
    runs.add("other links do not matter", &cut, World { links_off: after(0), ..lapses(4) });
    runs.are_as_kept("plain_faults");
}

#[test]
fn nodes() {
    let w = World::default;
    let quiet = of("", "agreement");
    let mut runs = Runs::default();
    runs.add("exits", &quiet, World { up: all_except(4, 3_000..FOR_GOOD), ..w() });
    runs.add("exits, and runs again", &quiet, World { up: all_except(4, 3_000..4_000), ..w() });
    runs.add(
        "was started again between two steps",
        &quiet,
        of_one(|now, node| node.restarts = (now > 3_000).into()),
    );
    let by_hand = of_one(|now, node| {
        node.restarts_by_hand = (now > 2_500).into();
        node.restarts = u32::from(now > 3_000) + u32::from(now > 4_000);
    });
    runs.add("is restarted by hand, and then exits", &quiet, by_hand);
    let killed = of_one(|now, node| node.is_kept_down = (3_000..4_000).contains(&now));
    runs.add("is killed by hand", &quiet, World { up: all_except(4, 3_000..4_000), ..killed });
    let unreported = World { up: all_except(4, 6_000..FOR_GOOD), ..of_one(|_, node| node.ending = None) };
    runs.add("is no longer reported", &quiet, unreported);
    let early = World { up: all_except(4, 1_000..2_000), following: all_except(0, 0..3_000), ..w() };
    runs.add("exits before the baseline", &quiet, early);
    runs.add(
        "all exit",
        &allowing_exits(of("", "agreement")),
        World { up: Box::new(|_, now| now < 6_000), ..w() },
    );
    let without_height = World { edit: Box::new(|_, seen| seen.nodes[4].final_height = 0), ..w() };
    runs.add("never answers", &quiet, World { following: all_except(4, 0..FOR_GOOD), ..without_height });
    runs.add("stands still in the baseline", &quiet, of_one(|_, node| node.new_blocks.clear()));
    let skips = |joined_height| {
        of_one(move |_, node| {
            node.new_blocks.retain(|block| !(14..17).contains(&block.height));
            node.joined_height = joined_height;
        })
    };
    runs.add("leaves three blocks out", &quiet, skips(0));
    runs.add("has joined above them", &quiet, skips(17));
    runs.add("attacks", &quiet, World { conduct: ConductObserved::Byzantine(7), ..w() });
    let elected = edited(|now, observed| {
        let seats: &[&str] = if now < 3_000 { &["a", "b"] } else { &["b", "c"] };
        observed.validators = seats.iter().filter(|_| now != 2_900).map(|name| (*name).to_owned()).collect();
    });
    runs.add("is elected", &quiet, elected);
    runs.are_as_kept("nodes");
}

#[test]
fn closings() {
    let w = World::default;
    let quiet = of("", "agreement");
    let kill = "{at: 5s, for: 30s, kill: [full-0]}";
    let mut runs = Runs::default();
    let mute = edited(|_, observed| observed.audit.iter_mut().for_each(|audit| audit.truncate(4)));
    runs.add("two nodes do not answer", &quiet, mute);
    runs.add("a node stays behind", &of(kill, "agreement"), World { lost_node: Some(4), ..w() });
    runs.add("and one of miners", &mined(kill, "agreement"), World { lost_node: Some(4), ..w() });
    // The node gets one block a second until `until_ms`.
    let catches_up = |until_ms: u64| {
        of_one(move |now, node| {
            if now > 35_000 {
                let height = 20 + (now.min(until_ms) - 35_000) / 1_000;
                node.new_blocks.truncate(usize::from(now <= until_ms));
                for block in &mut node.new_blocks {
                    block.height = height;
                    block.id = format!("a{height:04}");
                }
            }
        })
    };
    runs.add("it catches up slowly", &of(kill, "agreement"), catches_up(FOR_GOOD));
    runs.add("and stops", &of(kill, "agreement"), catches_up(50_000));
    runs.add("all come back lower", &quiet, World { audited_height: Some(23), ..w() });
    let stuck = World { lost_node: Some(4), ..w() };
    runs.add("a miss needs no more blocks", &of(kill, "{recover: {within: 2s}}"), stuck);
    let once = edited(|now, observed| observed.audit = observed.audit.take().filter(|_| now == 7_200));
    runs.add_away("the audit was another operator's", &of("", "progress"), once, 7_300..7_400);
    let lone = edited(|_, observed| {
        for node in &mut observed.nodes[1..5] {
            node.conduct = ConductObserved::Byzantine(1);
        }
    });
    runs.add("a fork of two", &quiet, World { forks_at: Some(15), ..lone });
    let three = edited(|_, observed| {
        observed.nodes[2..5].iter_mut().for_each(|node| node.conduct = ConductObserved::Byzantine(1));
    });
    runs.add("a fork of three", &quiet, World { forks_at: Some(15), ..three });
    let newcomer = edited(|_, observed| observed.nodes[0].new_blocks.retain(|block| block.height >= 15));
    runs.add("a fork at a node's first block", &quiet, World { forks_at: Some(15), ..newcomer });
    runs.add("a fork from the first block on", &quiet, World { forks_at: Some(1), ..w() });
    runs.add("a fork under a fault", &of(kill, "agreement"), World { forks_at: Some(30), ..w() });
    runs.add("and one after it", &of(SPLIT, "agreement"), World { forks_at: Some(22), ..w() });
    runs.add(
        "validators have no branches",
        &of(SPLIT, "agreement"),
        edited(|_, seen| seen.branches.top = 999),
    );
    let long = mined("{at: 5s, for: 25s, kill: [full-0]}", "agreement");
    runs.add(
        "miners fork soon after an overload",
        &long,
        World { forks_at: Some(60), host: busy(15_000..17_000), ..w() },
    );
    runs.add("and long after one", &long, World { forks_at: Some(70), host: busy(1_000..3_000), ..w() });
    runs.are_as_kept("closings");
}

#[test]
fn stalls() {
    let w = World::default;
    let stall = of(SPLIT, "{stall: {within: 895ms}}");
    let mut runs = Runs::default();
    runs.add("a block at the limit", &stall, World { in_flight: 900, edit: untimed(), ..w() });
    runs.add("one after it", &stall, World { in_flight: 1_400, ..w() });
    for in_flight in [1_900, 2_400, 2_900] {
        let slow = World { in_flight, host: busy(0..FOR_GOOD), ..w() };
        runs.add(&format!("a busy host, and blocks for {in_flight} ms"), &stall, slow);
    }
    let unproven = World { in_flight: 2_900, host: busy(0..FOR_GOOD), proves: after(7_500), ..w() };
    runs.add("the same with a late proof", &stall, unproven);
    let final_by = |at_ms: u64, node: &mut NodeObserved| {
        for block in node.new_blocks.iter_mut().filter(|block| block.at_ms < EPOCH + 11_000) {
            block.at_ms = block.at_ms.min(EPOCH + at_ms);
        }
    };
    let burst = edited(move |_, observed| observed.nodes.iter_mut().for_each(|node| final_by(6_900, node)));
    runs.add("the same in one burst", &stall, World { in_flight: 2_900, host: busy(0..FOR_GOOD), ..burst });
    let first = of_one(move |_, node| final_by(5_900, node));
    let first = World { in_flight: 1_400, following: all_except(4, 5_200..8_000), ..first };
    runs.add("a node reports late that it had the last block in time", &stall, first);
    runs.add("or before the fault", &stall, World { following: all_except(4, 4_900..5_600), ..w() });
    let fetches = World { in_flight: 500, following: all_except(4, 5_200..8_000), edit: untimed(), ..w() };
    runs.add("a node reports late what others had in time", &stall, fetches);
    runs.add_away(
        "blocks without a time",
        &stall,
        World { in_flight: 500, edit: untimed(), ..w() },
        5_400..8_000,
    );
    runs.add_away("and with one", &stall, World { in_flight: 500, ..w() }, 5_400..8_000);
    runs.add(
        "a stream is back after the heal",
        &stall,
        World { following: all_except(4, 8_000..14_000), ..w() },
    );
    let unwatched = World { ignores_cuts: true, following: all_except(4, 5_200..FOR_GOOD), ..w() };
    runs.add("a stream stays away from a chain that goes on", &stall, unwatched);
    let exited = |time| World { up: all_except(4, time), ..w() };
    runs.add("an exit during the fault", &allowing_exits(stall.clone()), exited(8_000..9_000));
    runs.add("and after it", &allowing_exits(stall.clone()), exited(11_500..11_900));
    let all = of("{at: 5s, for: 6s, pause: [validator, full]}", "{stall: {within: 1s}}");
    runs.add("every node is paused", &all, w());
    let beside = |lasts: &str| {
        let faults = format!(
            "{{name: kill, at: 5s, for: 6s, kill: [full]}}, {{at: 5s, for: {lasts}, pause: [validator]}}"
        );
        of(&faults, "{stall: {within: 1s, after: kill}}")
    };
    for lasts in ["6s", "4600ms", "4500ms"] {
        let stands = World { dead: between(5_200..11_400), ..w() };
        runs.add(&format!("another fault holds the validators for {lasts}"), &beside(lasts), stands);
    }
    let mute = |time: Range<u64>| of_one(move |now, node| node.is_mute = time.contains(&now));
    runs.add("a node is mute for a moment", &stall, mute(7_000..8_300));
    runs.add("a node hangs", &stall, mute(7_000..8_400));
    runs.add("and one after the heal", &stall, mute(10_000..12_500));
    let connected = edited(|now, observed| {
        for node in &mut observed.nodes[..2] {
            node.following = true;
            node.is_mute = (6_000..11_000).contains(&now);
        }
    });
    let paused = of("{at: 5s, for: 6s, pause: [validator-0, validator-1]}", "{stall: {within: 1s}}");
    runs.add("paused nodes are mute", &paused, connected);
    let by_hand = |time: Range<u64>| {
        edited(move |now, observed| {
            let healed_at_ms = (now >= time.end).then_some(EPOCH + time.end);
            let fault = OtherFault {
                description: "cut".to_owned(),
                applied_at_ms: EPOCH + time.start,
                healed_at_ms,
                ..OtherFault::default()
            };
            observed.other_faults.extend((now >= time.start).then_some(fault));
        })
    };
    runs.add("a fault by hand ends before", &stall, by_hand(1_000..4_000));
    runs.add("and one does not", &stall, by_hand(1_000..6_000));
    let earlier = edited(|_, observed| {
        let fault = |description: &str, healed_at_ms| OtherFault {
            description: description.to_owned(),
            applied_at_ms: EPOCH - 2,
            healed_at_ms,
            ..OtherFault::default()
        };
        observed.other_faults = vec![fault("pause", Some(EPOCH - 1)), fault("cut", None)];
    });
    runs.add("and one is older than the run", &stall, earlier);
    let restarts = |at_ms| of_one(move |now, node| node.restarts_by_hand = (now >= at_ms).into());
    runs.add("a node is restarted by hand between two steps", &stall, restarts(8_000));
    runs.add("and one long before the fault", &stall, restarts(2_000));
    runs.are_as_kept("stalls");
}

#[test]
fn recoveries() {
    let w = World::default;
    let within = "{recover: {within: 2s, after: split}}";
    let recover = of(SPLIT, within);
    let back = |ms| World { recovers_after: Some(ms), ..w() };
    let mut runs = Runs::default();
    runs.add("at the limit", &recover, back(1_995));
    runs.add("after it", &recover, back(2_000));
    runs.add("never", &recover, World { recovers_after: None, ..w() });
    runs.add("beside an attacker", &recover, World { conduct: ConductObserved::Byzantine(1), ..w() });
    runs.add(
        "late, with a break in one stream",
        &recover,
        World { following: all_except(4, 10_000..13_000), ..back(2_500) },
    );
    let all = Box::new(|_, now| !(10_000..13_000).contains(&now));
    runs.add("late, with a break in all", &recover, World { following: all, ..back(2_500) });
    runs.add("a stream stays away", &recover, World { following: all_except(4, 10_000..FOR_GOOD), ..w() });
    let across = Box::new(|_, now| !(11_000..12_100).contains(&now));
    let stops = World { following: across, dead: after(12_100), edit: untimed(), ..w() };
    runs.add("the last block has no time", &recover, stops);
    runs.add_away(
        "in time, while no operator runs",
        &recover,
        World { opens_at: Some(11_105), ..w() },
        9_000..15_000,
    );
    let fetches = || {
        let world = of_one(|now, node| {
            let id = "a0021".to_owned();
            let block = FinalBlock { height: 21, id, at_ms: EPOCH + now, ..FinalBlock::default() };
            node.new_blocks.extend((now == 11_500).then_some(block));
        });
        World { dead: after(10_000), ..world }
    };
    let killed = of("{name: split, at: 5s, for: 6s, kill: [full-0]}", within);
    runs.add("a node only fetches an old block", &killed, fetches());
    runs.add("and its fault ends by a timer", &killed, World { opens_at: Some(10_905), ..fetches() });
    let and = |other: &str| of(&format!("{SPLIT}, {other}"), within);
    let suspended = and("{at: 6s, for: 9s, kill: [full-0]}");
    runs.add("a node is held for longer", &suspended, w());
    runs.add("and is late then", &suspended, World { dead: between(15_000..19_000), ..w() });
    runs.add("a node is taken in its time", &and("{at: 11500ms, for: 5s, pause: [full-0]}"), w());
    let late = World { lost_node: Some(4), ..w() };
    runs.add("and after it", &and("{at: 13500ms, for: 5s, pause: [full-0]}"), late);
    let apart = |side: &str| {
        let fault =
            format!("{{at: 6s, for: 15s, cut: {{from: [{side}], to: [validator-2, validator-3, full]}}}}");
        mined(&format!("{SPLIT}, {fault}"), within)
    };
    runs.add("miners stay split in halves", &apart("validator-0, validator-1"), w());
    runs.add("and are late then", &apart("validator-0, validator-1"), back(10_000));
    runs.add("a cut that gossip goes around", &apart("validator-0"), back(3_000));
    let alone =
        "{at: 6s, for: 15s, partition: [[validator-0], [validator-1, validator-2, validator-3, full]]}";
    let cut_off = World { following: all_except(0, 11_000..21_000), ignores_cuts: true, ..w() };
    runs.add("one miner stays cut off", &mined(&format!("{SPLIT}, {alone}"), within), cut_off);
    runs.are_as_kept("recoveries");
}

#[test]
fn pauses() {
    let w = World::default;
    let within = "{progress: {within: 2s}}";
    let long = experiment(&format!("settle: 10s\n  expect: [{within}]"));
    let dead = |time| World { dead: between(time), ..w() };
    let mut runs = Runs::default();
    runs.add("at the limit", &long, dead(6_100..8_000));
    runs.add("beyond it", &long, dead(6_100..8_100));
    runs.add("from the baseline's end on", &long, dead(4_600..8_000));
    let twice = Box::new(|now| (6_100..10_000).contains(&now) || (11_100..13_500).contains(&now));
    runs.add(
        "a long one with an excuse, a short one without",
        &long,
        World { dead: twice, host: busy(6_000..9_000), ..w() },
    );
    runs.add(
        "with a break in one stream",
        &long,
        World { following: all_except(4, 6_000..8_100), ..dead(6_100..9_000) },
    );
    runs.add(
        "and with a short one",
        &long,
        World { following: all_except(4, 6_000..8_000), ..dead(6_100..9_000) },
    );
    runs.add(
        "for good, and a stream stays away",
        &long,
        World { following: all_except(4, 14_000..FOR_GOOD), ..dead(14_600..FOR_GOOD) },
    );
    runs.add(
        "it ended before a stream stayed away",
        &long,
        World { following: all_except(4, 14_000..FOR_GOOD), ..dead(6_100..9_000) },
    );
    runs.add_away(
        "no operator, and blocks without a time",
        &long,
        World { edit: untimed(), ..w() },
        7_000..10_000,
    );
    runs.add_away("and with one", &long, w(), 7_000..10_000);
    runs.add_away("a change of operator takes a second", &long, dead(6_100..9_000), 7_000..7_900);
    let slow = ValidExperiment { block_time: Duration::from_secs(2), ..long.clone() };
    runs.add("slow blocks, and none from 1 s to 14 s", &slow, dead(1_100..14_000));
    runs.add("and none at all", &slow, dead(0..FOR_GOOD));
    runs.add("under a cut", &of(SPLIT, within), w());
    let two = format!(
        "{SPLIT}, {{name: off, at: 5s, for: 6s, clock: [full-0], offset: 2s}}, {{name: down, at: 5s, for: 6s, kill: [full-1]}}"
    );
    runs.add("under three faults", &of(&two, within), w());
    let settling = experiment(&format!("faults: [{SPLIT}]\n  settle: 12s\n  expect: [{within}]"));
    runs.add("mostly after a cut", &settling, World { recovers_after: Some(8_000), ..w() });
    runs.add("beside a fault by hand", &long, World { other_fault_at: Some(7_000), ..dead(6_100..9_000) });
    runs.are_as_kept("pauses");
}
