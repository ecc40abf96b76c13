//! Tests which fields are masked, and that a mask is never used as a value.

use std::{fmt::Write as _, path::PathBuf};

use netsplit_spec::{
    Document, Experiment, Files, NamedFile, Override, Overrides, Problems, Testnet, bundled,
    secrets::Secrets, spec_of,
};
use serde_json::{Value, json};

const ORIGINAL: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: t}
spec:
  command: node
  height: get('/')
  block: {id: height}
  auth: me:HIDDEN1
  ports: {named: {admin: {port: 9000, auth: "me:HIDDEN2"}}}
  parameters:
    rpcPassword: {type: string, default: HIDDEN3}
    licence: {type: string, default: HIDDEN4}
    level: {type: string, default: shown1}
  secrets: [URL]
  env: {URL: HIDDEN5, API_TOKEN: HIDDEN6, MODE: shown2}
  files:
    key.pem: {from: key.pem, secret: true}
    login: {template: "{{ node.name }} HIDDEN7", secret: true}
    licence: {template: "{{ parameters.licence }}", secret: true}
    config: "shown3 {{ parameters.rpcPassword }}"
    notes: shown4
  join: {env: {PEER_KEY: HIDDEN8}, files: {seed: {text: HIDDEN9, secret: true}}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: t}
spec:
  chain: {name: t, parameters: {licence: {from: key.pem}}}
  blockTime: 1s
  secrets: [WORD]
  nodes:
    - {name: a, env: {WORD: HIDDEN10}, files: {own: {text: HIDDEN11, secret: true}}}
    - {name: b, env: {WORD: HIDDEN12}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: t}
spec:
  testnet: t
  faults: [{at: 1s, upgrade: [a], to: {env: {WORD: HIDDEN13, MODE: shown5}}}]
  expect: [agreement]
"#;

/// Reads a text as the file `/ci/NAME`, next to the key and to an `original`.
fn read(name: &str, text: &str, original: &str, set: &[&str]) -> Result<(Testnet, Experiment), Problems> {
    let overrides: Overrides = set.iter().map(|one| one.parse().unwrap()).collect();
    let named = |name: String| {
        let path = PathBuf::from("/ci").join(&name).display().to_string();
        let text = if path == "/ci/key.pem" { "HIDDEN\nKEY\n" } else { original };
        (name, NamedFile { path, text: Ok(text.to_owned()) })
    };
    let files: Files = overrides.named_files(text).into_iter().map(named).collect();
    let documents = overrides.parse(text, &format!("/ci/{name}"), &files, &[])?;
    let [_, Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
    Ok((testnet.clone(), experiment.clone()))
}

fn original(set: &[&str]) -> (Testnet, Experiment) {
    read("t.yaml", ORIGINAL, "", set).unwrap()
}

fn masked((testnet, experiment): &(Testnet, Experiment)) -> String {
    let chain = testnet.declared().unwrap();
    let specs =
        [("Chain", spec_of(&chain)), ("Testnet", spec_of(testnet)), ("Experiment", spec_of(experiment))];
    let mut text = String::new();
    for (kind, spec) in specs {
        let mut spec = spec.unwrap();
        Secrets::of(testnet).mask_with_references(&mut spec, &[&testnet.origin], &|file| Some(file.into()));
        let document = json!({ "apiVersion": netsplit_spec::API_VERSION, "kind": kind, "metadata": { "name": "t" }, "spec": spec });
        writeln!(text, "---\n{document}").unwrap();
    }
    text
}

#[test]
fn each_secret_field_is_masked_and_restored_from_its_original() {
    let first = original(&[]);
    let text = masked(&first);
    assert!(!text.contains("HIDDEN") && text.matches("shown").count() == 5, "{text}");
    let second = read("repeat.yaml", &text, ORIGINAL, &[]).unwrap();
    assert_eq!(second, first);
    assert_eq!(masked(&second), text);

    let secrets = Secrets::of(&first.0);
    assert_eq!(["own", "config", "notes"].map(|path| secrets.is_in_file(path)), [true, true, false]);
}

#[test]
fn a_mask_without_an_original_is_refused_until_its_value_is_given() {
    let set = ["spec.nodes[b].env.WORD=HIDDEN0"];
    let first = original(&set);
    let text = masked(&first);
    let problems = read("repeat.yaml", &text, ORIGINAL, &[]).unwrap_err().to_string();
    assert!(problems.ends_with("pass it with `--set 'spec.nodes[b].env.WORD=VALUE'`"), "{problems}");
    assert!(read("repeat.yaml", &text, ORIGINAL, &["spec.nodes[b].env.WORD=<secret>"]).is_err());
    assert_eq!(read("repeat.yaml", &text, ORIGINAL, &set).unwrap(), first);

    let changed = ORIGINAL.replace("  auth: me:HIDDEN1\n", "");
    let problems = read("repeat.yaml", &text, &changed, &set).unwrap_err().to_string();
    assert!(
        problems.contains("spec.auth: this secret was left out (/ci/t.yaml no longer has it)"),
        "{problems}"
    );
    assert!(netsplit_spec::parse(&masked(&original(&[])), "").is_err());
}

#[test]
fn an_override_is_masked_if_it_sets_a_secret() {
    for (text, is_secret) in [
        ("spec.auth=a:b", true),
        ("spec.env.URL=a", true),
        ("spec.nodes[a].env={WORD: a}", true),
        ("spec.nodes[a].files.new={text: a, secret: true}", true),
        ("spec.files.login.template=a", true),
        ("spec.chain.parameters.licence=a", true),
        ("spec.faults[0].to.env.WORD=a", true),
        ("spec.env.MODE=a", false),
        ("spec.chain.parameters.level=a", false),
        ("spec.nodes[a].count=2", false),
    ] {
        let (testnet, experiment) = original(&[text]);
        let origins = [&testnet.origin, &testnet.declaration.as_ref().unwrap().origin, &experiment.origin];
        let shown = Secrets::of(&testnet).shown(&text.parse().unwrap(), &origins);
        let path = text.split_once('=').unwrap().0;
        assert_eq!(shown, if is_secret { format!("{path}=<secret>") } else { text.to_owned() });
    }
    assert_eq!("spec.env.MODE=a".parse::<Override>().unwrap().to_string(), "spec.env.MODE=<secret>");
}

#[test]
fn the_description_of_an_upgrade_has_no_secret() {
    let (testnet, experiment) = original(&[]);
    let valid = netsplit_spec::validate(&experiment, &testnet).unwrap();
    let netsplit_spec::FaultKind::Upgrade { to, .. } = &valid.faults[0].kind else { panic!() };
    assert_eq!(to.to_string(), "MODE=shown5 WORD=<secret> the group's own");
}

#[test]
fn a_misspelled_name_in_secrets_is_a_problem() {
    let problems = read("t.yaml", &ORIGINAL.replace("[WORD]", "[WORT]"), "", &[]).unwrap_err().to_string();
    assert!(problems.contains("spec.secrets[0]") && problems.contains("did you mean `WORD`"), "{problems}");
}

#[test]
fn a_bundled_chain_has_no_secret() {
    for chain in bundled::ALL.iter().map(bundled::Bundled::declaration) {
        let mut masked: Value = json!(chain);
        Secrets::of_chain(&chain).mask(&mut masked);
        assert_eq!(masked, json!(chain), "{}", chain.name);
    }
}
