//! Tests `transfers`, `block.results` and `votingPower` against a node with fixed answers.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::StreamExt as _;
use netsplit_chain_api::{
    BlocksQuery, ChainClient as _, ClientError, Connector, Network, NodeState, RefusalKind, StartAt,
    load::{AccountState, Admission, SequencedNode as _},
};
use netsplit_spec::Document;
use serde_json::{Value as Json, json};

use super::{Client, Node};
use crate::{Declared, Rpc};

pub(super) const SPEC: &str = r"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: mine}
spec:
  command: node
  height: rpc('block').height
  block:
    id: rpc('block').height
    transactions: rpc('block').ids
    results: rpc('block').results
  transfers:
    cosmos: {chainId: '{{ testnet }}', addressPrefix: wasm, denom: coin, gas: 90000, fee: '{{ 2 * 2 }}'}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: ours}
spec:
  chain: {name: mine}
  seed: 7
  consensus: {bft: {blockTime: 200ms}}
  nodes: [{name: n, role: validator, count: 2}]
  load: {transfersPerSecond: 1, accounts: 2}
";
const QUERY: BlocksQuery =
    BlocksQuery { from: StartAt::Height(1), transaction_ids: true, state_roots: false };

struct Always(Json);

#[async_trait]
impl Rpc for Always {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, _: &str, _: &Json) -> Result<Json, ClientError> {
        Ok(self.0.clone())
    }
}

pub(super) fn chain(spec: &str) -> Result<Declared, String> {
    let mut documents = netsplit_spec::parse(spec, "c.yaml").map_err(|problems| problems.to_string())?;
    let Some(Document::Testnet(testnet)) = documents.pop() else { unreachable!("the testnet comes last") };
    Declared::new(&netsplit_plan::plan_testnet(&testnet), None).map_err(|error| error.to_string())
}

pub(super) fn node(spec: &str, answer: Json) -> Node {
    node_with(spec, Arc::new(Always(answer)))
}

pub(super) fn node_with(spec: &str, rpc: Arc<dyn Rpc>) -> Node {
    let no_port: Connector = Arc::new(|| Box::pin(async { Err(io::Error::other("only `rpc` is called")) }));
    let network: Network = Arc::new(move |_, _| Arc::clone(&no_port));
    Node::new(chain(spec).unwrap().0, 0, &network).with_rpc(Some(rpc)).with_results()
}

#[test]
fn accounts_follow_from_the_seed_and_can_pay_their_fees() {
    let accounts = |spec: &str| serde_json::to_value(chain(spec).unwrap().0.load_accounts()).unwrap();
    let ours = accounts(SPEC);
    // The genesis of a stored testnet has these addresses.
    assert_eq!(
        ours[0],
        json!({ "address": "wasm1jmsav45wuj7ns8hhs5j8hraxck3r8s8qr22sqq", "balance": "5000000000" })
    );
    assert_eq!(ours.as_array().unwrap().len(), 2);
    assert_ne!(ours[0], ours[1]);
    assert_ne!(ours[0], accounts(&SPEC.replace("seed: 7", "seed: 8"))[0]);
}

#[test]
fn a_wrong_field_is_named() {
    for (right, wrong, said) in [
        ("'{{ testnet }}'", "'{{ node.name }}'", "spec.transfers.cosmos.chainId"),
        ("wasm", "OWN", "c.yaml:13: Chain/mine: spec.transfers.cosmos.addressPrefix: gives `OWN`"),
        ("coin", "5coin", "denom: gives `5coin`"),
        ("90000", "0", "gas: gives `0`"),
        ("{{ 2 * 2 }}", "4coin", "without the denomination"),
        ("results:", "state:", "needs `block.results`"),
        ("transactions:", "state:", "needs `block.transactions`"),
        ("  transfers:", "  send: rpc('send')\n  transfers:", "cannot be combined with `send`"),
        ("cosmos: {", "{} # ", "names no format"),
    ] {
        let error = chain(&SPEC.replace(right, wrong)).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

#[tokio::test]
async fn the_code_of_a_successful_call_decides_whether_a_transfer_is_accepted() {
    let submit = |answer| async {
        let node = node(SPEC, answer);
        node.submit(&node.sign(0, AccountState { number: 1, sequence: 5 })).await
    };
    assert_eq!(submit(json!({ "code": 0 })).await.unwrap(), Admission::Accepted);
    let restarted = json!({ "codespace": "sdk", "code": 4, "log": "please verify account number (0)" });
    assert_eq!(submit(restarted).await.unwrap(), Admission::NotReady);
    for code in [9, 26] {
        assert_eq!(submit(json!({ "codespace": "sdk", "code": code })).await.unwrap(), Admission::NotReady);
    }
    assert!(matches!(submit(json!({ "hash": "AB" })).await, Err(ClientError::Unusable { .. })));
    for (codespace, code, log, kind, sequence) in [
        ("sdk", 32, "account sequence mismatch, expected 3, got 5", RefusalKind::FutureNonce, Some(3)),
        ("sdk", 32, "account sequence mismatch, expected 12, got 5", RefusalKind::StaleNonce, Some(12)),
        ("sdk", 32, "expected 18446744073709551615", RefusalKind::StaleNonce, None),
        ("sdk", 13, "insufficient fee, expected 9", RefusalKind::Fee, None),
        ("feemarket", 1, "no fee coin provided", RefusalKind::Fee, None),
        ("undefined", 1, "unable to get min gas price: error resolving denom", RefusalKind::Fee, None),
        ("sdk", 20, "", RefusalKind::Full, None),
        ("wasm", 5, "insufficient funds", RefusalKind::Other, None),
    ] {
        let admission = submit(json!({ "codespace": codespace, "code": code, "log": log })).await.unwrap();
        let Admission::Refused { refusal, expected } = admission else { panic!("accepted: {log}") };
        assert_eq!((refusal.kind, expected), (kind, sequence), "{log}");
    }
}

#[tokio::test]
async fn a_node_is_asked_for_a_prefix_that_the_chain_does_not_declare() {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    let spec = SPEC.replace("addressPrefix: wasm, ", "");
    let unknown = json!({ "response": { "code": 6, "log": "unknown query path" } });
    let error = node(&spec, unknown).account(0).await.unwrap_err().with_causes();
    assert!(error.contains("unknown query path; set `addressPrefix`"), "{error}");

    let value = STANDARD.encode("\n+wasm1jmsav45wuj7ns8hhs5j8hraxck3r8s8qr22sqq");
    let asked = node(&spec, json!({ "response": { "code": 0, "value": value } }));
    // The query for the account gets the same answer.
    asked.account(0).await.unwrap_err();
    let state = AccountState { number: 1, sequence: 5 };
    assert_eq!(asked.sign(0, state).id, node(SPEC, Json::Null).sign(0, state).id);
    assert!(asked.chain.load_accounts().to_string().contains("cosmos1jmsav45"));
}

#[tokio::test]
async fn an_account_that_the_genesis_lacks_is_not_the_fault_of_the_chain() {
    let answer = json!({ "response": { "code": 22, "log": "key not found", "value": null } });
    let error = node(SPEC, answer).account(0).await.unwrap_err();
    assert!(matches!(&error, ClientError::Unusable { what, .. } if what.contains("loadAccounts")), "{error}");
    let syncing = node(SPEC, json!({ "response": { "code": 26, "log": "invalid height", "value": null } }));
    assert!(matches!(syncing.account(0).await, Err(ClientError::Unreachable { .. })));
}

#[tokio::test]
async fn each_result_other_than_success_is_a_failure() {
    for (success, results) in [
        ("", json!([11, 0, 5])),
        ("success: '0x1'", json!(["0x0", "0x1", "0x0"])),
        ("success: 'true'", json!([false, true, false])),
    ] {
        let spec = SPEC.replace("results:", &format!("{success}\n    results:"));
        let node = node(&spec, json!({ "height": 1, "ids": ["a", "b", "c"], "results": results }));
        assert_eq!(node.block(1, QUERY).await.unwrap().seen.failed, [0, 2], "{success}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_result_is_an_unusable_answer_and_no_success() {
    for results in [json!(null), json!([0]), json!([0, null])] {
        let node = Arc::new(node(SPEC, json!({ "height": 1, "ids": ["a", "b"], "results": results })));
        let mut blocks = Client::of_final_blocks(Arc::clone(&node)).blocks(QUERY).await.unwrap();
        assert_eq!(blocks.next().await.unwrap().unwrap_err().call(), "block.results");
        assert!(node.chain.unusable.lock().as_ref().is_some_and(|complaint| complaint.is_unusable));
    }
}

#[tokio::test]
async fn results_are_equal_if_the_same_transactions_have_failed() {
    let read = async |ids: [&str; 3], results: Json| {
        let node = Arc::new(node(SPEC, json!({ "height": 1, "ids": ids, "results": results })));
        let read = Client::of_final_blocks(Arc::clone(&node)).block_results(1).await;
        assert!(node.chain.unusable.lock().is_none());
        read
    };
    let ours = read(["a", "b", "c"], json!([5, 5, 0])).await.unwrap();
    assert_eq!(ours, read(["c", "b", "a"], json!([0, 7, 8])).await.unwrap());
    assert_ne!(ours, read(["a", "b", "c"], json!([5, 0, 5])).await.unwrap());
    for incomplete in [json!(null), json!([]), json!([5]), json!([5, 5, null])] {
        assert!(read(["a", "b", "c"], incomplete).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_that_begins_later_is_told_from_a_wrong_expression() {
    for (first, begins_later) in [(5, true), (10, false)] {
        let id = "id: rpc('block').height";
        let spec = SPEC.replace(id, &format!("{id} if height >= {first} else none"));
        let node = Arc::new(node(&spec, json!({ "height": 9, "ids": [] })));
        let error =
            Client::of_final_blocks(node).blocks(QUERY).await.unwrap().next().await.unwrap().unwrap_err();
        assert_eq!(matches!(error, ClientError::NoFirstBlock { .. }), begins_later, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_load_waits_for_the_blocks_of_prepare() {
    let node = node(SPEC, json!({ "height": 100 }));
    for (prepared, begins) in [(None, false), (Some(101), false), (Some(100), true)] {
        *node.chain.prepared_height.lock() = prepared;
        let waited = tokio::time::timeout(Duration::from_secs(1), node.until_started()).await;
        assert_eq!(waited.is_ok(), begins, "{prepared:?}");
    }
}

#[tokio::test]
async fn voting_power_that_is_not_proportional_to_the_stakes_is_reported() {
    let spec = SPEC.replace("  transfers:", "  quorum: 2/3\n  votingPower: rpc('block').power\n  transfers:");
    for (power, problem) in
        [(json!(70), None), (json!(71), Some("power 71")), (json!("x"), Some("whole number"))]
    {
        let node = Arc::new(node(&spec, json!({ "height": 1, "ids": [], "results": [], "power": power })));
        let own = Client::of_final_blocks(Arc::clone(&node)).status().await.unwrap();
        let mut other = NodeState { name: "n-1".to_owned(), ..NodeState::default() };
        other.consensus.own_power = Some(Ok(70));
        let found =
            Declared(Arc::clone(&node.chain), Vec::new()).check_voting_powers([own, other].iter()).err();
        assert_eq!(found.is_some(), problem.is_some(), "{found:?}");
        assert!(found.unwrap_or_default().contains(problem.unwrap_or_default()));
        assert!(node.chain.unusable.lock().is_none());
    }
}
