//! Fields that are set from outside a file.

use netsplit_spec::{Document, Files, Override, Overrides, Problems};
use proptest::prelude::*;

const FILE: &str = "\
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: net}
spec:
  consensus: {bft: {blockTime: 200ms}}
  topology: mesh
  nodes: [{name: old, role: validator, count: 3}, {name: new, role: validator, count: 1}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash}
spec:
  testnet: net
  faults:
    - {name: first, at: 5s, for: 5s, kill: [old-0]}
    - {at: 20s, for: 6s, kill: [old-1]}
  expect: [agreement, recover: {within: 7s, after: first}]
";

fn overrides(texts: &[&str]) -> Overrides {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

fn read(text: &str, texts: &[&str]) -> Result<Vec<Document>, Problems> {
    overrides(texts).parse(text, "f.yaml", &Files::new(), &[])
}

#[test]
fn an_override_means_what_the_edited_file_means() {
    let cases: [(&[&str], &str, &str); 13] = [
        (&["spec.links.latency=83ms"], "  topology:", "  links: {latency: 83ms}\n  topology:"),
        (&["spec.consensus.bft.blockTime=1s", "spec.consensus.bft.blockTime=300ms"], "200ms", "300ms"),
        (&["spec.faults[1].for=9s"], "for: 6s", "for: 9s"),
        (&["spec.faults[first].for=9s"], "for: 5s", "for: 9s"),
        (&["spec.faults[*].for=6s"], "for: 5s", "for: 6s"),
        (&["spec.faults[0].kill=[old-2, new]"], "[old-0]", "[old-2, new]"),
        (&["spec.nodes[new].count=2"], "count: 1", "count: 2"),
        (&["spec.expect[recover].recover.within=8s"], "7s", "8s"),
        (&["spec.expect[agreement]=null"], "agreement, ", ""),
        (&["spec.topology.regular.degree=2"], "mesh", "{regular: {degree: 2}}"),
        (&["spec.topology=null", "spec.load.transfersPerSecond=null"], "  topology: mesh\n", ""),
        (&["spec.seed=18446744073709551615"], "  topology:", "  seed: 18446744073709551615\n  topology:"),
        (&["spec.\"baseline\"=3s"], "  testnet: net", "  testnet: net\n  baseline: 3s"),
    ];
    for (texts, old, new) in cases {
        let edited = read(&FILE.replace(old, new), &[]).unwrap();
        assert_eq!(read(FILE, texts), Ok(edited), "{texts:?}");
    }
}

#[test]
fn a_field_of_two_kinds_goes_to_the_one_that_takes_its_value() {
    assert!(!"spec.faults=off".parse::<Override>().unwrap().is_for_experiments());
    let documents = read(FILE, &["spec.faults=[{name: first, at: 5s, for: 1s, pause: [new]}]"]).unwrap();
    let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
    assert!(testnet.faults);
    assert_eq!(experiment.faults.len(), 1);
}

#[test]
fn a_wrong_value_is_blamed_on_the_override_and_not_on_a_line_of_the_file() {
    for text in
        ["spec.consensus.bft.blockTime=fast", "spec.links={latenzy: 1ms}", "spec.faults[0].kill[0]=none"]
    {
        let problems = read(FILE, &[text]).unwrap_err().to_string();
        assert!(problems.starts_with("--set: "), "{problems}");
    }
    let problems = read(&FILE.replace("count: 3", "count: x"), &["spec.nodes[old].role=full"]).unwrap_err();
    assert!(problems.to_string().contains("f.yaml:7: Testnet/net: spec.nodes[0].count"), "{problems}");
}

#[test]
fn a_removed_value_is_blamed_on_the_override() {
    for text in ["spec.testnet=null", "spec.nodes[old].name=null", "spec.faults[first].kill[0]=null"] {
        let problems = read(FILE, &[text]).unwrap_err().to_string();
        assert!(problems.starts_with("--set: "), "{text}: {problems}");
    }
}

#[test]
fn a_problem_that_only_an_override_causes_names_the_option() {
    let problems = |text: &str, set| read(text, &[set]).unwrap_err().to_string();
    let no_nodes = problems(FILE, "spec.nodes[*].count=0");
    assert!(no_nodes.starts_with("--set: Testnet/net: spec.nodes: "), "{no_nodes}");
    let conflict = problems(FILE, "spec.nodes[old].count=1");
    assert!(conflict.starts_with("f.yaml:16: ") && conflict.ends_with("(only with --set)"), "{conflict}");
    let own = problems(&FILE.replace("role: validator", "role: full"), "spec.nodes[old].count=4");
    assert!(own.starts_with("f.yaml:7: ") && !own.contains("--set"), "{own}");
}

#[test]
fn a_varied_value_is_blamed_on_its_own_option() {
    let varied = "spec.consensus.bft.blockTime=fast".parse::<Override>().unwrap().varied();
    let all: Overrides = ["spec.baseline=soon".parse().unwrap(), varied].into_iter().collect();
    let problems = all.parse(FILE, "f.yaml", &Files::new(), &[]).unwrap_err();
    let sources: Vec<_> =
        problems.iter().map(|one| (one.file.as_str(), one.line, one.path.as_str())).collect();
    assert_eq!(sources, [("--set", None, "spec.baseline"), ("--vary", None, "spec.consensus.bft.blockTime")]);
}

#[test]
fn a_problem_that_is_found_after_reading_names_the_source_of_its_value() {
    let documents = read(FILE, &["spec.nodes[new].count=2"]).unwrap();
    let Document::Testnet(testnet) = &documents[0] else { panic!() };
    let problem = |path| testnet.origin.problem("Testnet/net", path, "wrong").to_string();
    assert_eq!(problem("spec.nodes[0].count"), "f.yaml:7: Testnet/net: spec.nodes[0].count: wrong");
    assert_eq!(problem("spec.nodes[1].count"), "--set: Testnet/net: spec.nodes[1].count: wrong");
}

#[test]
fn the_place_of_a_chains_field_is_its_line_or_its_option() {
    let chain = "apiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {name: mine}\nspec:\n  \
                 command: node\n  height: get('/')\n  block: {id: get('/id')}\n";
    let varied = "spec.ports.api=8000".parse::<Override>().unwrap().varied();
    let all: Overrides = ["spec.command=other".parse().unwrap(), varied].into_iter().collect();
    let documents = all.parse(chain, "c.yaml", &Files::new(), &[]).unwrap();
    let Document::Chain(chain) = &documents[0] else { panic!() };
    assert_eq!(chain.place_of("height"), "c.yaml:6: Chain/mine: spec.height");
    assert_eq!(chain.place_of("command"), "--set: Chain/mine: spec.command");
    assert_eq!(chain.place_of("ports.api"), "--vary: Chain/mine: spec.ports.api");
}

#[test]
fn no_expectation_is_replaced_in_silence() {
    let problems = read(FILE, &["spec.expect[0].progress.within=5s"]).unwrap_err().to_string();
    assert!(problems.contains("has several expectations"), "{problems}");
}

#[test]
fn an_item_that_is_not_there_is_missed_and_changes_nothing() {
    let texts = ["spec.nodes[newer].count=2", "spec.links.matrix[0].latency=1ms", "spec.faults[1].for=6s"];
    let documents = read(FILE, &texts).unwrap();
    assert_eq!(documents, read(FILE, &[]).unwrap());
    let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
    let all = overrides(&texts);
    let missed = all.missed(&[&testnet.origin, &experiment.origin]);
    let needs: Vec<String> = missed.into_iter().map(Override::needs).collect();
    assert_eq!(needs, ["Testnet with `spec.nodes[newer]`", "Testnet with `spec.links.matrix[0]`"]);
}

#[test]
fn files_and_chains_that_an_override_names_are_asked_for() {
    let all = overrides(&["spec.links.matrix=own.csv", "spec.chain.name=mine"]);
    assert_eq!(all.named_files(FILE), ["own.csv".to_owned()].into());
    assert_eq!(all.named_chains(FILE), ["mine".to_owned()].into());
}

#[test]
fn a_wrong_path_says_what_to_write() {
    for (text, said) in [
        ("spec.links.latenzy=1ms", "spec.links: unknown field `latenzy`, did you mean `latency`?"),
        ("spec.chain.nme=etcd", "did you mean `name`?"),
        ("spec.nodes[0].cout=1", "did you mean `count`?"),
        ("links.latency=1ms", "did you mean `spec.links.latency`?"),
        ("metadata.name=other", "only fields within `spec`"),
        ("spec={}", "only fields within `spec`"),
        ("spec.nodes.count=2", "`spec.nodes` is a list: write `spec.nodes[0].count`"),
        ("spec.links[0]=1", "`spec.links` is not a list"),
        ("spec.links.latency.ms=1", "has no fields"),
        ("spec.links.latency", "has no value"),
        ("spec.links.latency=", "the value is empty"),
        ("spec.nodes[0.count=1", "needs a closing `]`"),
        ("spec..seed=1", "has no name"),
        ("spec.faults[0].kill=[a", "is YAML"),
    ] {
        let error = text.parse::<Override>().unwrap_err().to_string();
        assert!(error.contains(said), "{text}: {error}");
    }
}

proptest! {
    #[test]
    fn no_text_breaks_the_reader(
        text in r#"spec(\.(nodes|faults|expect|links|kill|name|ü|"a.b")|\[(0|9|\*|new|)\]){0,4}=[\[\]{}'"a1:, ~ü-]{0,8}"#,
    ) {
        if let Ok(one) = text.parse::<Override>()
            && let Err(problems) = Overrides::from_iter([one]).parse(FILE, "f.yaml", &Files::new(), &[])
        {
            prop_assert!(problems.iter().all(|problem| problem.line.is_none_or(|line| line <= 17)), "{problems}");
        }
    }
}
