//! Documents from other sources: exported from a cluster, written as JSON, pasted from a chat, or with
//! repeated parts.

use netsplit_spec::{Document, Testnet, parse, validate};

fn problems(text: &str) -> Vec<String> {
    match parse(text, "a.yaml") {
        Ok(_) => Vec::new(),
        Err(problems) => problems.iter().map(ToString::to_string).collect(),
    }
}

fn read(text: &str) -> Vec<Document> {
    parse(text, "a.yaml").unwrap_or_else(|problems| panic!("{text}\n{problems}"))
}

fn testnet(text: &str) -> Testnet {
    match read(text).remove(0) {
        Document::Testnet(testnet) => testnet,
        _ => panic!("an experiment"),
    }
}

const PLAIN: &str = "apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: t}
spec:
  consensus: {bft: {blockTime: 500ms}}
  nodes: [{name: v, role: validator, count: 4}]
";

const EXPORTED: &str = r#"apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata:
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: |
      {"apiVersion":"netsplit.dev/v1alpha1","kind":"Testnet","metadata":{"annotations":{},"name":"t"},"spec":{}}
  creationTimestamp: "2026-05-04T09:12:33Z"
  finalizers: [example.com/keep]
  generation: 1
  managedFields:
  - apiVersion: netsplit.dev/v1alpha1
    fieldsType: FieldsV1
    fieldsV1:
      f:metadata:
        f:annotations:
          .: {}
          f:kubectl.kubernetes.io/last-applied-configuration: {}
      f:spec:
        f:nodes:
          .: {}
          k:{"name":"v"}:
            .: {}
            f:count: {}
    manager: kubectl-client-side-apply
    operation: Update
    time: "2026-05-04T09:12:33Z"
  name: t
  namespace: default
  ownerReferences:
  - {apiVersion: v1, kind: ConfigMap, name: owner, uid: 7f7a2a43-52a1-4f0c-9d7a-0b7f5a0d4a11}
  resourceVersion: "48213"
  selfLink: /apis/netsplit.dev/v1alpha1/namespaces/default/testnets/t
  uid: 7f7a2a43-52a1-4f0c-9d7a-0b7f5a0d4a11
spec:
  consensus:
    bft:
      blockTime: 500ms
  nodes:
  - count: 4
    name: v
    role: validator
status:
  conditions:
  - {type: Ready, status: "True", reason: Running, message: "", lastTransitionTime: "2026-05-04T09:12:40Z"}
  phase: Running
"#;

/// Formats the document as an item of a list.
fn item(text: &str) -> String {
    format!("- {}\n", text.trim_end().replace('\n', "\n  "))
}

#[test]
fn fields_that_the_api_server_adds_are_ignored() {
    assert_eq!(read(EXPORTED), read(PLAIN));
    let typo = EXPORTED.replace("  name: t\n", "  nme: t\n");
    assert_eq!(problems(&typo), ["a.yaml:27: Testnet: metadata: unknown field `nme`, did you mean `name`?"]);
}

#[test]
fn a_list_is_read_as_its_items() {
    let other = PLAIN.replace("name: t", "name: u");
    let list = |kind: &str, items: &str| {
        format!("apiVersion: v1\nitems:\n{items}kind: {kind}\nmetadata: {{resourceVersion: \"\"}}\n")
    };
    let both = [item(EXPORTED), item(&other)].concat();
    assert_eq!(read(&list("List", &both)), read(&format!("{PLAIN}---\n{other}")));
    // Some clients leave out `apiVersion` and `kind` of the items.
    let bare = item(&PLAIN.replace("apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\n", ""));
    assert_eq!(read(&list("TestnetList", &bare)), read(PLAIN));
    let wrong =
        item(&PLAIN.replace("count: 4", "count: many")) + &item(&other.replace("kind: Testnet", "kind: Pod"));
    assert_eq!(
        problems(&list("List", &wrong)),
        [
            "a.yaml:8: Testnet/t: items[0].spec.nodes[0].count: expected a whole number, 0 or more, found `many`",
            "a.yaml:10: items[1].kind: unknown kind `Pod`, valid are `Testnet`, `Experiment`, `Chain`",
        ]
    );
    assert!(problems("kind: List\nitems: []\n")[0].contains("items: the list is empty"));
    assert!(problems("kind: List\n")[0].contains("items: is missing"));
}

#[test]
fn validation_reports_the_item_of_a_list() {
    let experiment = "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: e}\nspec:\n  testnet: t\n  \
                      faults: [{at: 5s, for: 5s, kill: [w]}]\n";
    let documents = read(&format!("kind: List\nitems:\n{}", item(experiment)));
    let Document::Experiment(experiment) = &documents[0] else { panic!("{documents:?}") };
    let problems = validate(experiment, &testnet(PLAIN)).unwrap_err().to_string();
    assert!(problems.starts_with("a.yaml:8: Experiment/e: items[0].spec.faults[0].kill[0]: "), "{problems}");
}

const JSON: &str = r#"{
	"apiVersion": "netsplit.dev/v1alpha1",
	"kind": "Testnet",
	"metadata": {
		"name": "t",
		"annotations": {"note": "a\tb \ud83d\ude00 \/"}
	},
	"spec": {
		"consensus": {"bft": {"blockTime": "500ms"}},
		"nodes": [
			{"name": "v", "role": "validator", "count": 4}
		]
	}
}
"#;

#[test]
fn json_is_read_with_its_tabs() {
    assert_eq!(read(JSON), read(PLAIN));
    let other = JSON.replace("\"t\"", "\"u\"");
    assert_eq!(read(&format!("{JSON}{other}")).len(), 2);
    // The YAML parser does not know surrogate pairs.
    let json = JSON.replace("\\ud83d\\ude00", "");
    assert_eq!(read(&format!("{json}---\n{}", PLAIN.replace("name: t", "name: u"))).len(), 2);
    assert_eq!(read(&format!("# exported\n{json}")), read(PLAIN));
    let loose = json
        .replace("\"count\": 4}", "'count': 4,},")
        .replace("\"kind\"", "kind")
        .replace("\t\"spec\"", "\t# what it is\n\t\"spec\"");
    assert_eq!(read(&loose), read(PLAIN));
}

/// Each row introduces one error. It has the text to replace, its replacement, the line of the error, and the
/// start of the message.
#[test]
fn an_error_in_json_is_reported_as_such() {
    let rows = [
        ("\"Testnet\",", "\"Testnet\"", 4, "not valid JSON: expected `,` or `}`"),
        ("\"kind\":", "\"kind\"", 3, "not valid JSON: expected `:`"),
        ("\t\t]\n", "", 12, "not valid JSON: expected `,` or `]`"),
        ("\t}\n}\n", "\t}\n}}\n", 14, "not valid JSON: "),
        ("a\\tb", "a\\qb", 6, "not valid JSON: invalid escape"),
        ("\\ude00", "", 6, "not valid JSON: "),
        ("500ms", "500", 9, "Testnet/t: spec.consensus.bft.blockTime: `500` has no unit"),
        ("\"spec\": {", "\"kind\": \"Testnet\",\n\"spec\": {", 8, "field `kind` is given twice"),
    ];
    for (from, to, line, start) in rows {
        let found = problems(&JSON.replacen(from, to, 1));
        assert!(found[0].starts_with(&format!("a.yaml:{line}: {start}")), "{from}: {found:#?}");
    }
    let deep = format!("{{\"a\": {}{}}}", "[".repeat(100_000), "]".repeat(100_000));
    assert!(problems(&deep)[0].contains("32"));
    assert!(problems(&format!("```yaml\n{PLAIN}```\n"))[0].starts_with("a.yaml:1: this line is Markdown"));
}

#[test]
fn an_invisible_character_is_reported_with_its_line_and_column() {
    let rows = [
        (
            "  consensus",
            "\u{a0}\u{a0}consensus",
            "5:1",
            "a no-break space (U+00A0) is not allowed here: write an ordinary space (2 on this line)",
        ),
        ("kind", "\u{200b}kind", "2:1", "a zero-width space (U+200B) is not allowed here: remove it"),
        ("kind", "\u{feff}kind", "2:1", "a byte-order mark (U+FEFF)"),
        (
            "name: t",
            "name: “t”",
            "3:18",
            "a typographic quote (U+201C) is not allowed here: write `\"` (2 on this line)",
        ),
        ("name: v", "name: ‘v’", "6:18", "a typographic quote (U+2018) is not allowed here: write `'`"),
        ("role: validator", "role: valid\u{ad}ator", "6:32", "a soft hyphen (U+00AD)"),
        ("kind: Testnet", "kind:\u{3000}Testnet", "2:6", "a typographic space (U+3000)"),
    ];
    for (from, to, place, part) in rows {
        let text = PLAIN.replacen(from, to, 1);
        let found = problems(&text);
        assert_eq!(found.len(), 1, "{text}\n{found:#?}");
        assert!(found[0].starts_with(&format!("a.yaml:{place}: ")) && found[0].contains(part), "{found:#?}");
    }
    // In quotes and comments such characters are allowed, even if the file has other problems.
    let harmless = PLAIN.replace("{name: t}", "{name: t, annotations: {a: \"“b”\u{a0}\"}} # “c”");
    assert_eq!(problems(&harmless), Vec::<String>::new());
    assert_eq!(problems(&harmless.replace("role: validator", "role: valid")).len(), 1);
    let both = PLAIN.replace("kind", "\u{200b}kind").replace("500ms", "500");
    assert_eq!(problems(&both).len(), 2);
}

#[test]
fn a_tab_is_only_reported_where_it_indents_yaml() {
    let block = PLAIN.replace("  ", "\t\t");
    let of_block = problems(&block);
    assert!(of_block[0].starts_with("a.yaml:5:1: a tab (U+0009) cannot indent"), "{of_block:#?}");
    assert!(of_block[0].ends_with("(2 lines begin with one)"), "{of_block:#?}");
    // Within brackets outside of a block, tabs are allowed.
    let brackets = "{\n\tapiVersion: netsplit.dev/v1alpha1,\n\tkind: Testnet, metadata: {name: t},\n\tspec: {\n\t\tconsensus: \
                    {bft: {blockTime: 500ms}},\n\t\tnodes: [{name: v, role: validator, count: 4}]\n\t}\n}\n";
    assert_eq!(read(brackets), read(PLAIN));
    let comma = brackets.replace("v, role: validator, count", "v, role: validator count");
    assert!(!problems(&comma).iter().any(|line| line.contains("tab")), "{:#?}", problems(&comma));
}

#[test]
fn merge_keys_merge_the_fields_of_other_maps() {
    let merged = PLAIN.replace(
        "[{name: v, role: validator, count: 4}]",
        "[&v {name: v, role: validator, count: 4}, &f {name: f, role: full, region: eu}, {<<: *v, name: w}, \
         {name: x, <<: [*f, *v]}]",
    );
    let plain = PLAIN.replace(
        "[{name: v, role: validator, count: 4}]",
        "[{name: v, role: validator, count: 4}, {name: f, role: full, region: eu}, {name: w, role: validator, count: 4}, \
         {name: x, role: full, region: eu, count: 4}]",
    );
    assert_eq!(read(&merged), read(&plain));
    let twice = |other: &str| {
        PLAIN.replace(
            "[{name: v, role: validator, count: 4}]",
            &format!("[{{name: v, <<: &r {{role: validator}}, <<: &c {{{other}}}}}]"),
        )
    };
    assert_eq!(read(&twice("count: 4")), read(PLAIN));
    assert!(problems(&twice("count: 4, role: full"))[0].contains("two `<<` set `role`"));
    // A problem is reported on the line where the field is written.
    let text = "a: &a {nme: v}\nb: {<<: *a}\n";
    assert!(problems(text).iter().all(|line| !line.contains("<<")), "{:#?}", problems(text));
    let mut bomb = "a0: &a0 {x: [1, 2, 3, 4, 5, 6, 7, 8, 9]}\n".to_owned();
    for n in 1..20 {
        let ten = format!("*a{}, ", n - 1).repeat(10);
        let line = format!("a{n}: &a{n} {{<<: [{ten}], y{n}: [{ten}]}}\n");
        bomb.push_str(&line);
    }
    assert!(
        problems(&bomb).iter().any(|line| line.contains("more than 50000 values")),
        "{:#?}",
        problems(&bomb)
    );
}

#[test]
fn a_group_without_nodes_is_valid_but_cannot_be_selected() {
    let groups =
        PLAIN.replace("count: 4}]", "count: 4, region: eu}, {name: f, role: full, count: 0, region: us}]");
    let net = testnet(&groups);
    assert_eq!(netsplit_spec::node_names(&net), ["v-0", "v-1", "v-2", "v-3"]);
    let refused = |selector: &str| netsplit_spec::select(&net, &[vec![selector.to_owned()]]).unwrap_err();
    assert_eq!(refused("f"), "group `f` has no nodes (`count: 0`)");
    assert_eq!(refused("f-0"), "unknown node `f-0`: group `f` has no nodes (`count: 0`)");
    assert_eq!(refused("role:full"), "no node has the role `full`");
    assert_eq!(refused("region:us"), "no node is in region `us`: raise the `count` of a group there");
    // Such a group needs no latencies.
    let linked =
        |matrix: &str| groups.replace("  nodes:", &format!("  links: {{matrix: {matrix}}}\n  nodes:"));
    let rows = "[{from: eu, to: us, latency: 9ms}]";
    netsplit_spec::validate_testnet(&testnet(&linked(rows))).unwrap();
    let typo = problems(&linked(rows).replace("region: us", "region: uss"));
    assert!(typo[0].contains("unknown region `uss`"), "{typo:#?}");
}

#[test]
fn booleans_are_the_words_of_yaml() {
    let cut = |one_way: &str| {
        format!(
            "{PLAIN}---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec: {{testnet: t, \
             faults: [{{at: 5s, for: 5s, cut: {{from: [v-0], to: [v-1], oneWay: {one_way}}}}}]}}\n"
        )
    };
    for (word, meant) in
        [("yes", "true"), ("True", "true"), ("on", "true"), ("NO", "false"), ("off", "false")]
    {
        assert_eq!(read(&cut(word)), read(&cut(meant)), "{word}");
    }
    assert!(problems(&cut("\"true\""))[0].contains("without quotes"));
    assert!(problems(&cut("y"))[0].contains("found `y`"));
    assert!(!testnet(&format!("{PLAIN}  faults: \"off\"\n")).faults);
}

/// A suite would skip the file if it were not recognized as meant for netsplit.
#[test]
fn a_document_that_is_wrongly_in_a_list_is_still_meant_for_netsplit() {
    assert_eq!(netsplit_spec::is_spec("- {apiVersion: netsplit.dev/v1alpha1, kind: Experiment}"), Some(true));
    assert_eq!(netsplit_spec::is_spec("- {hosts: all}"), Some(false));
}
