//! Tests of the software that groups run, upgrades, sidecars, and faults at a height.

use netsplit_spec::{Document, Experiment, FaultKind, Runtime, Testnet, fits, parse, validate};

/// Reads a testnet and an experiment. `a` and `b` are additional fields for the groups of those names.
fn read([a, b]: [&str; 2], more: &str, spec: &str) -> Result<(Testnet, Experiment), String> {
    let text = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\n\
         spec: {{consensus: {{bft: {{blockTime: 1s}}}}, \
         nodes: [{{name: a, role: validator, count: 3, {a}}}, {{name: b, role: full, {b}}}], {more}}}\n---\n\
         apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec: {{testnet: t, {spec}}}\n"
    );
    match &parse(&text, "a.yaml").map_err(|problems| problems.to_string())?[..] {
        [Document::Testnet(testnet), Document::Experiment(experiment)] => {
            Ok((testnet.clone(), experiment.clone()))
        }
        other => unreachable!("{other:?}"),
    }
}

const SIDECAR: &str = "sidecars: [{name: app, command: app}]";

#[test]
fn errors_are_named() {
    let fault = |fields: &str| format!("faults: [{{{fields}}}]");
    let fine = || "expect: [agreement]".to_owned();
    for (group, spec, words) in [
        ("sidecars: [{name: a, command: a, image: A}]", fine(), "sidecars[0].image: `A` is not an image"),
        ("sidecars: [{name: a, command: a, init: [a]}]", fine(), "sidecars[0].init: only the sidecars of a declared"),
        ("image: 'My Node'", fine(), "nodes[0].image: `My Node` is not an image"),
        ("args: ['{{ node.name }}']", fine(), "the built-in chain has no templates"),
        ("files: {../x: y}", fine(), "is not a path inside the node's folder"),
        ("sidecars: [{name: node, command: x}]", fine(), "has a process `node` already"),
        ("", fault("at: 1s, for: 1s, kill: [a], process: app"), "`a-0` has no `sidecars`"),
        (SIDECAR, fault("at: 1s, for: 1s, pause: [a], process: ap"), "did you mean `app`"),
        (SIDECAR, fault("at: 1s, for: 1s, leave: [a], process: app"), "`restart` or `upgrade` has a `process`"),
        (SIDECAR, fault("at: 1s, for: 1s, restart: [b], process: app"), "`b-0` has no `sidecars`"),
        (SIDECAR, fault("at: 1s, upgrade: [a], process: ap, to: {}"), "did you mean `app`"),
        (SIDECAR, fault("halt: {height: 9, log: x}, upgrade: [a], process: app, to: {}"), "ends its whole node"),
        ("sidecars: [{name: app, command: sh -c app}]", fault("at: 0, upgrade: [a], process: app, to: {args: [x]}"), "to.args"),
        ("sidecars: [{name: app, command: x, version: x}]", fine(), "sidecars[0].version: only the sidecars of a declared"),
        ("", fault("at: 1s, upgrade: [a]"), "to: is missing"),
        ("", fault("at: 1s, kill: [a]"), "for: is missing"),
        ("", fault("for: 1s, kill: [a]"), "at: is missing"),
        ("", fault("height: 3, log: {seen: x}, for: 1s, kill: [a]"), "only one event can start a fault"),
        ("", fault("log: {seen: '('}, for: 1s, kill: [a]"), "log.seen: is not a regular expression"),
        ("", fault("log: {of: [a]}, for: 1s, kill: [a]"), "log.seen: is missing"),
        ("", fault("log: {seen: x, of: [c]}, for: 1s, kill: [a]"), "log.of[0]"),
        ("", fault("at: 1s, wait: 1s, for: 1s, kill: [a]"), "wait: needs `after`"),
        ("", fault("at: 1s, awaits: progress, for: 1s, kill: [a]"), "awaits: has no previous fault"),
        ("", fault("at: 1s, for: 1s, kill: [a], killAfter: 1s"), "only a `restart` has `killAfter`"),
        ("", fault("at: 1s, for: 1s, restart: [a], killAfter: 0s"), "the minimum is 1ms"),
        ("", fault("at: 1s, for: 1s, restart: [a], process: node, killAfter: 1s"), "only on whole nodes"),
        ("", fault("name: x, after: x, for: 1s, kill: [a]"), "cannot wait for itself"),
        ("", fault("after: x, for: 1s, kill: [a]}, {name: x, at: 1s, for: 1s, kill: [b]"), "`x` is listed later"),
        ("", fault("name: first, at: 1s, for: 1s, kill: [a]}, {after: firs, for: 1s, kill: [b]"), "did you mean `first`"),
        ("", fault("halt: {height: 9, log: x}, for: 1s, kill: [a]"), "only an `upgrade` has `halt`"),
        ("", fault("halt: {height: 9}, upgrade: [a], to: {}"), "halt.log: is missing"),
        ("", fault("halt: {height: 9, log: x, resumeLog: '('}, upgrade: [a], to: {}"), "halt.resumeLog: "),
        ("", fault("halt: {height: 9, log: x}, upgrade: [a], inTurn: 1s, to: {}"), "inTurn: with `halt`"),
        ("", fault("halt: {height: 9, log: x}, upgrade: ['leader:next'], to: {}"), "halt: needs nodes"),
        ("", "baseline: 5s, expect: [script: {run: x, at: 1s}]".to_owned(), "within the baseline of 5s"),
        ("", "expect: [script: {run: x, at: 9s, height: 3}]".to_owned(), "keep one"),
        ("", "expect: [script: {run: x}, script: {run: y, afterPrevious: 1s}]".to_owned(), "no script to follow"),
        ("", "expect: [script: {run: x, in: [a], image: y}]".to_owned(), "has the node's image"),
        ("", fault("height: 0, for: 1s, kill: [a]"), "the first block has height 1"),
        ("", fault("at: 1s, upgrade: ['leader:next'], inTurn: 1s, to: {}"), "known before the run"),
        ("", fault("at: 1s, upgrade: [a], to: {}, every: 9s, repeat: 2"), "would do nothing"),
        (
            "",
            "faults: [{height: 9, for: 1s, kill: [a]}, {at: 1s, for: 1s, kill: [b]}], expect: [{recover: {within: 5s}}]".to_owned(),
            "needs `after`",
        ),
    ] {
        let problems = read([group, ""], "", &spec).unwrap_err();
        assert!(problems.contains(words), "{words}: {problems}");
    }
}

#[test]
fn what_a_place_cannot_run_is_refused_there() {
    let refusals = |groups, more, to: &str| {
        let (testnet, experiment) =
            read(groups, more, &format!("faults: [{{at: 1s, upgrade: [a], to: {{{to}}}}}]")).unwrap();
        [Runtime::OneMachine, Runtime::Pods].map(|place| fits(place, &testnet, Some(&experiment)).is_err())
    };
    assert_eq!(refusals(["image: old", ""], "", ""), [true, false], "all would run one program");
    assert_eq!(refusals(["image: old", "image: old"], "", ""), [false, false]);
    assert_eq!(refusals(["program: ./old", ""], "", ""), [false, true]);
    assert_eq!(refusals(["program: ./old, image: old", ""], "", ""), [false, false]);
    assert_eq!(refusals(["", ""], "storage: 1Gi", "image: new"), [true, false]);
    assert_eq!(refusals(["", ""], "", "image: new, program: ./new"), [false, true], "it has no storage");
}

#[test]
fn faults_are_stored_as_what_they_are() {
    let spec = "faults: [{at: 1s, for: 1s, kill: [a], process: app}, {at: 1s, for: 1s, pause: [a], process: node}, \
                {height: 5, upgrade: [a], inTurn: 2s, to: {program: new, env: {A: b}}}]";
    let (testnet, experiment) = read([SIDECAR, "args: [-v]"], "", spec).unwrap();
    let stored = serde_json::to_string(&(&testnet, &experiment)).unwrap();
    assert_eq!(serde_json::from_str::<(Testnet, Experiment)>(&stored).unwrap(), (testnet, experiment));
}

#[test]
fn a_variable_that_the_nodes_have_is_no_part_of_an_upgrade() {
    let spec = "faults: [{at: 1s, upgrade: [a], to: {env: {SAME: x, OTHER: y}}}]";
    let (testnet, experiment) = read(["env: {SAME: x, OTHER: x}", ""], "", spec).unwrap();
    let valid = validate(&experiment, &testnet).unwrap();
    let FaultKind::Upgrade { to, .. } = &valid.faults[0].kind else { unreachable!() };
    assert_eq!(to.env.keys().collect::<Vec<_>>(), ["OTHER"]);
}

#[test]
fn arguments_that_a_shell_would_drop_are_refused() {
    let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
    for (group, to, path) in [("args: [-x]", "", "nodes[0].args"), ("", "args: [-x]", "to.args")] {
        let text = format!(
            "{head} Chain\nspec: {{command: sh -c node, height: get('/'), block: {{id: get('/')}}}}\n---\n\
             {head} Testnet\nspec: {{chain: {{name: t}}, consensus: {{bft: {{blockTime: 1s}}}}, \
             nodes: [{{name: a, role: validator, {group}}}]}}\n---\n\
             {head} Experiment\nspec: {{testnet: t, faults: [{{at: 1s, upgrade: [a], to: {{{to}}}}}]}}\n"
        );
        let problems = parse(&text, "a.yaml").unwrap_err().to_string();
        assert!(problems.contains(&format!("{path}: would not reach the node")), "{problems}");
    }
}

#[test]
fn each_sidecar_adds_a_grace_period_to_the_time_of_a_shutdown() {
    let extra = |grace: &str| -> Result<u64, String> {
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: c}}\n\
             spec: {{command: c, height: h, block: {{id: i}}, {SIDECAR}, {grace}}}\n---\n\
             apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\n\
             spec: {{chain: {{name: c}}, consensus: {{bft: {{blockTime: 1s}}}}, \
             nodes: [{{name: a, role: validator, count: 3}}]}}\n---\n\
             apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\n\
             spec: {{testnet: t, expect: [agreement]}}\n"
        );
        match &parse(&text, "a.yaml").map_err(|problems| problems.to_string())?[..] {
            [.., Document::Testnet(testnet), Document::Experiment(experiment)] => {
                Ok(validate(experiment, testnet).unwrap().extra_shutdown_time.as_secs())
            }
            other => unreachable!("{other:?}"),
        }
    };
    assert_eq!((extra(""), extra("gracePeriod: 1m")), (Ok(5), Ok(115)));
    assert!(extra("gracePeriod: 11m").unwrap_err().contains("spec.gracePeriod"));
}

#[test]
fn only_a_sidecar_with_its_own_container_can_get_a_new_image_alone() {
    let sidecars = "sidecars: [{name: app, command: app}, {name: own, command: own, image: 'own:1'}]";
    for (process, is_refused) in [("node", true), ("app", true), ("own", false)] {
        let spec = format!("faults: [{{at: 0, upgrade: [a], process: {process}, to: {{image: 'new:2'}}}}]");
        let (testnet, experiment) = read([sidecars, ""], "storage: 1Gi", &spec).unwrap();
        let refusal = fits(Runtime::Pods, &testnet, Some(&experiment)).err();
        assert_eq!(
            refusal.is_some_and(|it| it.to_string().contains("other processes")),
            is_refused,
            "{process}"
        );
    }
}

const DECLARED: &str = "chain: {name: cometbft}";

#[test]
fn an_overlay_maps_absolute_paths_to_files_of_a_declared_chain() {
    for (overlay, more, words) in [
        ("/bin/a: a", "", "nodes[0].overlay: only a declared chain"),
        ("bin/a: a", DECLARED, "is not the absolute path"),
        ("/bin/../a: a", DECLARED, "is not the absolute path"),
        ("/bin/: a", DECLARED, "is not the absolute path"),
        ("/proc/a: a", DECLARED, "would be hidden"),
        ("/bin: a, /bin/a: a", DECLARED, "is a folder"),
        ("/bin/a: ' '", DECLARED, "names no file"),
    ] {
        let problems =
            read([&format!("overlay: {{{overlay}}}"), ""], more, "expect: [agreement]").unwrap_err();
        assert!(problems.contains(words), "{words}: {problems}");
    }
    let needs_folder = |group| read([group, ""], DECLARED, "expect: [agreement]").unwrap().0.runs_a_path();
    assert!(needs_folder("overlay: {/bin/a: a}") && !needs_folder("overlay: {/bin/a: /a}"));
}

#[test]
fn images_on_one_machine_have_the_rules_of_pods_and_allow_an_overlay() {
    let refusals = |group, upgrade: &str| {
        let (testnet, experiment) =
            read([group, ""], DECLARED, &format!("faults: [{{at: 1s, upgrade: [a], {upgrade}}}]")).unwrap();
        [Runtime::OneMachine, Runtime::Images, Runtime::Pods]
            .map(|place| fits(place, &testnet, Some(&experiment)).is_err())
    };
    assert_eq!(refusals("overlay: {/bin/a: a}", "to: {}"), [true, false, true]);
    assert_eq!(refusals("image: old", "to: {}"), [true, false, false]);
    assert_eq!(refusals("program: ./old", "to: {}"), [false, true, true]);
    assert_eq!(refusals("", "to: {program: ./new}"), [false, true, true]);
    assert_eq!(refusals("", "to: {image: new}"), [true, false, true], "only pods need `storage`");
    assert_eq!(refusals(SIDECAR, "process: app, to: {image: new}"), [true; 3]);
}

#[test]
fn the_decision_for_images_is_stored_and_inherited_but_never_written_as_yaml() {
    let (testnet, _) = read(["", ""], DECLARED, "expect: [agreement]").unwrap();
    let running = Testnet { in_images: true, ..testnet.clone() };
    assert!(Testnet::from_stored(&serde_json::to_vec(&running).unwrap()).unwrap().in_images);
    assert_eq!(netsplit_spec::spec_of(&running).unwrap(), netsplit_spec::spec_of(&testnet).unwrap());
    assert!(testnet.inheriting(&running).in_images);
}
