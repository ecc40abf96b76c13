//! Tests parameters, patches, the steps of a ceremony, and stakes.

use std::net::Ipv4Addr;

use netsplit_chain_api::{Ceremony, CeremonyStep, Chain as _, Launch as _, NodeArtifacts, NodeHost};
use netsplit_declared::Declared;
use netsplit_plan::plan_testnet;
use netsplit_spec::{Document, FaultKind, Testnet, crd};
use serde_json::{Value, json};

const PARAMETERS: &str = "parameters: {word: {type: string, example: a, about: a greeting}, \
                          size: {type: integer, default: 1}, fast: {type: boolean, default: false}}";
const STAKED: &str = "staked: true, quorum: 2/3, env: {STAKE: '{{ node.stake }}'}";

fn document(kind: &str, spec: &str) -> String {
    format!("---\napiVersion: netsplit.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: t}}\nspec: {{{spec}}}\n")
}

/// Reads a testnet with a full node, two validators `a`, and a validator `b` that has the fields `group`.
pub(super) fn testnet(chain: &str, parameters: &str, group: &str) -> Result<Testnet, String> {
    let block = "id: get('/id'), transactions: get('/all'), results: get('/results')";
    let chain = format!("command: node, height: get('/'), block: {{{block}}}, {chain}");
    let testnet = format!(
        "chain: {{name: t, parameters: {{{parameters}}}}}, blockTime: 1s, \
         nodes: [{{name: f, role: full}}, {{name: a, count: 2}}, {{name: b, {group}}}]"
    );
    let text = document("Chain", &chain) + &document("Testnet", &testnet);
    let mut documents = netsplit_spec::parse(&text, "t.yaml").map_err(|problems| problems.to_string())?;
    let Some(Document::Testnet(testnet)) = documents.pop() else { unreachable!() };
    // Whatever a file can say must survive a testnet's folder and the API server.
    assert_eq!(Testnet::from_stored(&serde_json::to_vec(&testnet).unwrap()).unwrap(), testnet);
    let chain = crd::Chain::of(&testnet.declared().unwrap()).unwrap().read().unwrap();
    assert_eq!(crd::Testnet::of(&testnet).unwrap().read_with(&[chain]).unwrap(), testnet);
    Ok(testnet)
}

fn render(
    chain: &str,
    parameters: &str,
    group: &str,
) -> Result<(Vec<NodeArtifacts>, Option<Ceremony>), String> {
    let plan = plan_testnet(&testnet(chain, parameters, group)?);
    let chain = Declared::new(&plan, None).unwrap();
    chain.validate().map_err(|error| error.to_string())?;
    let hosts = vec![NodeHost::local(Ipv4Addr::LOCALHOST.into(), "/n".into()); 4];
    Ok((chain.build(&plan, &hosts).unwrap(), chain.ceremony(&plan, &hosts).unwrap()))
}

#[test]
fn parameters_keep_their_types_in_patches() {
    let chain = PARAMETERS.to_owned()
        + ", files: {a.json: '{\"old\": 0, \"own\": 0}'}, patches: [{file: a.json, remove: [old], set: {own: 1}, \
           add: {new: ['{{ parameters.word }}', '{{ parameters.size }}', '{{ parameters.size }}s', \
           {'{{ testnet }}': '{{ parameters.fast }}'}]}}]";
    let (nodes, _) =
        render(&chain, "word: '7', fast: true", "patches: [{file: a.json, set: {own: 2}}]").unwrap();
    for (node, own) in nodes.iter().zip([1, 1, 1, 2]) {
        let file: Value = serde_json::from_slice(&node.files[0].bytes).unwrap();
        assert_eq!(file, json!({"own": own, "new": ["7", 1, "1s", {"t": true}]}));
    }
}

#[test]
fn wrong_parameters_are_refused() {
    for (chain, parameters, words) in [
        (PARAMETERS, "", "spec.chain.parameters.word: is missing (a greeting)"),
        (PARAMETERS, "word: a, sizze: 1", "did you mean `size`?"),
        (PARAMETERS, "word: 1", "expected a string"),
        (PARAMETERS, "word: a, size: '1'", "expected a whole number"),
        (PARAMETERS, "word: a, size: 99999999999999999999", "of at most 9223372036854775807"),
        (PARAMETERS, "word: 0.100000000000000001", "would be rounded to 0.1"),
        (PARAMETERS, "word: off", "is ambiguous"),
        (PARAMETERS, "word: {from: a.txt}", "`from` works only"),
        ("", "word: a", "has no parameters"),
        ("parameters: {a: {type: string}}", "", "needs a `default`"),
        ("parameters: {a: {type: boolean, default: 1}}", "", "spec.parameters.a.default: expected `true`"),
    ] {
        let error = render(chain, parameters, "").unwrap_err();
        assert!(error.contains(words), "{chain}, {parameters}: {error}");
    }
}

#[test]
fn what_would_have_no_effect_is_refused() {
    let patch = "patches: [{file: a.json, set: {key: 1}}]";
    for (chain, group, words) in [
        ("", patch, "group `b`: patches[0]: cannot patch a.json: neither `files` nor `setup`"),
        ("files: {a.json: '{}'}", patch, "there is no key `key`"),
        ("patches: [{file: a.conf, set: {a: 1}}]", "", "set `format`"),
        ("patches: [{file: a.json}]", "", "changes nothing"),
        ("patches: [{file: a.json, set: {a: null}}]", "", "expected a value"),
        ("patches: [{file: a.json, set: {a: '{{ node.absent }}'}}]", "", "undefined value"),
        ("setup: {commands: [{copy: a, to: b, image: c}]}", "", "only `run` has an `image`"),
        ("setup: {commands: [{copy: a}]}", "", "needs a destination"),
        ("setup: {commands: [{run: a, copy: b, to: c}]}", "", "exactly one of"),
        ("setup: {commands: [{copy: a, to: a/b}]}", "", "inside the folder that is copied"),
        ("setup: {commands: [{in: nodes, write: a, to: ../../a}]}", "", "is not inside the folder"),
        ("setup: {commands: [{run: a, if: parameters.absent}]}", "", "spec.setup.commands[0].if: undefined"),
        ("quorum: 2/3", "stake: 2", "`staked: true`"),
        ("staked: true", "", "needs `quorum`"),
        ("staked: true, quorum: 2/3", "stake: 2", "would ignore these stakes"),
    ] {
        let error = render(chain, "", group).unwrap_err();
        assert!(error.contains(words), "{chain}, {group}: {error}");
    }
}

#[test]
fn a_ceremony_runs_the_program_of_a_group_only_if_the_chain_opts_in() {
    for (opts_in, of_b) in [(false, "b-0: node, 2 variables"), (true, "b-0: newer, 2 variables")] {
        let chain = format!(
            "env: {{A: a, B: '{{{{ node.name }}}}'}}, setup: {{useGroupProgram: {opts_in}, \
             commands: [node, {{run: node, in: validators, if: node.ordinal == 0}}]}}"
        );
        let steps = render(&chain, "", "program: newer").unwrap().1.unwrap().steps;
        let steps = steps.iter().map(|step| {
            let CeremonyStep::Run(run) = step else { panic!("{step:?}") };
            format!("{}: {}, {} variables", run.folder.display(), run.words[0], run.environment.len())
        });
        assert_eq!(steps.collect::<Vec<_>>(), [": node, 1 variables", "a-0: node, 2 variables", of_b]);
    }
}

#[test]
fn templates_quorums_and_selectors_use_the_same_stakes() {
    let (nodes, _) = render(STAKED, "", "stake: 10").unwrap();
    assert_eq!(nodes.iter().map(|node| &node.environment[0].1).collect::<Vec<_>>(), ["0", "1", "1", "10"]);
    let kill = |selector: &str| {
        let text = document(
            "Experiment",
            &format!("testnet: t, faults: [{{at: 1s, for: 2s, kill: ['{selector}']}}]"),
        );
        let Document::Experiment(experiment) = netsplit_spec::parse(&text, "e.yaml").unwrap().remove(0)
        else {
            unreachable!()
        };
        netsplit_spec::validate(&experiment, &testnet(STAKED, "", "stake: 10").unwrap())
    };
    let valid = kill("stake:2/3").unwrap();
    assert_eq!((valid.finality.quorum, valid.finality.votes(&[0, 1, 2])), (Some(9), 2));
    assert!(matches!(&valid.faults[0].kind, FaultKind::Kill { kill, .. } if kill == &[3]));
    assert!(valid.faults[0].live.is_none());
    assert!(kill("leader:next").is_err());
}

#[test]
fn with_init_all_patches_are_left_to_the_launcher() {
    for setup in ["", ", setup: {commands: [node]}"] {
        let chain = "init: [node init], patches: [{file: a.json, set: {a: 1}}]".to_owned() + setup;
        let (nodes, ceremony) = render(&chain, "", "patches: [{file: b.toml, set: {b: 2}}]").unwrap();
        let netsplit_chain_api::Start::Launched { patches, has_ceremony, .. } = &nodes[3].start else {
            unreachable!()
        };
        assert_eq!(*has_ceremony, ceremony.is_some());
        let paths: Vec<_> = patches.iter().map(|patch| patch.path.to_str().unwrap()).collect();
        assert_eq!(paths, ["a.json", "b.toml"]);
        assert!(ceremony.iter().flat_map(|ceremony| &ceremony.patches).all(Vec::is_empty));
    }
}

#[test]
fn a_command_runs_in_its_own_image_or_in_that_of_a_validator() {
    for (opts_in, images) in [(false, &["usual", "tool-t"][..]), (true, &["usual", "newer", "tool-t"])] {
        let chain = format!(
            "image: usual, setup: {{useGroupProgram: {opts_in}, \
             commands: [node, {{each: node}}, {{run: tool, image: 'tool-{{{{ testnet }}}}'}}]}}"
        );
        assert_eq!(render(&chain, "", "image: newer").unwrap().1.unwrap().images(), images);
    }
}

#[test]
fn images_are_templates_and_an_empty_one_counts_as_omitted() {
    let chain = format!(
        "{PARAMETERS}, image: '{{{{ parameters.word }}}}', setup: {{commands: [node]}}, \
         sidecars: [{{name: app, command: app, image: '{{{{ parameters.word }}}}', init: ['app {{{{ testnet }}}}']}}]"
    );
    let (nodes, ceremony) = render(&chain, "word: mine", "").unwrap();
    assert_eq!(ceremony.unwrap().images(), ["mine"]);
    assert_eq!(nodes[0].sidecars[0].image.as_deref(), Some("mine"));
    assert_eq!(nodes[0].sidecars[0].init, [["app", "t"]]);

    assert_eq!(render(&chain, "word: ''", "").unwrap().0[0].sidecars[0].image, None);
    let plan = plan_testnet(&testnet(&chain, "word: ''", "").unwrap());
    let refusal = Declared::new(&plan, None).unwrap().pods().unwrap_err();
    assert!(refusal.contains("`{{ parameters.word }}` in the Chain `t` is empty"), "{refusal}");
}

#[test]
fn a_group_inherits_the_parameters_that_it_does_not_set() {
    let chain = PARAMETERS.to_owned()
        + ", files: {own: '{{ parameters.word }}{{ parameters.size }}'}, \
           env: {SIZES: \"{{ nodes | map(attribute='parameters.size') | join }}\"}, \
           setup: {commands: [{in: nodes, run: '{{ parameters.word }} init'}, '{{ parameters.word }} collect']}";
    for name in ["", "name: t,"] {
        let group = format!("chain: {{{name} parameters: {{word: b}}}}");
        let (nodes, ceremony) = render(&chain, "word: a, size: 2", &group).unwrap();
        let files: Vec<_> = nodes.iter().map(|node| &node.files[0].bytes[..]).collect();
        assert_eq!(files, [b"a2", b"a2", b"a2", b"b2"]);
        let programs: Vec<_> = ceremony.unwrap().commands().map(|words| words[0].clone()).collect();
        assert_eq!(programs, ["a", "a", "a", "b", "a"]);
    }
    let (nodes, _) = render(&chain, "word: a", "chain: {parameters: {size: 5}}").unwrap();
    assert_eq!(nodes[0].environment[0].1, "1115");
}

#[test]
fn a_parameter_that_reaches_the_genesis_cannot_differ_between_groups() {
    let differing =
        |field: &str| testnet(&format!("{PARAMETERS}, {field}"), "word: a", "chain: {parameters: {size: 5}}");
    for (field, named) in [
        ("setup: {commands: ['init {{ parameters.size }}']}", "setup"),
        ("setup: {commands: [{in: nodes, run: 'init {{ node.parameters.size }}'}]}", "setup"),
        ("files: {Genesis.json: \"{{ parameters['size'] }}\"}", "files.Genesis.json"),
        (
            "files: {genesis.json: '{}'}, patches: [{file: genesis.json, add: {a: '{{ parameters.size }}'}}]",
            "patches",
        ),
    ] {
        let problem = differing(field).unwrap_err();
        assert!(
            problem.contains("spec.nodes[2].chain.parameters.size: differs from that of the group `f`"),
            "{problem}"
        );
        assert!(problem.contains(&format!("in `{named}`")), "{problem}");
    }
    differing("files: {genesis.json: '{{ parameters.word }} {{ nodes[0].parameters.size }}'}").unwrap();
}

#[test]
fn a_parameter_takes_only_its_listed_values() {
    let chain = "parameters: {mode: {type: string, default: a, values: [a, b]}}";
    testnet(chain, "mode: b", "chain: {parameters: {mode: a}}").unwrap();
    for (chain, group, said) in [
        (
            chain,
            "chain: {parameters: {mode: c}}",
            "nodes[2].chain.parameters.mode: expected one of `\"a\"`, `\"b\"`",
        ),
        (chain, "chain: {parameters: {mood: a}}", "mood: unknown parameter"),
        (&chain.replace("default: a", "default: c"), "", "spec.parameters.mode.default: expected one of"),
        (&chain.replace("[a, b]", "[a, 1]"), "", "spec.parameters.mode.values[1]: expected a string"),
    ] {
        let problem = testnet(chain, "", group).unwrap_err();
        assert!(problem.contains(said), "{problem}");
    }
}

#[test]
fn only_a_change_to_the_genesis_of_some_groups_is_a_difference() {
    let difference = |group: &str| testnet(PARAMETERS, "word: a", group).unwrap().genesis_difference();
    assert_eq!(difference("patches: [{file: app.toml, set: {a: 1}}]"), None);
    for group in ["patches: [{file: config/genesis.json, set: {a: 1}}]", "files: {genesis.json: '{}'}"] {
        assert!(
            difference(group).unwrap().starts_with("the groups `a` and `b` have different genesis files")
        );
    }
}

#[test]
fn a_patch_applies_only_where_its_condition_holds() {
    let chain = PARAMETERS.to_owned()
        + ", files: {a.json: '{\"fast\": 0}'}, patches: [{file: a.json, if: parameters.fast, set: {fast: 1}}]";
    let (nodes, _) = render(&chain, "word: a", "chain: {parameters: {fast: true}}").unwrap();
    let fast =
        |node: &NodeArtifacts| serde_json::from_slice::<Value>(&node.files[0].bytes).unwrap()["fast"].clone();
    assert_eq!(nodes.iter().map(fast).collect::<Vec<_>>(), [0, 0, 0, 1]);
}

#[test]
fn a_node_is_customized_by_anything_that_may_change_its_settings() {
    for (group, expected) in [("args: [a]", "1"), ("program: other", "1"), ("image: other", "0")] {
        let (nodes, _) = render("env: {OWN: '{{ 1 if node.customized else 0 }}'}", "", group).unwrap();
        assert_eq!([&nodes[0].environment[0].1, &nodes[3].environment[0].1], ["0", expected], "{group}");
    }
}
