//! Errors in `log`, `metric`, `query`, `script` and `durability` that can be found from the file alone.

use netsplit_spec::{Document, crd, parse};

/// Returns a file whose only expectation is on line 16.
fn file(testnet: &str, check: &str) -> String {
    let head = "apiVersion: netsplit.dev/v1alpha1\nkind:";
    format!(
        "{head} Chain\nmetadata: {{name: bare}}\nspec: {{command: node, height: get('/'), block: {{id: get('/')}}}}\n---\n\
         {head} Testnet\nmetadata: {{name: t}}\n\
         spec: {{consensus: {{bft: {{blockTime: 1s}}}}, nodes: [{{name: v, role: validator, count: 4}}], {testnet}}}\n---\n\
         {head} Experiment\nmetadata: {{name: e}}\nspec:\n  testnet: t\n  expect: [{check}]\n"
    )
}

#[test]
fn each_error_is_named_with_its_line() {
    for (testnet, check, words) in [
        ("", "log: {never: 'a('}", "log.never: is not a regular expression: unclosed group"),
        ("", "log: {seen: 'a|', within: 1s}", "log.seen: matches every line"),
        ("", r#"log: {never: "a\n"}"#, "has a line break"),
        ("", r"log: {never: 'a[^\n]\nb'}", "each line is matched alone"),
        ("", "log: {never: a, seen: b}", "needs either `never` or `seen`"),
        ("", "log: {never: a, within: 1s}", "applies to the whole run"),
        ("", "log: {seen: a}", "log.within: is missing"),
        ("", "log: {seen: a, within: 1s, after: crash}", "needs a fault"),
        ("", "log: {never: a, of: [w]}", "log.of[0]"),
        ("", "metric: {series: a}", "has no bound"),
        ("", "metric: {series: a, atMost: .nan}", "is not a number"),
        ("", "metric: {series: a, atLeast: 2, atMost: 1}", "2 is more than `atMost`, 1"),
        ("", "metric: {series: 'rate(a[1m])', atMost: 1}", "is not a series"),
        (
            "chain: {name: bare}",
            "metric: {series: a, atMost: 1}",
            "needs `ports.metrics` in the Chain `bare`",
        ),
        (
            "chain: {name: bare}",
            "metric: {series: a, port: b, atMost: 1}",
            "metric.port: the Chain `bare` has no port `b`",
        ),
        ("", "metric: {series: a, port: b, atMost: 1}", "the built-in chain has no named ports"),
        ("", "query: {equal: a, of: [v-0]}", "needs two nodes"),
        ("", "query: {holds: a, within: 10ms}", "the minimum is 1s"),
        ("", "script: {run: a | b}", "no shell runs it"),
        ("", "script: {run: \"a 'b\"}", "a quote that is not closed"),
        ("", "script: {run: a, at: 25h}", "the maximum is 1d"),
        ("", "durability", "needs a load"),
        ("chain: {name: bare}", "durability", "needs `send` in the Chain `bare`"),
        ("load: {transfersPerSecond: 200000}", "durability", "at most 1000000 are kept"),
    ] {
        let problems = parse(&file(testnet, check), "a.yaml").expect_err(check).to_string();
        let is_named =
            problems.starts_with("a.yaml:16: Experiment/e: spec.expect[0].") && problems.contains(words);
        assert!(is_named && problems.lines().count() == 1, "{check}: {problems}");
    }
}

#[test]
fn checks_are_the_same_as_an_object() {
    let checks = "log: {seen: a, within: 1s, of: [v]}, metric: {series: 'a{b=\"c\"}', atLeast: -0.5, atMost: 1e9, when: always}, \
                  query: {equal: a}, script: {run: a b, image: c, user: 1, at: 9s, within: 2s}, durability";
    let Some(Document::Experiment(read)) =
        parse(&file("load: {transfersPerSecond: 1}", checks), "").unwrap().pop()
    else {
        panic!("the last one is an experiment");
    };
    assert_eq!(crd::Experiment::of(&read).unwrap().read().unwrap(), read);
}
