//! How valid files are read.

use std::time::Duration;

use netsplit_spec::{
    Abort, Consensus, Cut, Document, Experiment, Fault, FaultKind, Files, LatencyLimits, LinkChange, Links,
    Load, NamedFile, Offset, Origin, Rest, Role, Share, Testnet, Timeouts, Topology, ValidExpectation, parse,
    parse_offset, parse_with, validate, validate_testnet,
};

const QUICKSTART: &str = include_str!("../../../../examples/quickstart.yaml");
const SPLIT_BRAIN: &str = include_str!("../../../../examples/split-brain.yaml");

/// Returns the expectations without the last one, which must be the check that `recover` brings with it.
fn before_voting(all: &[ValidExpectation]) -> &[ValidExpectation] {
    let [listed @ .., ValidExpectation::Check(_)] = all else { panic!("{all:?}") };
    listed
}

fn documents(text: &str) -> (Vec<Testnet>, Vec<Experiment>) {
    let documents = parse(text, "test.yaml").unwrap_or_else(|problems| panic!("{problems}"));
    let mut testnets = Vec::new();
    let mut experiments = Vec::new();
    for document in documents {
        match document {
            Document::Testnet(testnet) => testnets.push(testnet),
            Document::Experiment(experiment) => experiments.push(experiment),
            Document::Chain(_) => {}
        }
    }
    (testnets, experiments)
}

/// Returns the quickstart example with other links.
fn with_links(links: &str) -> String {
    let (before, rest) = QUICKSTART.split_once("  links:").expect("it has links");
    let (_, load) = rest.split_once("  load:").expect("its load follows them");
    format!("{before}  links: {links}\n  load:{load}")
}

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

#[test]
fn the_examples_are_valid_and_describe_their_testnet_once() {
    let (quickstart, _) = documents(QUICKSTART);
    let (testnets, experiments) = documents(SPLIT_BRAIN);
    assert_eq!(testnets, [], "an edit to quickstart.yaml would not count");
    let testnet = &quickstart[0];
    assert_eq!(
        testnet.consensus,
        Consensus::Bft { block_time: Duration::from_millis(500), timeouts: Timeouts::default() }
    );
    assert_eq!(
        testnet.load,
        Some(Load { transfers_per_second: 100, accounts: 1_000, mix: None, offers: None })
    );
    assert_eq!(
        testnet.nodes.iter().map(|group| (group.role, group.count)).collect::<Vec<_>>(),
        [(Role::Validator, 4), (Role::Full, 2)]
    );
    assert_eq!(testnet.topology(), Topology::Mesh);
    let valid = validate(&experiments[0], testnet).unwrap();
    assert_eq!(valid.nodes, ["validator-0", "validator-1", "validator-2", "validator-3", "full-0", "full-1"]);
    assert_eq!((valid.baseline, valid.settle), (seconds(5), seconds(2)));
    assert_eq!(
        valid.faults[0].kind,
        FaultKind::Partition { partition: vec![vec![0, 1, 4], vec![2, 3, 5]], rest: None }
    );
    assert_eq!(
        before_voting(&valid.expect),
        [
            ValidExpectation::Stall { within: seconds(5), fault: 0 },
            ValidExpectation::Recover { within: seconds(5), fault: 0 },
            ValidExpectation::Agreement,
            ValidExpectation::Validity
        ]
    );
}

#[test]
fn documents_survive_serde_in_the_shape_of_the_yaml() {
    for document in parse(&format!("{QUICKSTART}---\n{SPLIT_BRAIN}"), "x").unwrap() {
        let json = serde_json::to_value(&document).unwrap();
        if let Document::Experiment(_) = document {
            assert_eq!(json["faults"][0]["for"], "15s");
            assert_eq!(json["expect"][0]["stall"]["within"], "5s");
        } else {
            assert_eq!(json["consensus"]["bft"]["blockTime"], "500ms");
        }
        assert_eq!(serde_json::from_value::<Document>(json).unwrap(), document);
    }
}

fn experiment(fields: &str) -> Experiment {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec: {{testnet: quickstart, {fields}}}\n"
    );
    documents(&text).1.remove(0)
}

fn sides(partition: &str) -> Vec<Vec<usize>> {
    let experiment = experiment(&format!("faults: [{{at: 0s, for: 5s, {partition}}}]"));
    let valid =
        validate(&experiment, &documents(QUICKSTART).0[0]).unwrap_or_else(|problems| panic!("{problems}"));
    match valid.faults.into_iter().next().expect("one fault").kind {
        FaultKind::Partition { partition, rest: None } => partition,
        other => panic!("{other:?}"),
    }
}

#[test]
fn rest_places_the_nodes_that_no_side_names() {
    let two = "partition: [[validator-1, validator-0], [validator-2, validator-3]]";
    assert_eq!(sides(&format!("{two}, rest: bridge")), [vec![0, 1], vec![2, 3]]);
    assert_eq!(sides(&format!("{two}, rest: isolate")), [vec![0, 1], vec![2, 3], vec![4], vec![5]]);
    assert_eq!(sides(&format!("{two}, rest: 1")), [vec![0, 1], vec![2, 3, 4, 5]]);
    assert_eq!(sides(&format!("{two}, rest: validator-0")), [vec![0, 1, 4, 5], vec![2, 3]]);
    assert_eq!(sides("partition: [[validator], [full-0]], rest: validator"), [vec![0, 1, 2, 3, 5], vec![4]]);
    assert_eq!(sides("partition: [[validator]], rest: isolate"), [vec![0, 1, 2, 3], vec![4], vec![5]]);
}

#[test]
fn an_expectation_without_after_is_about_the_last_start_or_heal() {
    let faults = "faults: [
        {name: long, at: 5s, for: 60s, cut: {from: [full-0], to: [full-1], oneWay: true}},
        {at: 10s, for: 20s, cut: {from: [validator-0], to: [validator]}}]";
    let experiment = experiment(&format!(
        "{faults}, expect: [stall: {{within: 5s}}, recover: {{within: 5s}}, recover: {{within: 6s, after: fault-1}}, progress, agreement]"
    ));
    let valid = validate(&experiment, &documents(QUICKSTART).0[0]).unwrap();
    assert_eq!(
        before_voting(&valid.expect),
        [
            ValidExpectation::Stall { within: seconds(5), fault: 1 },
            ValidExpectation::Recover { within: seconds(5), fault: 0 },
            ValidExpectation::Recover { within: seconds(6), fault: 1 },
            ValidExpectation::Progress { within: seconds(5) },
            ValidExpectation::Agreement
        ]
    );
    assert_eq!(
        valid.faults[0].kind,
        FaultKind::Cut { cut: Cut { from: vec![4], to: vec![5], one_way: true } }
    );
    assert_eq!(
        valid.faults[1].kind,
        FaultKind::Cut { cut: Cut { from: vec![0], to: vec![0, 1, 2, 3], one_way: false } }
    );
}

#[test]
fn the_default_baseline_ends_before_the_first_fault_with_or_without_expectations() {
    let fault = "faults: [{at: 3s, for: 5s, partition: [[validator], [full]]}]";
    assert_eq!(experiment(&format!("{fault}, expect: [agreement]")).baseline(), seconds(3));
    assert_eq!(experiment(&format!("{fault}, expect: [agreement], baseline: 1s")).baseline(), seconds(1));
    let plain = experiment(fault);
    assert_eq!((plain.baseline(), plain.settle()), (seconds(3), seconds(2)));
    assert_eq!(experiment("expect: [agreement]").baseline(), seconds(5));
}

/// Documents that a program made are checked by the same rules, but have no lines.
#[test]
fn documents_that_were_never_text_are_checked_too() {
    let mut testnet = documents(QUICKSTART).0.remove(0);
    testnet.nodes[1].count = 5_000;
    testnet.nodes[0].name = "V".to_owned();
    testnet.origin = Origin::default();
    let found: Vec<String> =
        validate_testnet(&testnet).unwrap_err().iter().map(ToString::to_string).collect();
    assert_eq!(found.len(), 3, "{found:?}");
    assert!(found[0].starts_with("Testnet/quickstart: spec.nodes[0].name: `V` contains"), "{found:?}");
    let made = Experiment {
        name: "made".to_owned(),
        testnet: "quickstrt".to_owned(),
        faults: vec![Fault {
            name: None,
            at: Duration::ZERO,
            lasts: seconds(20),
            every: None,
            repeat: None,
            ramp: None,
            kill_after: None,
            before: None,
            kind: FaultKind::Partition {
                partition: vec![vec!["validator".to_owned()], vec!["ful".to_owned()]],
                rest: Some(Rest::Word("isolate".to_owned())),
            },
            height: None,
            log: None,
            after: None,
            wait: None,
            awaits: None,
            halt: None,
        }],
        expect: Vec::new(),
        baseline: None,
        settle: None,
        abort: None,
        allow_exits: false,
        list_crash_points: false,
        ttl_seconds_after_finished: None,
        origin: Origin::default(),
        folder: None,
    };
    let found: Vec<String> =
        validate(&made, &documents(QUICKSTART).0[0]).unwrap_err().iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        [
            "Experiment/made: spec.testnet: unknown testnet `quickstrt`, did you mean `quickstart`?",
            "Experiment/made: spec.faults[0].partition[1][0]: unknown node or group `ful`, did you mean `full`?"
        ]
    );
    assert!(validate(&made, &testnet).unwrap_err().to_string().contains("too many nodes"));
}

/// A problem that only shows on a testnet from another file still has its line.
#[test]
fn validation_against_another_file_knows_the_lines() {
    let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: e}\nspec:\n  testnet: quickstart\n  faults:\n    - at: 5s\n      for: 5s\n      partition:\n        - [validator]\n        - [fulll]\n";
    let experiment = documents(text).1.remove(0);
    let problems = validate(&experiment, &documents(QUICKSTART).0[0]).unwrap_err();
    let first = problems.iter().next().unwrap();
    assert_eq!((first.line, first.path.as_str()), (Some(11), "spec.faults[0].partition[1][0]"));
}

#[test]
fn the_quality_of_links_is_read_with_units() {
    let testnet = with_links("{latency: 20ms, jitter: 1.5ms, loss: 0.05%, rate: 1.5mbit}");
    let links = documents(&testnet).0[0].links.clone().unwrap().links;
    assert_eq!(links.latency, Some(Duration::from_millis(20)));
    assert_eq!(links.jitter, Some(Duration::from_micros(1_500)));
    assert_eq!(links.loss.map(Share::as_millionths), Some(500));
    assert_eq!(links.rate, Some(1_500_000));
    assert_eq!(links.corrupt, None);
    let text = serde_json::to_string(&links).unwrap();
    assert_eq!(text, r#"{"latency":"20ms","jitter":"1.5ms","loss":"0.05%","rate":"1500kbit"}"#);
    assert_eq!(serde_json::from_str::<Links>(&text).unwrap(), links);
}

#[test]
fn a_link_fault_selects_nodes_as_a_cut_does() {
    let faults =
        "faults: [{at: 5s, for: 5s, link: {from: [full], to: [validator-0], oneWay: true, latency: 80ms}}]";
    let valid = validate(&experiment(faults), &documents(QUICKSTART).0[0]).unwrap();
    let links = Links { latency: Some(Duration::from_millis(80)), ..Links::default() };
    let link = LinkChange { from: vec![4, 5], to: vec![0], one_way: true, links };
    assert_eq!(valid.faults[0].kind, FaultKind::Link { link });
}

/// Returns a testnet with the validators 0 to 3 in eu, us, eu and us, and the full nodes 4 and 5 in ap.
fn with_regions() -> Testnet {
    let text = QUICKSTART
        .replace("count: 4", "count: 4\n      regions: [eu, us]")
        .replace("count: 2", "count: 2\n      region: ap");
    documents(&text).0.remove(0)
}

fn cut(testnet: &Testnet, name: &str, from: &str, to: &str) -> (Vec<usize>, Vec<usize>) {
    let mut experiment =
        experiment(&format!("faults: [{{at: 5s, for: 5s, cut: {{from: [{from}], to: [{to}]}}}}]"));
    name.clone_into(&mut experiment.name);
    let valid = validate(&experiment, testnet).unwrap_or_else(|problems| panic!("{problems}"));
    match valid.faults.into_iter().next().expect("one fault").kind {
        FaultKind::Cut { cut } => (cut.from, cut.to),
        other => panic!("{other:?}"),
    }
}

#[test]
fn nodes_take_regions_in_turn_and_are_selected_by_role_and_region() {
    let testnet = with_regions();
    let eu = cut(&testnet, "e", "'region:eu'", "'role:full', validator-1");
    assert_eq!(eu, (vec![0, 2], vec![1, 4, 5]));
    assert_eq!(cut(&testnet, "e", "region:ap", "role:validator"), (vec![4, 5], vec![0, 1, 2, 3]));
    let sides = netsplit_spec::select(&testnet, &[vec!["region:us".to_owned()]]).unwrap();
    assert_eq!(sides, [["validator-1", "validator-3"]]);
    let typo = netsplit_spec::select(&testnet, &[vec!["region:euu".to_owned()]]).unwrap_err();
    assert_eq!(typo, "unknown region `euu`, did you mean `eu`?");
}

#[test]
fn random_picks_depend_on_the_seed_and_never_overlap() {
    let testnet = with_regions();
    let both =
        |testnet: &Testnet, name: &str| cut(testnet, name, "'validator/random:2'", "'validator/random:2'");
    let first = both(&testnet, "e");
    assert_eq!(both(&testnet, "e"), first, "the same picks every time");
    let mut all: Vec<usize> = first.0.iter().chain(&first.1).copied().collect();
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3], "no node is picked twice");
    let others: Vec<_> = (0..20).map(|n| both(&testnet, &format!("e{n}"))).collect();
    assert!(others.iter().any(|other| *other != first), "another experiment picks other nodes");
    let mut reseeded = testnet.clone();
    let seeded: Vec<_> = (0..20)
        .map(|seed| {
            reseeded.seed = Some(seed);
            both(&reseeded, "e")
        })
        .collect();
    assert!(seeded.iter().any(|other| *other != first), "another seed picks other nodes");
    for n in 0..20 {
        // The region has two nodes, and the other end names one of them.
        assert_eq!(cut(&testnet, &format!("e{n}"), "region:us/random:1", "validator-1").0, [3]);
        // A node that one side names is not picked for another side.
        let fields =
            "faults: [{at: 0, for: 5s, partition: [['random:2'], [validator-0, 'role:full']], rest: bridge}]";
        let mut experiment = experiment(fields);
        experiment.name = format!("e{n}");
        validate(&experiment, &testnet).unwrap();
    }
}

#[test]
fn every_node_is_picked_about_equally_often() {
    let testnet = with_regions();
    let mut often = [0; 6];
    for n in 0..600 {
        often[cut(&testnet, &format!("e{n}"), "'random:1'", "validator").0[0]] += 1;
    }
    assert!(often.iter().all(|times| (60..=140).contains(times)), "{often:?}");
}

#[test]
fn a_valid_experiment_lists_the_nodes_that_were_picked() {
    let experiment = experiment(
        "faults: [{name: lot, at: 0, for: 5s, cut: {from: ['role:full/random:1'], to: [validator]}}]",
    );
    let valid = validate(&experiment, &with_regions()).unwrap();
    let [pick] = valid.picks.as_slice() else { panic!("{:?}", valid.picks) };
    assert_eq!((pick.fault.as_str(), pick.selector.as_str()), ("lot", "role:full/random:1"));
    let FaultKind::Cut { cut } = &valid.faults[0].kind else { panic!("{:?}", valid.faults) };
    assert_eq!(cut.from, pick.nodes);
}

const ROWS: &str = "from,to,rtt_ms,jitter,loss,rate\n# theirs\neu,us,80,,0.1%,\nus,eu,84.5,1ms,,10mbit\n\neu,eu,2,,,\nap,eu,9,,,\n";

fn with_matrix(matrix: &str) -> String {
    with_links(&format!("{{matrix: {matrix}, jitter: 500ms}}"))
        .replace("count: 4", "count: 4\n      regions: [eu, us]")
        .replace("count: 2", "count: 2\n      region: eu")
}

#[test]
fn a_matrix_in_a_file_is_the_same_as_its_rows() {
    let text = with_matrix("../mine.csv");
    assert_eq!(netsplit_spec::named_files(&text).into_iter().collect::<Vec<_>>(), ["../mine.csv"]);
    assert_eq!(netsplit_spec::named_files(QUICKSTART).len(), 0);
    let file = NamedFile { path: "/a/mine.csv".to_owned(), text: Ok(ROWS.to_owned()) };
    let files = Files::from([("../mine.csv".to_owned(), file)]);
    let read = parse_with(&text, "t.yaml", &files, &[]).unwrap_or_else(|problems| panic!("{problems}"));
    let rows = "[{from: eu, to: us, latency: 40ms, loss: 0.1%}, {from: us, to: eu, latency: 42.25ms, jitter: 1ms, rate: \
                10mbit}, {from: eu, to: eu, latency: 1ms}, {from: ap, to: eu, latency: 4.5ms}]";
    let written = parse(&with_matrix(rows), "t.yaml").unwrap();
    assert_eq!(read, written);
    let Document::Testnet(testnet) = &read[0] else { panic!("{read:?}") };
    validate_testnet(testnet).unwrap();
    assert_eq!(testnet.links.as_ref().unwrap().rows().len(), 3, "no node is in ap");
    // Without the file's contents the document is read, but the testnet is not valid.
    let Document::Testnet(unread) = parse(&text, "t.yaml").unwrap().remove(0) else { panic!("a testnet") };
    let found = validate_testnet(&unread).unwrap_err().to_string();
    assert!(found.ends_with("spec.links.matrix: the file `../mine.csv` has not been read"), "{found}");
}

#[test]
fn a_pack_is_kept_by_its_name() {
    let text = with_links("{regions: aws-cometbft-e2e, loss: 0.1%}")
        .replace("count: 4", "count: 4\n      regions: [Tokyo, Ireland]")
        .replace("count: 2", "count: 2\n      region: Sydney");
    let testnet = documents(&text).0.remove(0);
    let links = testnet.links.as_ref().unwrap();
    assert_eq!(serde_json::to_string(links).unwrap(), r#"{"regions":"aws-cometbft-e2e","loss":"0.1%"}"#);
    let row = links.rows().into_iter().find(|row| row.from == "Tokyo" && row.to == "Ireland").unwrap();
    assert_eq!(row.links.latency, Some(Duration::from_millis(100)));
}

#[test]
fn nodes_are_killed_paused_and_restarted_by_name_or_group() {
    let faults = "faults: [
        {at: 5s, for: 5s, kill: [validator-0]}, {at: 5s, for: 5s, pause: [full, full-1]},
        {at: 5s, for: 5s, restart: [validator]}]";
    let valid = validate(&experiment(faults), &documents(QUICKSTART).0[0]).unwrap();
    let kinds: Vec<FaultKind<usize>> = valid.faults.into_iter().map(|fault| fault.kind).collect();
    assert_eq!(
        kinds,
        [
            FaultKind::Kill { kill: vec![0] },
            FaultKind::Pause { pause: vec![4, 5] },
            FaultKind::Restart { restart: vec![0, 1, 2, 3] },
        ]
    );
}

#[test]
fn a_disk_is_slow_or_full() {
    let faults = "faults: [
        {at: 5s, for: 20s, disk: [validator-0], delay: 200ms}, {at: 5s, for: 20s, disk: [full], full: true}]";
    let valid = validate(&experiment(faults), &documents(QUICKSTART).0[0]).unwrap();
    let kinds: Vec<FaultKind<usize>> = valid.faults.into_iter().map(|fault| fault.kind).collect();
    let slow = FaultKind::SlowDisk { disk: vec![0], delay: Duration::from_millis(200) };
    assert_eq!(kinds, [slow, FaultKind::FullDisk { disk: vec![4, 5], full: true }]);
}

#[test]
fn a_clock_can_be_set_ahead_or_behind() {
    let faults = "faults: [
        {at: 5s, for: 5s, clock: [validator-0], offset: 2s}, {at: 5s, for: 5s, clock: [full], offset: +1m},
        {at: 5s, for: 5s, clock: [validator, validator-0], offset: -500ms}]";
    let valid = validate(&experiment(faults), &documents(QUICKSTART).0[0]).unwrap();
    let kinds: Vec<FaultKind<usize>> = valid.faults.into_iter().map(|fault| fault.kind).collect();
    let clock = |nodes: &[usize], ms| FaultKind::Clock { clock: nodes.to_vec(), offset: Offset::millis(ms) };
    assert_eq!(kinds, [clock(&[0], 2_000), clock(&[4, 5], 60_000), clock(&[0, 1, 2, 3], -500)]);
    for (text, shown) in [("2s", "+2s"), ("+2s", "+2s"), ("-500ms", "-500ms"), ("-1m0.5s", "-1m500ms")] {
        assert_eq!(parse_offset(text).unwrap().to_string(), shown);
        assert_eq!(parse_offset(shown), parse_offset(text), "the displayed offset can be read");
    }
    for text in ["", "-", "--2s", "+-2s", "2", "0.5ms", "-1y"] {
        assert!(parse_offset(text).is_err(), "{text}");
    }
}

#[test]
fn a_repeated_fault_becomes_one_fault_for_each_repeat() {
    let faults = "faults: [
        {name: crash, at: 5s, for: 3s, every: 10s, repeat: 3, kill: [validator-0]},
        {name: split, at: 6s, for: 5s, partition: [[validator], [full]]}]";
    let expect = "expect: [recover: {within: 5s}, recover: {within: 4s, after: crash}, recover: {within: 6s, after: crash/2}, \
                  stall: {within: 1s, after: split}]";
    let valid = validate(&experiment(&format!("{faults}, {expect}")), &documents(QUICKSTART).0[0]).unwrap();
    let starts: Vec<_> =
        valid.faults.iter().map(|fault| (fault.id.as_str(), fault.at, fault.lasts)).collect();
    assert_eq!(
        starts,
        [
            ("crash/1", seconds(5), seconds(3)),
            ("crash/2", seconds(15), seconds(3)),
            ("crash/3", seconds(25), seconds(3)),
            ("split", seconds(6), seconds(5))
        ]
    );
    assert_eq!(
        before_voting(&valid.expect),
        [
            ValidExpectation::Recover { within: seconds(5), fault: 2 },
            ValidExpectation::Recover { within: seconds(4), fault: 0 },
            ValidExpectation::Recover { within: seconds(4), fault: 1 },
            ValidExpectation::Recover { within: seconds(4), fault: 2 },
            ValidExpectation::Recover { within: seconds(6), fault: 1 },
            ValidExpectation::Stall { within: seconds(1), fault: 3 },
        ]
    );
}

#[test]
fn abort_is_read_with_units() {
    let faults = "faults: [{at: 3s, for: 5s, partition: [[validator], [full]]}]";
    let read = experiment(&format!("{faults}, abort: {{silent: 1m}}"));
    assert_eq!(read.abort, Some(Abort { silent: Some(seconds(60)) }));
    assert_eq!(validate(&read, &documents(QUICKSTART).0[0]).unwrap().abort, read.abort);
    assert_eq!(experiment(faults).abort, None);
}

#[test]
fn expectations_about_the_load_have_limits_with_units() {
    let expect = "expect: [latency: {p50: 200ms, p99: 1s}, throughput: {atLeast: 90/s}]";
    let valid = validate(&experiment(expect), &documents(QUICKSTART).0[0]).unwrap();
    let limits = LatencyLimits { p50: Some(Duration::from_millis(200)), p90: None, p99: Some(seconds(1)) };
    let expected = [ValidExpectation::Latency(limits), ValidExpectation::Throughput { at_least: 90 }];
    assert_eq!(valid.expect, expected);
    let mut idle = documents(QUICKSTART).0.remove(0);
    idle.load.as_mut().unwrap().mix =
        Some(netsplit_spec::Mix { transfers: 7, failures: 1, ..Default::default() });
    let found = validate(&experiment(expect), &idle).unwrap_err().to_string();
    assert!(found.contains("90/s is more than the testnet's load of 87/s without its `failures`"), "{found}");
    idle.load = None;
    let found = validate(&experiment(expect), &idle).unwrap_err().to_string();
    assert!(
        found.contains("spec.expect[0].latency: `latency` needs a load: add `load` to the testnet"),
        "{found}"
    );
}
