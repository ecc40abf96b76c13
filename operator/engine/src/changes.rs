//! Compares a testnet's file with the current testnet, and determines what each change requires.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use netsplit_spec::{
    Load, PodFields, Role, Testnet, Topology,
    secrets::{MASK, Secrets},
};
use serde_json::Value;

/// What a change of a field requires, from the least to the most disruptive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takes {
    /// The field can be changed while the testnet runs.
    Nothing,
    /// The nodes must be restarted, and keep their data.
    Restart,
    /// The change requires a new chain, for which the nodes' data is useless.
    Genesis,
}

/// The keys that lead to a field below `spec`, in which a group of nodes appears under its name. A key may contain
/// dots, as the name of a file or a variable does.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Field(Vec<String>);

impl Field {
    fn of(keys: &[&str]) -> Self {
        Self::default().below(keys)
    }

    fn below(&self, keys: &[&str]) -> Self {
        Self(self.0.iter().cloned().chain(keys.iter().map(ToString::to_string)).collect())
    }

    pub fn keys(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    fn is_of_chain(&self) -> bool {
        matches!(self.keys()[..], ["chain", ..] | ["nodes", _, "chain", ..])
    }

    fn is_secret(&self, secrets: &Secrets) -> bool {
        match self.keys()[..] {
            ["nodes", _, "env", name] => secrets.has_variable(name),
            ["nodes", _, "files", path, ..] => secrets.is_in_file(path),
            [.., "chain", "parameters", name] => secrets.has_parameter(name),
            _ => false,
        }
    }
}

/// A field that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub field: Field,
    current: Option<String>,
    wanted: Option<String>,
    pub takes: Takes,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |value: &Option<String>| value.clone().unwrap_or_else(|| "none".to_owned());
        write!(f, "{} ({} -> {})", self.field.0.join("."), word(&self.current), word(&self.wanted))
    }
}

/// Formats differences as a comma-separated list.
pub fn list<'a>(differences: impl IntoIterator<Item = &'a Difference>) -> String {
    differences.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns the fields in which the wanted testnet differs from the current one. The testnets' names are not
/// compared. Nor is what the wanted testnet [inherits](Testnet::inheriting).
///
/// This renders no templates, so a [`Takes::Restart`] may still change the input of a ceremony.
pub fn between(current: &Testnet, wanted: &Testnet) -> Vec<Difference> {
    let mut old = fields(current);
    let mut new = fields(&wanted.clone().inheriting(current));
    // In another folder, the same relative path refers to another program. A Kubernetes object has no folder.
    if current.folder.is_none() || wanted.folder.is_none() {
        old.remove(&Field::of(&["folder"]));
        new.remove(&Field::of(&["folder"]));
    }
    // If the chain has a setup step, every node has taken part in it.
    let has_setup = current.declared().is_some_and(|chain| chain.setup.is_some());
    let validates = |group: &str| {
        let groups = current.nodes.iter().chain(&wanted.nodes);
        has_setup || groups.into_iter().any(|one| one.name == group && one.role == Role::Validator)
    };
    // The nodes of a group that stays have the data of its old Chain.
    let replaces_chain = |field: &Field| matches!(field.keys()[..], ["nodes", group, "chain", ..] if order(current, wanted).contains(&group));
    let secrets = [current, wanted].map(Secrets::of);
    let shown = |field: &Field, value: &Value| {
        let is_secret = value.is_string() && secrets.iter().any(|secrets| field.is_secret(secrets));
        if is_secret { MASK.to_owned() } else { text(field, value) }
    };
    let names: BTreeSet<&Field> = old.keys().chain(new.keys()).collect();
    let mut differences: Vec<Difference> = names
        .into_iter()
        .filter(|field| old.get(*field) != new.get(*field))
        .map(|field| Difference {
            field: field.clone(),
            current: old.get(field).map(|value| shown(field, value)),
            wanted: new.get(field).map(|value| shown(field, value)),
            takes: if replaces_chain(field) { Takes::Genesis } else { takes(field, has_setup, validates) },
        })
        .collect();
    let (before, after) = (order(current, wanted), order(wanted, current));
    if before != after {
        // The genesis names validators in the order of the file.
        let signers = |order: &[&str]| {
            order.iter().filter(|group| validates(group)).map(ToString::to_string).collect::<Vec<_>>()
        };
        let takes = if signers(&before) == signers(&after) { Takes::Restart } else { Takes::Genesis };
        let word = |order: &[&str]| Some(order.join(", "));
        differences.push(Difference {
            field: Field::of(&["nodes"]),
            current: word(&before),
            wanted: word(&after),
            takes,
        });
    }
    differences
}

/// Returns, in order, the names of the groups in `of` that `other` has as well.
fn order<'a>(of: &'a Testnet, other: &Testnet) -> Vec<&'a str> {
    let names = of.nodes.iter().map(|group| group.name.as_str());
    names.filter(|name| other.nodes.iter().any(|group| group.name == *name)).collect()
}

fn takes(field: &Field, has_setup: bool, validates: impl Fn(&str) -> bool) -> Takes {
    let mut path = field.keys().into_iter();
    let mut next = || path.next().unwrap_or_default();
    let (first, second, third) = (next(), next(), next());
    let of_pods = if first == "nodes" { third } else { first };
    match (first, second, third) {
        // There are no pods on a single machine.
        _ if PodFields::names().contains(&of_pods) => Takes::Nothing,
        // `faults`, `storage` and `secrets` have no effect on running nodes here.
        ("links" | "faults" | "storage" | "secrets", ..) | ("load", "transfersPerSecond", _) => {
            Takes::Nothing
        }
        (
            "topology" | "discovery" | "dandelion" | "retention" | "snapshotLag" | "files" | "ipFamily"
            | "folder" | "loadScript" | "background" | "interpose",
            ..,
        )
        | ("load", "mix" | "offers", _)
        | (
            "nodes",
            _,
            "regions" | "byzantine" | "identities" | "victim" | "program" | "image" | "overlay" | "args"
            | "env" | "files" | "sidecars",
        ) => Takes::Restart,
        // The result of a ceremony includes the patches on Kubernetes, and they may change its genesis.
        ("nodes", _, "patches") if !has_setup => Takes::Restart,
        ("nodes", group, _) if !validates(group) => Takes::Restart,
        _ => Takes::Genesis,
    }
}

/// Returns every field that has a value, including the defaults of omitted fields.
fn fields(testnet: &Testnet) -> BTreeMap<Field, Value> {
    let mut fields = BTreeMap::new();
    // A testnet holds only text, numbers and lists, so writing it as JSON cannot fail.
    if let Ok(all) = serde_json::to_value(testnet) {
        collect(Field::default(), all, &mut fields);
    }
    fields.retain(|field, _| {
        !field.is_of_chain()
            && !matches!(field.keys()[..], ["name" | "declaration" | "groupDeclarations", ..])
    });
    if testnet.topology() == Topology::Mesh {
        fields.insert(Field::of(&["topology"]), "mesh".into());
    }
    fields.insert(Field::of(&["seed"]), testnet.seed().into());
    let of_groups = testnet.nodes.iter().filter_map(|group| {
        Some((
            Field::of(&["nodes", &group.name, "chain"]),
            testnet.own_chain(group)?,
            testnet.declaration_of(group),
        ))
    });
    // A testnet from an earlier release has no copy of its Chain document, and uses the bundled one.
    for (field, named, chain) in
        of_groups.chain([(Field::of(&["chain"]), &testnet.chain, testnet.declared())])
    {
        for (name, value) in chain.iter().flat_map(|chain| chain.parameters_for(named)) {
            fields.insert(field.below(&["parameters", name]), serde_json::json!(value));
        }
        let digest = chain.map_or_default(|chain| format!(" {}", chain.digest()));
        fields.insert(field, format!("{}{digest}", named.as_str()).into());
    }
    for group in testnet.nodes.iter().filter(|group| testnet.own_chain(group).is_none()) {
        for (name, value) in group.chain.iter().flat_map(netsplit_spec::Chain::parameters) {
            let (keys, value) = (["chain", "parameters", name], serde_json::json!(value));
            if fields.get(&Field::of(&keys)) != Some(&value) {
                fields.insert(Field::of(&["nodes", &group.name]).below(&keys), value);
            }
        }
    }
    fields.insert(Field::of(&["faults"]), testnet.faults.into());
    let accounts = testnet.load.map_or(Load::DEFAULT_ACCOUNTS, |load| load.accounts);
    fields.insert(Field::of(&["load", "accounts"]), accounts.into());
    fields
}

fn collect(field: Field, value: Value, fields: &mut BTreeMap<Field, Value>) {
    match value {
        Value::Object(object) => {
            for (name, value) in object {
                collect(field.below(&[&name]), value, fields);
            }
        }
        Value::Array(groups) if field.keys() == ["nodes"] => {
            for mut group in groups {
                let name = group.as_object_mut().and_then(|group| group.remove("name"));
                collect(
                    field.below(&[name.as_ref().and_then(Value::as_str).unwrap_or_default()]),
                    group,
                    fields,
                );
            }
        }
        value => drop(fields.insert(field, value)),
    }
}

/// Formats a value as it is written in the file. A table of latencies is shown as its number of rows.
fn text(field: &Field, value: &Value) -> String {
    match (value, &field.keys()[..]) {
        // A parameter may contain a whole file.
        (Value::String(text), _) if field.is_of_chain() && text.len() > 80 => format!("{} bytes", text.len()),
        (Value::String(text), _) => text.clone(),
        (Value::Array(rows), ["links", "matrix"]) => format!("a table of {} rows", rows.len()),
        (Value::Array(all), _) => all.iter().map(|one| text(field, one)).collect::<Vec<_>>().join(", "),
        (Value::Number(rate), ["load", "transfersPerSecond"]) => format!("{rate}/s"),
        (other, _) => other.to_string(),
    }
}

/// Returns whether an edit changes the topology or the nodes in it. A ring of three nodes is still a mesh, but
/// a ring of four is not.
pub fn affects_topology(before: &Testnet, after: &Testnet) -> bool {
    before.topology != after.topology
        || (after.topology.is_some() && netsplit_spec::node_names(before) != netsplit_spec::node_names(after))
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{Declaration, Document};

    use super::*;

    const PLAIN: &str = "consensus: {bft: {blockTime: 200ms}}, nodes: [{name: v, role: validator, count: 4}, {name: f, role: full}]";

    fn testnet(spec: &str) -> Testnet {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: {{{spec}}}}}"
        );
        match netsplit_spec::parse(&text, "t.yaml").unwrap().remove(0) {
            Document::Testnet(testnet) => testnet,
            _ => panic!("it is a testnet"),
        }
    }

    fn changes(old: &str, new: &str) -> Vec<(String, Takes)> {
        let differences = between(&testnet(old), &testnet(new));
        differences.iter().map(|difference| (difference.to_string(), difference.takes)).collect()
    }

    fn one(old: &str, new: &str, words: &str, takes: Takes) {
        assert_eq!(changes(old, new), [(words.to_owned(), takes)], "{old} -> {new}");
    }

    #[test]
    fn only_a_new_group_can_bring_another_chain() {
        let with = |group: &str| format!("chain: {{name: one}}, blockTime: 1s, nodes: [{{name: v}}{group}]");
        let full = |chain: &str| with(&format!(", {{name: f, role: full, chain: {{name: {chain}}}}}"));
        assert_eq!(changes(&with(", {name: f, role: full}"), &full("one")), []);
        one(&full("one"), &full("two"), "nodes.f.chain (none -> two)", Takes::Genesis);
        assert_eq!(
            changes(&with(""), &full("two")).iter().map(|(_, takes)| *takes).max(),
            Some(Takes::Restart)
        );
    }

    #[test]
    fn a_difference_shows_no_secret() {
        let with = |value: &str, more: &str| {
            format!(
                "{more} blockTime: 1s, nodes: [{{name: v, env: {{URL: {value}}}, \
                 files: {{a.pem: {{text: {value}, secret: true}}}}}}]"
            )
        };
        let expected = [
            ("nodes.v.env.URL (<secret> -> <secret>)", Takes::Restart),
            ("nodes.v.files.a.pem.text (<secret> -> <secret>)", Takes::Restart),
            ("secrets (none -> URL)", Takes::Nothing),
        ];
        let found = changes(&with("old", ""), &with("new", "secrets: [URL],"));
        assert_eq!(found, expected.map(|(text, takes)| (text.to_owned(), takes)));
    }

    #[test]
    fn a_patch_of_a_validator_takes_a_restart() {
        let with = |value: u32| {
            format!(
                "chain: {{name: cometbft}}, blockTime: 1s, \
                 nodes: [{{name: v, patches: [{{file: config/config.toml, add: {{mempool.size: {value}}}}}]}}]"
            )
        };
        assert_eq!(
            Vec::from_iter(changes(&with(1), &with(2)).iter().map(|(_, takes)| *takes)),
            [Takes::Restart]
        );
    }

    #[test]
    fn interposing_takes_a_restart() {
        let interposed = format!("interpose: {{disk: true, renames: journal}}, {PLAIN}");
        one(PLAIN, &interposed, "interpose.disk (none -> true)", Takes::Restart);
    }

    #[test]
    fn a_default_that_is_spelled_out_is_no_difference() {
        assert_eq!(changes(PLAIN, PLAIN), []);
        let spelled = format!(
            "chain: netsplit, topology: mesh, seed: {}, {}",
            testnet(PLAIN).seed(),
            PLAIN.replace("role: full", "role: full, count: 1")
        );
        assert_eq!(changes(PLAIN, &spelled), []);
        let written = serde_json::to_vec(&testnet(PLAIN)).unwrap();
        assert_eq!(between(&testnet(PLAIN), &serde_json::from_slice(&written).unwrap()), []);
    }

    #[test]
    fn the_same_programs_in_another_folder_take_a_restart() {
        let within = |folder: &str| Testnet { folder: Some(folder.into()), ..testnet(PLAIN) };
        let takes: Vec<Takes> = between(&within("/a"), &within("/b")).iter().map(|one| one.takes).collect();
        assert_eq!(takes, [Takes::Restart]);
        assert!(between(&testnet(PLAIN), &within("/b")).is_empty());
    }

    #[test]
    fn a_testnet_keeps_its_rules_unless_the_file_names_others() {
        let before_rules = Testnet::from_stored(&serde_json::to_vec(&testnet(PLAIN)).unwrap()).unwrap();
        assert_eq!(before_rules.rules, Some(1));
        assert_eq!(between(&before_rules, &testnet(PLAIN)), []);
        let with = |rules: u32| format!("{PLAIN}, rules: {rules}");
        assert_eq!(changes(&with(2), PLAIN), []);
        one(&with(1), &with(2), "rules (1 -> 2)", Takes::Genesis);
    }

    #[test]
    fn another_value_of_a_parameter_takes_a_new_chain() {
        let with = |more: &str| Testnet {
            declaration: Some(netsplit_spec::bundled::find("cosmos").unwrap().declaration()),
            ..testnet(&format!("{PLAIN}, chain: {{name: cosmos, parameters: {{binary: d, {more}}}}}"))
        };
        assert_eq!(between(&with(""), &with("genesis: ''")), []);
        let changed = between(&with("denom: a"), &with("denom: b"));
        assert_eq!(list(&changed), "chain.parameters.denom (a -> b)");
        assert_eq!(changed[0].takes, Takes::Genesis);
    }

    #[test]
    fn a_testnet_keeps_the_bundled_chain_of_an_earlier_release() {
        let etcd = |edit: fn(&mut Declaration)| {
            let mut declaration =
                Declaration::clone(&netsplit_spec::bundled::find("etcd").unwrap().declaration());
            edit(&mut declaration);
            Testnet {
                declaration: Some(declaration.into()),
                ..testnet("chain: {name: etcd}, blockTime: 1s, nodes: [{name: v}]")
            }
        };
        let earlier = etcd(|chain| {
            let put = "post('/v3/kv/put', {'key': 'block' | base64, 'value': unique | base64})";
            let range = "{'key': 'block' | base64, 'revision': height + 1, 'serializable': true}";
            chain.produce = Some(put.to_owned());
            chain.send = Some(format!("{put} and unique | base64"));
            chain.block.get = Some(format!("post('/v3/kv/range', {range}).kvs[0]"));
            "it.value".clone_into(&mut chain.block.id);
            chain.block.batch = None;
            chain.lowest_height = None;
            chain.grace_period = None;
            chain.parameters.clear();
            chain.background.clear();
        });
        let edited = etcd(|chain| chain.version = None);
        assert_eq!(between(&earlier, &etcd(|_| ())), []);
        assert_eq!(between(&earlier, &edited)[0].takes, Takes::Genesis);
        assert_eq!(between(&edited, &etcd(|_| ()))[0].takes, Takes::Genesis);
    }

    #[test]
    fn links_and_load_are_changed_while_a_testnet_runs() {
        let with = |more: &str| format!("{PLAIN}, {more}");
        one(PLAIN, &with("links: {latency: 60ms}"), "links.latency (none -> 60ms)", Takes::Nothing);
        one(&with("links: {loss: 2%}"), &with("links: {loss: 3%}"), "links.loss (2% -> 3%)", Takes::Nothing);
        let load = |rate: &str| with(&format!("load: {{transfersPerSecond: {rate}}}"));
        let words = "load.transfersPerSecond (5/s -> 500/s)";
        one(&load("5/s"), &load("500/s"), words, Takes::Nothing);
        one(PLAIN, &load("5/s"), "load.transfersPerSecond (none -> 5/s)", Takes::Nothing);
    }

    #[test]
    fn fields_of_pods_take_nothing_on_one_machine() {
        let with = |more: &str| format!("{PLAIN}, {more}");
        let words = "nodeSelector.example.com/disk (none -> ssd)";
        one(PLAIN, &with("nodeSelector: {example.com/disk: ssd}"), words, Takes::Nothing);
        let words = "resources.limits.cpu (1 -> 2)";
        let cpu = |limit: u32| with(&format!("resources: {{limits: {{cpu: {limit}}}}}"));
        one(&cpu(1), &cpu(2), words, Takes::Nothing);
        let group =
            PLAIN.replace("count: 4", "count: 4, priorityClassName: low, tolerations: [{operator: Exists}]");
        let changes = changes(PLAIN, &group);
        assert_eq!(changes[0], ("nodes.v.priorityClassName (none -> low)".to_owned(), Takes::Nothing));
        assert_eq!(changes[1].1, Takes::Nothing, "{changes:?}");
    }

    #[test]
    fn validators_and_consensus_take_a_new_chain_and_full_nodes_a_restart() {
        let changed = |from: &str, to: &str| PLAIN.replace(from, to);
        let words = "consensus.bft.blockTime (200ms -> 1s)";
        one(PLAIN, &changed("200ms", "1s"), words, Takes::Genesis);
        one(PLAIN, &changed("count: 4", "count: 5"), "nodes.v.count (4 -> 5)", Takes::Genesis);
        one(PLAIN, &changed("role: full", "role: full, count: 3"), "nodes.f.count (1 -> 3)", Takes::Restart);
        one(PLAIN, &format!("{PLAIN}, topology: ring"), "topology (mesh -> ring)", Takes::Restart);
        let accounts = format!("{PLAIN}, load: {{transfersPerSecond: 5/s, accounts: 7}}");
        assert_eq!(changes(PLAIN, &accounts)[0], ("load.accounts (1000 -> 7)".to_owned(), Takes::Genesis));
        let gone = changes(PLAIN, &changed(", {name: f, role: full}", ""));
        assert!(gone.iter().all(|(_, takes)| *takes == Takes::Restart), "{gone:?}");
        let nodes = |groups: &str| format!("consensus: {{bft: {{blockTime: 200ms}}}}, nodes: [{groups}]");
        let [a, b, f] = ["a, role: validator", "b, role: validator", "f, role: full"]
            .map(|one| format!("{{name: {one}}}"));
        let (old, new) = (nodes(&format!("{a}, {b}, {f}")), nodes(&format!("{a}, {f}, {b}")));
        one(&old, &new, "nodes (a, b, f -> a, f, b)", Takes::Restart);
        one(&old, &nodes(&format!("{b}, {a}, {f}")), "nodes (a, b, f -> b, a, f)", Takes::Genesis);
    }
}
