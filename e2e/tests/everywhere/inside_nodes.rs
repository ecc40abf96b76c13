//! Scripts inside nodes and patches after `init`, on a mock chain that needs nothing but Perl.

use netsplit_e2e::exit;
use serde_json::{Value, json};

use super::{Place, checks::Case};

const INIT: &str = r#"open(my $file, '>', 'made.json') or die $!; print $file '{"by": ["init"]}';"#;
/// A script that prints the file of `init` on one line.
const SHOW: &str = r"open(my $file, '<', 'made.json') or die $!; print map { s/\s//gr } <$file>;";

pub fn document(kind: &str, spec: &Value) -> String {
    netsplit_e2e::document(kind, "inside", spec)
}

/// Returns a Chain and its testnet, which has the validator `a-0` and the full node `b-0`.
pub fn testnet(image: &str) -> String {
    let genesis_time = std::time::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let chain = json!({
        "image": image,
        "env": {"WORD": "of-{{ node.name }}"},
        "files": {
            "node.pl": {"text": include_str!("../kubernetes/extended/mock_node.pl")},
            "init.pl": {"text": INIT},
            "show.pl": {"text": SHOW},
        },
        "init": ["perl init.pl", "perl -le 'print q(initialized)'"],
        "patches": [{"add": {"by.-": "chain"}, "file": "made.json"}],
        "command": format!("perl node.pl node {{{{ node.name }}}} {genesis_time}"),
        "height": "get('/')",
        "block": {"get": "get('/block')", "id": "'block-' ~ (height + it)"},
    });
    let patches = json!([{"file": "made.json", "add": {"by.-": "group"}}]);
    let nodes = json!([{"name": "a"}, {"name": "b", "role": "full", "patches": patches}]);
    document("Chain", &chain)
        + &document("Testnet", &json!({"chain": {"name": "inside"}, "blockTime": "1s", "nodes": nodes}))
}

fn run(place: &impl Place, testnet: &str, faults: &str, cases: &[Case<'_>]) -> i32 {
    let expect: Vec<&str> = cases.iter().map(|[check, ..]| *check).collect();
    let text = format!(
        "{testnet}---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {{name: inside}}
spec:
  testnet: inside
  settle: 0s
  faults: [{faults}]
  expect:
    - {}
",
        expect.join("\n    - ")
    );
    let (code, outcome) = place.lab().experiment(&place.lab().write("inside.yaml", &text));
    super::checks::assert_results(&outcome, cases);
    place.nothing_left();
    code
}

pub fn a_script_runs_in_each_named_node(place: &impl Place, image: &str) {
    let cases = [
        [
            r#"script: {in: [b], run: "$(NETSPLIT_PROGRAM) -e 'print qq(marker @ARGV $ENV{WORD})' $(NETSPLIT_TESTNET)"}"#,
            "Passed",
            "in b-0: marker inside of-b-0",
        ],
        ["log: {never: marker}", "Passed", "no such line"],
        ["script: {in: [a, b], run: perl show.pl}", "Passed", "in each of 2 nodes"],
        [
            r#"script: {in: [a, b], run: "perl -e 'exit 7 if q($(NETSPLIT_NODE)) eq q(b-0)'"}"#,
            "Failed",
            "code 7: in b-0",
        ],
        [r#"script: {in: [a], run: "perl -e 'fork; sleep'", within: 1s}"#, "Failed", "was killed: in a-0"],
        ["script: {in: [a], run: ./absent}", "Invalid", "in a-0: cannot start `./absent`"],
    ];
    assert_eq!(run(place, &testnet(image), "", &cases), exit::FAILED);
    assert!(place.lab().report("report.html").contains("==&gt; b-0 &lt;=="));
}

pub fn files_are_patched_once_after_a_kill_and_a_join(place: &impl Place, testnet: &str) {
    let cases = [
        ["script: {in: [a], run: perl show.pl}", "Passed", r#"["init","chain"]"#],
        ["script: {in: [b], run: perl show.pl}", "Passed", r#"["init","chain","group"]"#],
    ];
    let faults = "{at: 0s, for: 1s, join: [b]}, {at: 0s, for: 1s, kill: [a]}";
    assert_eq!(run(place, testnet, faults, &cases), exit::PASSED);
}
