//! The problems that are reported for a wrong file, each with its line and path.

mod experiments;
mod testnets;

use std::fmt::Write as _;

use netsplit_spec::{Files, NamedFile, parse, parse_with};

fn problems(text: &str) -> Vec<String> {
    match parse(text, "a.yaml") {
        Ok(_) => Vec::new(),
        Err(problems) => problems.iter().map(ToString::to_string).collect(),
    }
}

/// Wraps a testnet's spec in a whole file. The spec begins on line 5.
fn testnet(spec: &str) -> String {
    format!("apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n{spec}")
}

/// Returns a file with a testnet of validator-0..3 and full-0..1, and an experiment whose spec begins on
/// line 12.
fn experiment(spec: &str) -> String {
    let testnet = testnet(
        "  consensus: {bft: {blockTime: 500ms}}\n  nodes: [{name: validator, role: validator, count: 4}, {name: full, role: full, count: 2}]\n",
    );
    format!(
        "{testnet}---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: e}}\nspec:\n{spec}"
    )
}

fn fault(fields: &str) -> String {
    experiment(&format!("  testnet: t\n  faults:\n    - {{at: 5s, for: 15s, {fields}}}\n"))
}

#[test]
fn every_problem_is_reported_at_once_with_its_line_and_path() {
    let text = testnet(
        "  consensus: {bft: {blockTme: 500ms}}
  nodes:
    - {name: Validator, role: validator, count: 4}
    - {name: full, role: ful, count: many}
    - {name: full, role: full, count: 100000}
  topology: meesh
  links: {latncy: 20ms}
  load: {transfersPerSecond: fast}
",
    );
    let expected = [
        "a.yaml:5: Testnet/t: spec.consensus.bft: unknown field `blockTme`, did you mean `blockTime`?",
        "a.yaml:6: Testnet/t: spec.nodes: at most 1000 nodes in total are allowed, not 100005",
        "a.yaml:7: Testnet/t: spec.nodes[0].name: `Validator` contains `V`: only a-z, 0-9 and `-` are allowed",
        "a.yaml:8: Testnet/t: spec.nodes[1].role: unknown role `ful`, did you mean `full`?",
        "a.yaml:8: Testnet/t: spec.nodes[1].count: expected a whole number, 0 or more, found `many`",
        "a.yaml:9: Testnet/t: spec.nodes[2].count: 100000 is too large: the maximum is 200",
        "a.yaml:9: Testnet/t: spec.nodes[2].name: `full` is the name of spec.nodes[1] already",
        "a.yaml:10: Testnet/t: spec.topology: unknown topology `meesh`, did you mean `mesh`?",
        "a.yaml:11: Testnet/t: spec.links: unknown field `latncy`, did you mean `latency`?",
        "a.yaml:12: Testnet/t: spec.load.transfersPerSecond: `fast` is not a rate: write a whole number per second, as in `500/s`",
    ];
    assert_eq!(problems(&text), expected);
}

#[test]
fn faults_are_checked_even_if_a_part_of_them_cannot_be_read() {
    let text = experiment(
        "  testnet: t
  faults:
    - {at: soon, for: 15s, partition: [[validator], [ful]], rest: bridge}
    - {name: fault-0, at: 5s, for: 15s, cut: {from: [nobody], to: [full]}}
  expect:
    - recover: {within: long, after: fault-7}
",
    );
    let found = problems(&text);
    let parts = [
        "`soon` is not a duration",
        "`ful`, did you mean `full`",
        "is the name of spec.faults[0] already",
        "unknown node or group `nobody`",
        "`long` is not a duration",
        "unknown fault `fault-7`",
    ];
    assert_eq!(found.len(), parts.len(), "{found:#?}");
    for part in parts {
        assert!(found.iter().any(|line| line.contains(part)), "{part}\n{found:#?}");
    }
}

#[test]
fn a_syntax_error_does_not_hide_the_documents_before_it() {
    let text = format!("{}---\n{{ broken\n", testnet("  consensus: {bft: {blockTime: 500ms}}\n"));
    let found = problems(&text);
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(found[0].contains("spec.nodes: is missing") && found[1].contains("not valid YAML"), "{found:#?}");
}

#[test]
fn aliases_can_repeat_values_up_to_the_size_limit() {
    let sides = experiment(
        "  testnet: t
  faults:
    - {at: 5s, for: 15s, partition: &sides [[validator], [full]]}
    - {at: 30s, for: 15s, partition: *sides}
",
    );
    assert_eq!(problems(&sides), Vec::<String>::new());
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for n in 1..20 {
        let ten = format!("*a{}, ", n - 1).repeat(10);
        writeln!(bomb, "a{n}: &a{n} [{ten}]").expect("writing to a String succeeds");
    }
    assert!(
        problems(&bomb).iter().any(|line| line.contains("more than 50000 values")),
        "{:#?}",
        problems(&bomb)
    );
    assert!(
        problems("a: &a [*a]\n").iter().any(|line| line.contains("alias")),
        "{:#?}",
        problems("a: &a [*a]\n")
    );
    let deep = "[".repeat(40);
    assert!(problems(&deep).iter().any(|line| line.contains("nested deeper than 32 levels")));
    assert!(!problems(&"[".repeat(100_000)).is_empty());
    assert!(problems(&"x".repeat(2 << 20)).iter().any(|line| line.contains("larger than 1024 KiB")));
}

#[test]
fn a_list_of_problems_is_bounded() {
    let rows = (0..500).map(|n| format!("  field{n}: x")).collect::<Vec<_>>().join("\n");
    let found = problems(&testnet(&rows));
    assert_eq!(found.len(), 101);
    assert!(found[100].contains("more problems are not listed"), "{}", found[100]);
}

/// Returns a testnet with these links on line 6, and with two groups in the regions eu and us.
fn linked(links: &str) -> String {
    testnet(&format!(
        "  consensus: {{bft: {{blockTime: 500ms}}}}\n  links: {{{links}}}\n  nodes:\n    - {{name: v, role: validator, \
         region: eu}}\n    - {{name: w, role: validator, regions: [us, eu]}}\n"
    ))
}

#[test]
fn each_kind_of_error_in_links_by_region() {
    let both = "{from: eu, to: us, latency: 9ms}, {from: us, to: eu, latency: 9ms}";
    let at = "a.yaml:6: Testnet/t: spec.links";
    let rows: Vec<(String, String, &str)> = vec![
        (
            linked("regions: aws-cometbft"),
            format!("{at}.regions: "),
            "unknown pack `aws-cometbft`, did you mean `aws-cometbft-e2e`?",
        ),
        (
            linked(&format!("matrix: [{both}], latency: 5ms")),
            format!("{at}.latency: "),
            "conflicts with `matrix`, which sets the latency of each link",
        ),
        (
            linked(&format!("matrix: [{both}], regions: simblock-2019")),
            format!("{at}.matrix: "),
            "conflicts with `regions`",
        ),
        (
            linked("matrix: [{from: eu, to: us, latency: 9ms}]"),
            format!("{at}.matrix: "),
            "has no latency from `us` to `eu`: each row is one direction",
        ),
        (
            linked(&format!("matrix: [{both}, {{from: eu, to: us, latency: 1ms}}]")),
            format!("{at}.matrix[2]: "),
            "has the same `from` and `to` as spec.links.matrix[0]",
        ),
        (
            linked(&format!("matrix: [{both}, {{from: eu, to: eu, latency: 3s}}]")),
            format!("{at}.matrix[2].latency: "),
            "must be at most 2s",
        ),
        (
            linked(&format!("matrix: [{both}, {{from: eu, to: eu, latency: 1ms, jitter: 2ms}}]")),
            format!("{at}.matrix[2].jitter: "),
            "is larger than `latency`",
        ),
        (
            linked(&format!("matrix: [{both}, {{to: eu, latency: 1ms}}]")),
            format!("{at}.matrix[2].from: "),
            "is missing",
        ),
        (
            linked(&format!("matrix: [{both}]")).replace("region: eu}", "region: eur}"),
            "a.yaml:8: Testnet/t: spec.nodes[0].region: ".to_owned(),
            "unknown region `eur`, did you mean `eu`?",
        ),
        (
            linked(&format!("matrix: [{both}]")).replace("[us, eu]", "[us, moon]"),
            "a.yaml:9: Testnet/t: spec.nodes[1].regions[1]: ".to_owned(),
            "unknown region `moon`, valid are `eu`, `us`",
        ),
        (
            linked(&format!("matrix: [{both}]")).replace(", region: eu}", "}"),
            "a.yaml:8: Testnet/t: spec.nodes[0]: ".to_owned(),
            "has no `region`, which `links: {matrix: ...}` needs: write for example `region: eu`",
        ),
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

fn file_problems(text: Result<&str, &str>) -> Vec<String> {
    let text = text.map(str::to_owned).map_err(str::to_owned);
    let files = Files::from([("m.csv".to_owned(), NamedFile { path: "net/m.csv".to_owned(), text })]);
    match parse_with(&linked("matrix: m.csv"), "a.yaml", &files, &[]) {
        Ok(_) => Vec::new(),
        Err(problems) => problems.iter().map(ToString::to_string).collect(),
    }
}

#[test]
fn every_problem_of_a_matrix_file_is_reported_at_once_with_its_line() {
    let text = "# mine
from,to,latency,loss,rate
eu,us,9ms,2,
us,eu,9,,10mbit

us,us,1ms,,
eu,eu,1ms,,,7
e/u,us,,100%,1bit
us,us,3s,,
us,eu,9ms,100%,
";
    let line = |n: u32, what: &str| format!("net/m.csv:{n}: Testnet/t: spec.links.matrix: {what}");
    let expected = [
        line(3, "loss: `2` is not a share: write `2%`"),
        line(4, "latency: `9` has no unit: write `9ms` or `9s`"),
        line(7, "has 6 values, but there are 5 columns: a decimal comma needs quotes around its number"),
        line(8, "from: `e/u` contains `/`: only letters, digits, `-`, `_`, `.` and `:` are allowed"),
        line(9, "latency: must be at most 2s"),
        line(10, "loss: no packet would arrive: use a `cut`, which netsplit can prove"),
    ];
    assert_eq!(file_problems(Ok(text)), expected);
    let one = |text: &str, n: u32, part: &str| {
        let found = file_problems(Ok(text));
        assert!(
            found.len() == 1 && found[0].starts_with(&line(n, "")) && found[0].contains(part),
            "{text}\n{found:#?}"
        );
    };
    one("", 1, "is empty: the first line names the columns");
    one("from,to,rtt\n", 1, "unknown column `rtt`");
    one("from,rtt_ms\n", 1, "column `to` is missing");
    one("from,to,jitter\n", 1, "must have one of the columns `latency`");
    one("from,to,latency,rtt_ms\n", 1, "must have one of the columns `latency`");
    one("from,to,rtt_ms,to\n", 1, "column `to` is given twice");
    one("from,to,rtt_ms\neu,us,9\nus,eu,fast\n", 3, "rtt_ms: `fast` is not a number of milliseconds");
    one("from,to,rtt_ms\neu,us,9\nus,eu,\n", 3, "rtt_ms: is missing: write it, or remove the row");
    one(
        "from,to,rtt_ms\neu,us,9\nus,eu,9\neu,us,9\n",
        4,
        "from `eu` to `us` is given twice (first on line 2)",
    );
    one(&"x".repeat(2 << 20), 1, "larger than 1024 KiB");
    let missing = file_problems(Err("No such file"));
    assert_eq!(missing, ["a.yaml:6: Testnet/t: spec.links.matrix: cannot read `m.csv`: No such file"]);
    let found = file_problems(Ok("from,to,latency\neu,us,9ms\n"));
    assert!(
        found.len() == 1 && found[0].starts_with("a.yaml:6: ") && found[0].contains("from `us` to `eu`"),
        "{found:#?}"
    );
}
