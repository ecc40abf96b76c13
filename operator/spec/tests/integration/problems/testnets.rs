//! The problems that are reported for a wrong testnet.

use super::*;

/// Each row has a text with one problem, the problem's line and path, and a part of its message.
#[test]
fn each_kind_of_error_in_a_testnet() {
    let ok = "  consensus: {bft: {blockTime: 500ms}}\n";
    let nodes = "  nodes: [{name: v, role: validator}]\n";
    let rows: &[(String, &str, &str)] = &[
        (String::new(), "a.yaml: ", "has no document"),
        ("# nothing\n".to_owned(), "a.yaml: ", "has no document"),
        ("---\n---\n".to_owned(), "a.yaml: ", "has no document"),
        (
            "hello".to_owned(),
            "a.yaml:1: ",
            "expected fields (`apiVersion`, `kind`, `metadata`, `spec`), found `hello`",
        ),
        ("- a\n- b\n".to_owned(), "a.yaml:1: ", "found a list"),
        (
            testnet(&format!("\tconsensus: {{}}\n{nodes}")),
            "a.yaml:5:1: ",
            "a tab (U+0009) cannot indent YAML: use spaces",
        ),
        (testnet("  consensus: {bft: \n"), "a.yaml:6: ", "not valid YAML"),
        (testnet("  consensus: \"never closed\n"), "a.yaml:", "not valid YAML"),
        (testnet(&format!("{ok}{ok}{nodes}")), "a.yaml:6: ", "field `consensus` is given twice"),
        (testnet(&format!("{ok}{nodes}  ? [a]\n  : b\n")), "a.yaml:7: ", "a field's name must be text"),
        (testnet(&format!("{ok}{nodes}  seed: !!int 3\n")), "a.yaml:7: ", "tags"),
        (
            testnet(&format!("{ok}{nodes}  <<: 1\n")),
            "a.yaml:7: ",
            "write `<<: *name` or `<<: [*one, *other]`",
        ),
        (
            testnet(&format!("{ok}{nodes}  <<: *base\n")),
            "a.yaml:7:7: ",
            "no value before it in this document has `&base`",
        ),
        (
            testnet(&format!("{ok}{nodes}  seed: \"3\"\n")),
            "a.yaml:7: Testnet/t: spec.seed: ",
            "without quotes",
        ),
        (
            testnet(&format!("{ok}{nodes}  seed: 99999999999999999999\n")),
            "a.yaml:7: Testnet/t: spec.seed: ",
            "too large",
        ),
        (testnet(&format!("{ok}{nodes}  seed: -3\n")), "a.yaml:7: Testnet/t: spec.seed: ", "0 or more"),
        (
            testnet(&format!("{ok}{nodes}  load: {{}}\n")),
            "a.yaml:7: Testnet/t: spec.load.transfersPerSecond: ",
            "is missing",
        ),
        (
            testnet(&format!("{ok}{nodes}  load: {{transfersPerSecond: 0}}\n")),
            "a.yaml:7: Testnet/t: spec.load.transfersPerSecond: ",
            "0 is too small",
        ),
        (
            testnet(&format!("{ok}{nodes}  retention: {{blocks: 5}}\n")),
            "a.yaml:7: Testnet/t: spec.retention.blocks: ",
            "the minimum is 100",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: cometbft\n")),
            "a.yaml:7: Testnet/t: spec.chain: ",
            "write `{name: cometbft}`",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: netspilt\n")),
            "a.yaml:7: Testnet/t: spec.chain: ",
            "did you mean `netsplit`",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: {{comet: {{}}}}\n")),
            "a.yaml:7: Testnet/t: spec.chain: ",
            "valid are `name`, `cometbft`",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: {{}}\n")),
            "a.yaml:7: Testnet/t: spec.chain.name: ",
            "is missing",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: {{cometbft: {{app: noop}}}}\n")),
            "a.yaml:7: Testnet/t: spec.chain.cometbft: ",
            "has no options",
        ),
        (
            testnet(&format!("{ok}{nodes}  chain: {{cometbft: {{}}}}\n  retention: {{blocks: 500}}\n")),
            "a.yaml:8: Testnet/t: spec.retention: ",
            "manage their own history",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{latency: 2ms, jitter: 20ms}}\n")),
            "a.yaml:7: Testnet/t: spec.links.jitter: ",
            "larger than `latency`",
        ),
        (
            testnet(&format!("{ok}{nodes}  faults: off\n  links: {{latency: 20ms}}\n")),
            "a.yaml:8: Testnet/t: spec.links: ",
            "leaves out the link agents",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{latency: 20}}\n")),
            "a.yaml:7: Testnet/t: spec.links.latency: ",
            "has no unit",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{latency: 11s}}\n")),
            "a.yaml:7: Testnet/t: spec.links.latency: ",
            "must be at most 2s",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{loss: 0.02}}\n")),
            "a.yaml:7: Testnet/t: spec.links.loss: ",
            "is not a share: write `2%`",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{loss: 100%}}\n")),
            "a.yaml:7: Testnet/t: spec.links.loss: ",
            "use a `cut`",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{rate: 10}}\n")),
            "a.yaml:7: Testnet/t: spec.links.rate: ",
            "write `10mbit`",
        ),
        (
            testnet(&format!("{ok}{nodes}  links: {{rate: 10bit}}\n")),
            "a.yaml:7: Testnet/t: spec.links.rate: ",
            "between 10kbit and 100gbit",
        ),
        (
            testnet(&format!("{ok}  nodes: []\n")),
            "a.yaml:6: Testnet/t: spec.nodes: ",
            "a testnet needs nodes",
        ),
        (testnet(ok), "a.yaml:4: Testnet/t: spec.nodes: ", "is missing"),
        (
            testnet(&format!("{ok}  nodes: [{{name: f, role: full}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes: ",
            "no group has `role: validator`",
        ),
        (
            testnet(&format!("{ok}  nodes: [{{name: v, role: validator, count: 0}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes: ",
            "every group of validators has `count: 0`",
        ),
        (
            testnet(&format!(
                "{ok}  nodes: [{{name: v, role: validator, count: 128}}, {{name: w, role: validator}}]\n"
            )),
            "a.yaml:6: Testnet/t: spec.nodes: ",
            "at most 128 validators in total are allowed, not 129",
        ),
        (
            testnet(&format!("{ok}  nodes: [{{role: validator}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes[0].name: ",
            "is missing",
        ),
        (
            testnet(&format!(
                "{ok}  nodes: [{{name: v, role: validator, count: 2}}, {{name: v-1, role: full}}]\n"
            )),
            "a.yaml:6: Testnet/t: spec.nodes[1].name: ",
            "`v-1` is a node of group `v` already",
        ),
        (
            testnet(&format!("  consensus: {{bfd: {{}}}}\n{nodes}")),
            "a.yaml:5: Testnet/t: spec.consensus: ",
            "unknown field `bfd`, did you mean `bft`?",
        ),
        (
            testnet(&format!("  consensus: {{bft: {{blockTime: 500}}}}\n{nodes}")),
            "a.yaml:5: Testnet/t: spec.consensus.bft.blockTime: ",
            "`500` has no unit: write `500ms` or `500s`",
        ),
        (
            testnet(&format!("  consensus: {{bft: {{blockTime: 1ms}}}}\n{nodes}")),
            "a.yaml:5: Testnet/t: spec.consensus.bft.blockTime: ",
            "between 10ms and 10m",
        ),
        (
            testnet(&format!("{ok}{nodes}")).replace("{name: t}", "{name: -t}"),
            "a.yaml:3: Testnet/-t: metadata.name: ",
            "begin and end",
        ),
        (
            testnet(&format!("{ok}  nodes: [{{name: v, role: validator, region: eu west}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes[0].region: ",
            "`eu west` contains ` `",
        ),
        (
            testnet(&format!("{ok}  nodes: [{{name: v, role: validator, regions: [eu, 'a/b']}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes[0].regions[1]: ",
            "`a/b` contains `/`",
        ),
        (
            testnet(&format!("{ok}  nodes: [{{name: v, role: validator, region: eu, regions: [eu]}}]\n")),
            "a.yaml:6: Testnet/t: spec.nodes[0].regions: ",
            "conflicts with `region`",
        ),
        (
            testnet(&format!("{ok}{nodes}")).replace("{name: t}", &format!("{{name: {}}}", "t".repeat(41))),
            "a.yaml:3: ",
            "has 41 characters: at most 40 are allowed",
        ),
        (
            testnet(&format!("{ok}{nodes}")).replace("{name: t}", "{}"),
            "a.yaml:3: Testnet: metadata.name: ",
            "is missing",
        ),
        (
            testnet(&format!("{ok}{nodes}")).replace("kind: Testnet", "kind: Tesnet"),
            "a.yaml:2: kind: ",
            "did you mean `Testnet`?",
        ),
        (
            testnet(&format!("{ok}{nodes}")).replace("v1alpha1", "v1"),
            "a.yaml:1: Testnet/t: apiVersion: ",
            "reads `netsplit.dev/v1alpha1` only",
        ),
        (
            format!("{0}---\n{0}", testnet(&format!("{ok}{nodes}"))),
            "a.yaml:10: Testnet/t: metadata.name: ",
            "there is a testnet of this name in the file already (line 3)",
        ),
    ];
    for (text, place, part) in rows {
        let found = problems(text);
        assert_eq!(found.len(), 1, "{text}\n{found:#?}");
        assert!(
            found[0].starts_with(place) && found[0].contains(part),
            "{text}\nwanted {place}...{part}\n{found:#?}"
        );
    }
}
