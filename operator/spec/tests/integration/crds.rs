//! Objects of the Kubernetes API mean what the same files mean, and their schema is the committed one.

use netsplit_spec::{Chain, Document, crd, parse};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../charts/netsplit/crds");

#[test]
fn the_committed_definitions_match_the_types() {
    for (file, definition) in crd::definitions() {
        let path = format!("{FOLDER}/{file}");
        let committed = std::fs::read_to_string(&path).unwrap_or_default();
        let made = serde_saphyr::to_string(&definition).unwrap();
        assert!(committed == made, "{path} does not match the types: run `make gen`");
    }
}

/// Converts the text to JSON, as the API server would return it.
fn object(text: &str) -> serde_json::Value {
    serde_saphyr::from_str(text).unwrap()
}

fn testnet(spec: &str) -> crd::Testnet {
    let head = "{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {name: net}, spec: ";
    serde_json::from_value(object(&format!("{head}{spec}}}"))).unwrap()
}

#[test]
fn the_examples_mean_the_same_as_objects_and_as_files() {
    for text in [
        include_str!("../../../../examples/quickstart.yaml"),
        include_str!("../../../../examples/split-brain.yaml"),
        include_str!("../../../../examples/cometbft.yaml"),
        include_str!("../../../../examples/far-apart.yaml"),
    ] {
        let documents = parse(text, "example").unwrap();
        let objects: Vec<_> = text.split("\n---\n").map(object).collect();
        assert_eq!(documents.len(), objects.len());
        for (document, object) in documents.into_iter().zip(objects) {
            let read = match document {
                Document::Testnet(_) => {
                    Document::Testnet(serde_json::from_value::<crd::Testnet>(object).unwrap().read().unwrap())
                }
                Document::Chain(_) => {
                    Document::Chain(serde_json::from_value::<crd::Chain>(object).unwrap().read().unwrap())
                }
                Document::Experiment(_) => {
                    let object: crd::Experiment = serde_json::from_value(object).unwrap();
                    Document::Experiment(object.read().unwrap())
                }
            };
            assert_eq!(read, document);
        }
    }
}

#[test]
fn numbers_and_switches_are_read_as_in_a_file() {
    let object = testnet(
        "{consensus: {bft: {blockTime: 100ms}}, nodes: [{name: a, role: validator}], load: {transfersPerSecond: 50}, \
         faults: false, storage: 1Gi, seed: 7}",
    );
    let read = object.read().unwrap();
    assert_eq!(read.load.unwrap().transfers_per_second, 50);
    assert_eq!((read.faults, read.storage.as_deref(), read.seed), (false, Some("1Gi"), Some(7)));
    let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: net}\nspec: {consensus: {bft: \
                {blockTime: 100ms}}, nodes: [{name: a, role: validator}], load: {transfersPerSecond: 50}, \
                faults: off, storage: 1Gi, seed: 7}\n";
    assert_eq!(parse(text, "net.yaml").unwrap(), [Document::Testnet(read)]);
}

#[test]
fn every_problem_of_an_object_is_reported_without_a_line() {
    let object = testnet(
        "{consensus: {bft: {blockTime: 500}}, nodes: [{name: a, role: full, count: 300}], storage: 1GB}",
    );
    let problems = object.read().unwrap_err().to_string();
    let expected = "Testnet/net: spec.consensus.bft.blockTime: `500` has no unit: write `500ms` or `500s`\n\
                    Testnet/net: spec.nodes[0].count: 300 is too large: the maximum is 200\n\
                    Testnet/net: spec.nodes: no group has `role: validator`: no node would make blocks\n\
                    Testnet/net: spec.storage: `1GB` is not a size: write a number and a unit, as in `512Mi` or `1Gi`";
    assert_eq!(problems, expected);
}

#[test]
fn an_experiment_with_faults_is_refused_by_a_testnet_without_them() {
    let mut net =
        testnet("{consensus: {bft: {blockTime: 100ms}}, nodes: [{name: a, role: validator, count: 2}]}");
    let experiment: crd::Experiment = serde_json::from_value(object(
        "{apiVersion: netsplit.dev/v1alpha1, kind: Experiment, metadata: {name: e}, spec: {testnet: net, faults: [{at: 0, \
         for: 5s, partition: [[a-0], [a-1]]}]}}",
    ))
    .unwrap();
    let experiment = experiment.read().unwrap();
    netsplit_spec::validate(&experiment, &net.read().unwrap()).unwrap();
    let mut spec = serde_json::to_value(&net.spec).unwrap();
    spec["faults"] = false.into();
    net.spec = serde_json::from_value(spec).unwrap();
    let refused = netsplit_spec::validate(&experiment, &net.read().unwrap()).unwrap_err();
    assert!(refused.to_string().contains("faults: off"), "{refused}");
}

#[test]
fn a_chain_is_a_name_or_a_map_with_its_options() {
    for (written, chain) in [("netsplit", Chain::Netsplit), ("{cometbft: {}}", Chain::Cometbft {})] {
        let spec = format!(
            "{{chain: {written}, consensus: {{bft: {{blockTime: 1s}}}}, nodes: [{{name: a, role: validator}}]}}"
        );
        let read = testnet(&spec).read().unwrap();
        assert_eq!(read.chain, chain);
        assert_eq!(crd::Testnet::of(&read).unwrap().read().unwrap(), read);
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: net}}\nspec: {spec}\n"
        );
        assert_eq!(parse(&text, "net.yaml").unwrap(), [Document::Testnet(read)]);
    }
}

#[test]
fn a_change_of_an_object_leaves_its_block_time_where_it_was_written() {
    let mut net = testnet("{blockTime: 1000ms, nodes: [{name: a, role: validator}, {name: b, role: full}]}");
    let mut wanted = net.read().unwrap();
    wanted.nodes[1].count = 3;
    net.set_spec(&wanted).unwrap();
    assert_eq!(net.read().unwrap(), wanted);
    let spec = serde_json::to_value(&net.spec).unwrap();
    assert_eq!(spec["blockTime"], "1000ms");
    assert!(spec.get("consensus").is_none(), "{spec}");
}

/// Returns the pattern that the schema has for a field of a testnet.
fn pattern(field: &str) -> regex::Regex {
    let [(_, testnet), ..] = crd::definitions();
    let schema = serde_json::to_value(testnet.spec.versions[0].schema.clone()).unwrap();
    let path =
        format!("/openAPIV3Schema/properties/spec/properties/{}/pattern", field.replace('.', "/properties/"));
    regex::Regex::new(schema.pointer(&path).unwrap().as_str().unwrap()).unwrap()
}

#[test]
fn the_schema_accepts_units_as_people_write_them() {
    let rows = [
        (
            "links.latency",
            "0, 0s, 500ms, 20 ms, 20\u{a0}ms, 1m30s, 1 hour 30 minutes, 1.5 s, 1;5s, .5s, 20MS, 5 min, 250 µs",
            "20, fast, 5 apples, ms, 1.s, -5s",
        ),
        ("links.loss", "0, 2%, 10 %, 0;5%, 0.05 percent", "2, some, 10 %%, -1%"),
        (
            "links.rate",
            "10mbit, 100 Mbit/s, 100 Mbits/sec, 100Mbps, 100 Mb/s, 1;5 Gbit/s, 500 kbit per second",
            "10, 10mb, 10M, mbit, fast",
        ),
        ("load.transfersPerSecond", "500/s, 500, 500 / s, 500 per second, 500 tps, 120/m", "many, 5/h, -1"),
    ];
    for (field, taken, refused) in rows {
        let pattern = pattern(field);
        for text in taken.split(", ") {
            assert!(pattern.is_match(&text.replace(';', ",")), "{field}: {text}");
        }
        for text in refused.split(", ") {
            assert!(!pattern.is_match(text), "{field}: {text}");
        }
    }
}

/// The command line writes with strict validation, so the API server refuses a field that the schema lacks.
fn assert_has_only_known_fields(document: &Document) {
    fn check(value: &serde_json::Value, schema: &serde_json::Value, path: &str) {
        if schema["x-kubernetes-preserve-unknown-fields"] == true {
            return;
        }
        for item in value.as_array().into_iter().flatten() {
            check(item, &schema["items"], path);
        }
        for (name, field) in value.as_object().into_iter().flatten() {
            let known = schema["properties"].get(name).or(schema.get("additionalProperties"));
            check(
                field,
                known.unwrap_or_else(|| panic!("{path}.{name} is unknown")),
                &format!("{path}.{name}"),
            );
        }
    }
    let (index, spec) = match document {
        Document::Testnet(testnet) => (0, netsplit_spec::spec_of(testnet)),
        Document::Experiment(experiment) => (1, netsplit_spec::spec_of(experiment)),
        Document::Chain(chain) => (2, netsplit_spec::spec_of(chain)),
    };
    let definition = serde_json::to_value(&crd::definitions()[index].1).unwrap();
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    check(&spec.unwrap(), schema, "spec");
}

#[test]
fn every_example_is_written_with_known_fields() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "yaml") {
            let documents = parse(&std::fs::read_to_string(&path).unwrap(), "example").unwrap();
            documents.iter().for_each(assert_has_only_known_fields);
        }
    }
}

/// `netsplit` creates the same object from a file as `kubectl apply`.
#[test]
fn a_document_survives_conversion_to_an_object() {
    let full = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: net}\nspec:\n  seed: 7\n  \
                consensus: {bft: {blockTime: 1s500ms, timeouts: {propose: 2s, prevote: 1s, precommit: 500ms}}}\n  nodes:\n    \
                - {name: v, role: validator, count: 4}\n    - {name: f, role: full}\n  topology: ring\n  ipFamily: IPv6\n  \
                load: {transfersPerSecond: 60, accounts: 9}\n  retention: {blocks: 500}\n  \
                links: {latency: 20ms, jitter: 2ms, loss: 0.5%, rate: 10mbit, reorder: 1%, corrupt: 0.1%}\n  storage: 1Gi\n---\n\
                apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: all}\nspec:\n  testnet: net\n  \
                baseline: 3s\n  settle: 1500ms\n  faults:\n    - {name: a, at: 5s, for: 30s, partition: [[v-0, v-1], [v-2, v-3]], rest: 1}\n    \
                - {at: 9s, for: 2s, partition: [[v-0], [v-1]], rest: bridge}\n    \
                - {at: 15s, for: 2s, cut: {from: [v], to: [f], oneWay: true}}\n    \
                - {at: 20s, for: 9s, link: {from: [v], to: [f], oneWay: true, latency: 80ms, loss: 2%}, ramp: {over: 5s, loss: 1%}}\n    \
                - {at: 20s, for: 2s, every: 4s, repeat: 3, kill: [v-0]}\n    - {at: 20s, for: 2s, pause: [v-1]}\n    \
                - {at: 20s, for: 2s, restart: [f]}\n    - {at: 20s, for: 2s, clock: [v-0], offset: -2s}\n    \
                - {at: 20s, for: 2s, disk: [v-0], delay: 200ms}\n    - {at: 20s, for: 2s, disk: [v-1], full: true}\n  abort: {silent: 1m}\n  expect:\n    - {stall: {within: 5s, after: a}}\n    \
                - {recover: {within: 5s}}\n    - {progress: {within: 9s}}\n    - {agreement: {}}\n    - {validity: {}}\n    \
                - {latency: {p99: 2s}}\n    - {throughput: {atLeast: 50/s}}\n";
    let off = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: off}\nspec: {consensus: {bft: {blockTime: \
               100ms}}, nodes: [{name: a, role: validator}], faults: off}";
    let regions = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: wan}\nspec: {consensus: {bft: {blockTime: \
                   100ms}}, links: {regions: simblock-2019, loss: 0.1%, rate: 5mbit}, nodes: [{name: a, role: validator, \
                   regions: [japan, europe]}, {name: b, role: full, region: europe}]}";
    let matrix = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: own}\nspec: {consensus: {bft: {blockTime: \
                  100ms}}, links: {matrix: [{from: a, to: b, latency: 1ms, jitter: 0.5ms}, {from: b, to: a, latency: 2ms}]}, \
                  nodes: [{name: a, role: validator, count: 2, regions: [a, b]}]}";
    let examples = [
        include_str!("../../../../examples/quickstart.yaml"),
        include_str!("../../../../examples/split-brain.yaml"),
        include_str!("../../../../examples/cometbft.yaml"),
        include_str!("../../../../examples/far-apart.yaml"),
    ];
    for text in [full, off, regions, matrix]
        .into_iter()
        .chain(examples)
        .chain(netsplit_spec::bundled::ALL.iter().map(|chain| chain.text))
    {
        for document in parse(text, "file").unwrap() {
            assert_has_only_known_fields(&document);
            let read = match &document {
                Document::Testnet(testnet) => Document::Testnet(
                    crd::Testnet::of(testnet)
                        .unwrap()
                        .read_with(&testnet.chain_copies().cloned().collect::<Vec<_>>())
                        .unwrap(),
                ),
                Document::Chain(chain) => Document::Chain(crd::Chain::of(chain).unwrap().read().unwrap()),
                Document::Experiment(experiment) => {
                    Document::Experiment(crd::Experiment::of(experiment).unwrap().read().unwrap())
                }
            };
            assert_eq!(read, document);
        }
    }
}

/// The location of a limit in the schema, and the smallest value that violates it.
struct Beyond {
    /// A JSON pointer, such as `/nodes/0/count`.
    pointer: String,
    limit: i64,
    value: serde_json::Value,
}

fn limits(schema: &serde_json::Value, pointer: &str, found: &mut Vec<Beyond>) {
    let mut add = |limit: i64, value| found.push(Beyond { pointer: pointer.to_owned(), limit, value });
    if let Some(most) = schema["maxItems"].as_i64() {
        add(most, (0..=most).map(|_| "a").collect());
    }
    let of_its_type = (schema["format"] == "int32").then_some(f64::from(i32::MAX));
    if let Some(most) = schema["maximum"].as_f64().or(of_its_type) {
        add(most as i64, (most as i64 + 1).into());
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        limits(field, &format!("{pointer}/{name}"), found);
    }
    if schema["items"].is_object() {
        limits(&schema["items"], &format!("{pointer}/0"), found);
    }
}

/// Sets a value, and creates any missing parents.
fn set(mut at: &mut serde_json::Value, pointer: &str, value: serde_json::Value) {
    for step in pointer.split('/').skip(1) {
        if step == "0" && at.is_null() {
            *at = serde_json::json!([null]);
        }
        at = if step == "0" { &mut at[0] } else { &mut at[step] };
    }
    *at = value;
}

/// This ensures that a cluster never refuses a list or a number that a single machine accepts.
#[test]
fn the_reader_has_every_limit_of_the_schema() {
    let testnet =
        "{consensus: {}, nodes: [{name: a, role: validator}], discovery: {}, load: {mix: {trades: 1}}}";
    let experiment = "{testnet: t, faults: [{at: 0, for: 1s}], expect: [{}]}";
    let mut count = 0;
    for ((_, definition), base) in crd::definitions().into_iter().zip([testnet, experiment]) {
        let schema = serde_json::to_value(definition.spec.versions[0].schema.clone()).unwrap();
        let mut found = Vec::new();
        limits(&schema["openAPIV3Schema"]["properties"]["spec"], "", &mut found);
        for Beyond { pointer, limit, value } in found {
            let mut spec = object(base);
            if pointer.ends_with("/repeat") {
                set(&mut spec, "/faults/0/every", "2s".into());
                set(&mut spec, "/faults/0/kill/0", "a".into());
            }
            if let Some(script) = pointer.strip_suffix("/user") {
                set(&mut spec, &format!("{script}/run"), "a".into());
            }
            set(&mut spec, &pointer, value);
            let kind = &definition.spec.names.kind;
            let text = format!(
                "{{apiVersion: netsplit.dev/v1alpha1, kind: {kind}, metadata: {{name: t}}, spec: {spec}}}"
            );
            let problems = parse(&text, "t.yaml").unwrap_err();
            let path = format!("spec{}", pointer.replace("/0", "[0]").replace('/', "."));
            let is_it = |problem: &netsplit_spec::Problem| {
                problem.path == path && problem.message.contains(&limit.to_string())
            };
            assert!(
                problems.iter().any(is_it),
                "one machine has no limit of {limit} for {path}:\n{problems}"
            );
            count += 1;
        }
    }
    assert!(count > 30, "only {count} limits were found");
}
