//! Groups that name their own Chain.

use netsplit_spec::{Document, Files, Testnet, crd, named_chains, parse_with};

const SPEC: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: one}
spec:
  command: one
  height: get('/')
  block: {id: get('/id'), state: get('/root'), transactions: get('/all')}
  parameters: {size: {type: integer, default: 1}}
  keys: {p2p: ed25519}
  quorum: 2/3
  prepare: rpc('mine', parameters.size)
  send: rpc('send')
---
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: two}
spec:
  command: two
  height: get('/')
  block: {id: get('/id'), state: get('/state'), transactions: get('/list')}
  parameters: {size: {type: integer, default: 2}}
  unsupported: {faults: {kill: it has no log}}
  #more
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: t}
spec:
  chain: {name: one}
  blockTime: 1s
  nodes: [{name: a}, {name: b, chain: {name: two}}]
  load: {transfersPerSecond: 1}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: e}
spec: {testnet: t, faults: [{at: 5s, for: 5s, kill: [a]}], expect: [validity]}
";

fn read(text: &str) -> Result<Testnet, String> {
    let mut documents =
        parse_with(text, "t.yaml", &Files::new(), &[]).map_err(|problems| problems.to_string())?;
    let Document::Testnet(testnet) = documents.remove(2) else { unreachable!() };
    Ok(testnet)
}

#[test]
fn what_would_make_a_verdict_depend_on_the_implementation_is_refused() {
    read(&SPEC.replace("#more", "quorum: 2/3")).unwrap();
    for (right, wrong, said) in [
        (
            "#more",
            "quorum: 1/2",
            "nodes[1].chain: `two` contradicts the Testnet's Chain `one`: `quorum` differs",
        ),
        ("#more", "finality: {depth: 3}", "`finality` differs"),
        ("#more", "setup: {commands: [two init]}", "only `two` has `setup`"),
        ("#more", "prepare: rpc('other')", "`prepare` differs"),
        ("#more", "prepare: rpc('mine', parameters.size)", "`prepare` uses the parameter `size`"),
        ("#more", "keys: {p2p: secp256k1}", "`keys.p2p` is of another kind"),
        ("get('/list')", "get('/list'), results: get('/codes')", "only one of them has `block.results`"),
        (" state: get('/state'),", "", "needs `block.state` in the Chain `two`"),
        (", transactions: get('/list')", "", "needs `block.transactions` in the Chain `two`"),
        ("kill: [a]", "kill: [b]", "the Chain `two` does not support `kill`"),
        ("{name: a}", "{name: a, chain: {name: two}}", "no node runs this Chain"),
        (
            "{name: a}",
            "{name: a}, {name: c, chain: {name: one, parameters: {size: 5}}}",
            "the Chain uses it in `prepare`",
        ),
        ("two}}]", "two, parameters: {width: 1}}}]", "nodes[1].chain.parameters.width"),
        ("two}}]", "three}}]", "nodes[1].chain.name: unknown chain `three`"),
        ("two}}]", "netsplit}}]", "the built-in chain cannot run beside a Chain"),
        ("  chain: {name: one}\n", "", "the built-in chain cannot run beside a Chain"),
    ] {
        let problems = read(&SPEC.replace(right, wrong)).unwrap_err();
        assert!(problems.contains(said), "{said}: {problems}");
    }
}

#[test]
fn a_folder_and_a_status_keep_all_chains() {
    let testnet = read(SPEC).unwrap();
    assert_eq!(Testnet::from_stored(&serde_json::to_vec(&testnet).unwrap()).unwrap(), testnet);
    let chain = crd::AcceptedSpec::chain_of(&testnet).unwrap();
    let copies = crd::AcceptedSpec { chain, ..crd::AcceptedSpec::default() }.declarations();
    assert_eq!(crd::Testnet::of(&testnet).unwrap().read_with(&copies).unwrap(), testnet);
    assert_eq!(named_chains(&SPEC.replace("two}}]", "three}}]")), ["three".to_owned()].into());
}
