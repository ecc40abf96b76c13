//! The problems that are reported for a wrong experiment.

use super::*;

#[test]
fn each_kind_of_error_in_an_experiment() {
    let all = "[[validator], [full]]";
    let f = |fields: &str| fault(fields);
    let at = "a.yaml:14: Experiment/e: spec.faults[0]";
    let ex = |spec: &str| {
        experiment(&format!(
            "  testnet: t\n  faults: [{{name: split, at: 5s, for: 15s, partition: {all}}}]\n  expect:\n    - {spec}\n"
        ))
    };
    let e = "a.yaml:15: Experiment/e: spec.expect[0]";
    let rows: Vec<(String, String, &str)> = vec![
        (
            f("partition: [[validator-0, validator-1], [validator-2, validator-3]]"),
            format!("{at}.partition: "),
            "has no side for `full-0` and `full-1`",
        ),
        (
            f("partition: [[validator], [full-0]]"),
            format!("{at}.partition: "),
            "has no side for `full-1`: name every node, or add `rest: isolate`",
        ),
        (
            f("partition: [[validator, validator-2], [full]]"),
            format!("{at}.partition[0][1]: "),
            "`validator-2` is on side 0 already, as part of `validator`",
        ),
        (
            f("partition: [[validator], [full, validator-2]]"),
            format!("{at}.partition[1][1]: "),
            "is on side 0 already",
        ),
        (
            f("partition: [[validatr], [full]], rest: bridge"),
            format!("{at}.partition[0][0]: "),
            "unknown node or group `validatr`, did you mean `validator`?",
        ),
        (
            f("partition: [[validator-4], [full]], rest: bridge"),
            format!("{at}.partition[0][0]: "),
            "the last of group `validator` is `validator-3`",
        ),
        (f("partition: [[validator], []], rest: isolate"), format!("{at}.partition[1]: "), "names no node"),
        (f("partition: [[validator, full]]"), format!("{at}.partition: "), "one side only"),
        (
            f("partition: [[validator], [full-0]], rest: isolat"),
            format!("{at}.rest: "),
            "did you mean `isolate`?",
        ),
        (
            f("partition: [[validator], [full-0]], rest: 2"),
            format!("{at}.rest: "),
            "there is no side 2: the last is 1",
        ),
        (
            f("partition: [[validator-0, full-0], [validator-1]], rest: validator"),
            format!("{at}.rest: "),
            "the nodes of `validator` are not all on one side",
        ),
        (
            f("partition: [[validator-0, full-0], [validator-1]], rest: full-1"),
            format!("{at}.rest: "),
            "`full-1` is on no side itself",
        ),
        (f("cut: {from: [validator-0], to: [validator-0]}"), format!("{at}.cut: "), "off from itself"),
        (
            f("cut: {from: [validator-0], too: [validator-1], to: [full]}"),
            format!("{at}.cut: "),
            "unknown field `too`, did you mean `to`?",
        ),
        (
            f("cut: {from: [validator-0], to: [full], oneWay: maybe}"),
            format!("{at}.cut.oneWay: "),
            "expected `true` or `false`, without quotes, found `maybe`",
        ),
        (
            f("cut: {from: [validator-0], to: [full]}, rest: bridge"),
            format!("{at}.rest: "),
            "only a `partition` has a `rest`",
        ),
        (f(&format!("cut: {{from: [full-0], to: [full-1]}}, partition: {all}")), format!("{at}: "), "both"),
        (
            f("cut: {from: ['role:validatr'], to: [full]}"),
            format!("{at}.cut.from[0]: "),
            "unknown role `validatr`, did you mean `validator`?",
        ),
        (
            f("cut: {from: [full], to: ['rol:validator']}"),
            format!("{at}.cut.to[0]: "),
            "unknown selector `rol`, did you mean `role`?",
        ),
        (
            f("cut: {from: [full], to: ['region:eu']}"),
            format!("{at}.cut.to[0]: "),
            "no node has a region: give the groups a `region`",
        ),
        (
            f("cut: {from: [full], to: [random: 1]}"),
            format!("{at}.cut.to[0]: "),
            "write `random:1`, without a space",
        ),
        (
            f("cut: {from: [full], to: ['validator/random:none']}"),
            format!("{at}.cut.to[0]: "),
            "`validator/random:none` is not a random pick: write `random:2`",
        ),
        (f("cut: {from: [full], to: ['random:0']}"), format!("{at}.cut.to[0]: "), "is not a random pick"),
        (
            f("cut: {from: [full], to: ['validatr/random:1']}"),
            format!("{at}.cut.to[0]: "),
            "unknown node or group `validatr`, did you mean `validator`?",
        ),
        (
            f("cut: {from: [full-0], to: ['full/random:2']}"),
            format!("{at}.cut.to[0]: "),
            "needs 2 nodes, but only 1 can be picked",
        ),
        (
            f("partition: [[validator], ['random:1', full-0]], rest: 'random:1'"),
            format!("{at}.rest: "),
            "picks at random: name a group or a node",
        ),
        (f("name: x"), format!("{at}: "), "does nothing"),
        (
            f("kill: [validator-9]"),
            format!("{at}.kill[0]: "),
            "the last of group `validator` is `validator-3`",
        ),
        (
            f("kill: [validator-0]").replace("  testnet: t", "  testnet: t\n  abort: {}"),
            "a.yaml:13: Experiment/e: spec.abort: ".to_owned(),
            "write for example `silent: 60s`",
        ),
        (f("pause: []"), format!("{at}.pause: "), "names no node"),
        (f("ramp: {over: 5s}, kill: [validator-0]"), format!("{at}.ramp: "), "only a `link` has a `ramp`"),
        (
            f("ramp: {over: 14s}, link: {from: [full-0], to: [full-1], latency: 1ms}"),
            format!("{at}.ramp.over: "),
            "of the fault's 15s to prove the full change: write `for: 16s` or more",
        ),
        (
            f("ramp: {over: 5s, loss: 1%}, link: {from: [full-0], to: [full-1], latency: 1ms}"),
            format!("{at}.ramp.loss: "),
            "has no end value",
        ),
        (
            f("ramp: {over: 5s}, link: {from: [full-0], to: [full-1], rate: 1mbit}"),
            format!("{at}.ramp: "),
            "has nothing to change",
        ),
        (
            f("ramp: {latency: 1ms}, link: {from: [full-0], to: [full-1], latency: 1ms}"),
            format!("{at}.ramp.over: "),
            "is missing",
        ),
        (f("every: 30s, kill: [validator-0]"), format!("{at}.every: "), "needs `repeat`, too"),
        (f("repeat: 5, kill: [validator-0]"), format!("{at}.repeat: "), "needs `every`, too"),
        (f("every: 15s, repeat: 5, kill: [validator-0]"), format!("{at}.every: "), "write 16s or more"),
        (f("every: 16s, repeat: 0, kill: [validator-0]"), format!("{at}.repeat: "), "between 1 and 100"),
        (f("every: 16s, repeat: 101, kill: [validator-0]"), format!("{at}.repeat: "), "between 1 and 100"),
        (f("every: 1h, repeat: 26, kill: [validator-0]"), format!("{at}.repeat: "), "would start at 1d1h"),
        (f("restart: validator-0"), format!("{at}.restart: "), "expected a list of node or group names"),
        (f("kill: [validator-0], pause: [validator-0]"), format!("{at}: "), "has both `kill` and `pause`"),
        (f("kill: [validator-0], rest: bridge"), format!("{at}.rest: "), "only a `partition` has a `rest`"),
        (f("clock: [validator-0]"), format!("{at}.offset: "), "is missing: write for example `offset: 2s`"),
        (f("clock: [validator-9], offset: 2s"), format!("{at}.clock[0]: "), "is `validator-3`"),
        (
            f("clock: [validator-0], offset: 2"),
            format!("{at}.offset: "),
            "`2` is not an offset: write whole milliseconds, as in `2s` or `-500ms`",
        ),
        (f("clock: [validator-0], offset: -499ms"), format!("{at}.offset: "), "-499ms is out of range"),
        (
            f("clock: [validator-0], offset: 1h1ms"),
            format!("{at}.offset: "),
            "write 500ms to 1h, or -500ms to -1h",
        ),
        (f("kill: [validator-0], offset: 2s"), format!("{at}.offset: "), "only a `clock` has an `offset`"),
        (f("kill: [validator-0], torn: true"), format!("{at}.torn: "), "only a `powerOff` has `torn`"),
        (f("powerOff: [validator-0], process: node"), format!("{at}.process: "), "remove it"),
        (f("disk: [validator-0], errors: all"), format!("{at}.errors: "), "only a declared chain"),
        (f("disk: [validator-0], errors: sync"), format!("{at}.errors: "), "`syncs`"),
        (f("disk: [validator-0]"), format!("{at}.disk: "), "needs an effect"),
        (f("disk: [validator-0], delay: 1s, full: true"), format!("{at}.disk: "), "has both `delay` and"),
        (f("disk: [validator-0], full: false"), format!("{at}.full: "), "`false` does nothing"),
        (f("disk: [validator-0], delay: 11s"), format!("{at}.delay: "), "write 10ms to 10s"),
        (f("kill: [validator-0], full: true"), format!("{at}.full: "), "only a `disk` has `full`"),
        (f("link: {from: [full-0], to: [full-1]}"), format!("{at}.link: "), "changes nothing"),
        (f("link: {from: [full-0], to: [full-0], latency: 1ms}"), format!("{at}.link: "), "to itself"),
        (
            f("link: {from: [ful], to: [full-0], latency: 1ms}"),
            format!("{at}.link.from[0]: "),
            "did you mean `full`?",
        ),
        (
            f("link: {from: [full-0], to: [full-1], latency: 1ms, lag: 1ms}"),
            format!("{at}.link: "),
            "unknown field `lag`",
        ),
        (f("link: {from: [full-0], to: [full-1], loss: 2}"), format!("{at}.link.loss: "), "write `2%`"),
        (
            f("link: {from: [full-0], to: [full-1], loss: 1%}, cut: {from: [full-0], to: [full-1]}"),
            format!("{at}: "),
            "has both `cut` and `link`",
        ),
        (
            f(&format!("partition: {all}")).replace("for: 15s", "for: 0.5s"),
            format!("{at}.for: "),
            "500ms is too short: the minimum is 1s, since a shorter fault cannot be proven",
        ),
        (f(&format!("partition: {all}")).replace("at: 5s", "at: 2d"), format!("{at}.at: "), "2d is too long"),
        (f(&format!("partition: {all}")).replace("at: 5s, ", ""), format!("{at}.at: "), "is missing"),
        (
            f(&format!("partition: {all}")).replace("  testnet: t", "  testnet: t\n  baseline: 6s"),
            "a.yaml:13: Experiment/e: spec.baseline: ".to_owned(),
            "longer than the time before the first fault (`at: 5s`)",
        ),
        (
            experiment("  testnet: t\n"),
            "a.yaml:11: Experiment/e: spec: ".to_owned(),
            "neither `faults` nor `expect`",
        ),
        (
            experiment("  expect: [agreement: {}]\n"),
            "a.yaml:11: Experiment/e: spec.testnet: ".to_owned(),
            "is missing",
        ),
        (
            experiment("  testnet: tt\n  expect: [agreement: {}]\n"),
            "a.yaml:12: Experiment/e: spec.testnet: ".to_owned(),
            "unknown testnet `tt`, did you mean `t`?",
        ),
        (
            experiment("  testnet: t\n  expect: [stall: {within: 5s}]\n"),
            "a.yaml:13: Experiment/e: spec.expect[0].stall: ".to_owned(),
            "`stall` needs a fault",
        ),
        (ex("{stal: {within: 5s}}"), format!("{e}: "), "unknown field `stal`, did you mean `stall`?"),
        (ex("stall: {}"), format!("{e}.stall.within: "), "is missing"),
        (ex("stall"), format!("{e}: "), "`stall` needs a time"),
        (ex("\"stall\""), format!("{e}: "), "`stall` needs a time"),
        (
            ex("stall: {within: 15s}"),
            format!("{e}.stall.within: "),
            "15s is not shorter than the fault (`for: 15s`)",
        ),
        (ex("stall: {within: 14s}"), format!("{e}.stall.within: "), "less than 4 blocks (blockTime 500ms)"),
        (
            ex("recover: {within: 500ms}"),
            format!("{e}.recover.within: "),
            "not longer than the testnet's blockTime (500ms)",
        ),
        (ex("recover: {within: 5s, after: splitt}"), format!("{e}.recover.after: "), "did you mean `split`?"),
        (ex("agreement: {within: 5s}"), format!("{e}.agreement: "), "takes no fields: write `agreement: {}`"),
        (ex("validity: {within: 5s}"), format!("{e}.validity: "), "takes no fields: write `validity: {}`"),
        (ex("{agreement: {}, progress: {}}"), format!("{e}: "), "several expectations"),
        (ex("{}"), format!("{e}: "), "is empty"),
    ];
    for (text, place, part) in rows {
        let found = problems(&text);
        assert_eq!(found.len(), 1, "{text}\n{found:#?}");
        assert!(
            found[0].starts_with(&place) && found[0].contains(part),
            "{text}\nwanted {place}...{part}\n{found:#?}"
        );
    }
}
