//! Tests the search for a fee, the mix and the background calls of a Cosmos SDK load.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use netsplit_chain_api::{Chain as _, load::SequencedNode as _};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::*;
use crate::{
    Rpc,
    node::load_tests::{SPEC, chain, node, node_with},
};

const FIRST: AccountState = AccountState { number: 0, sequence: 0 };

/// A node that accepts only transactions whose bytes contain this fee. It answers like the SDK, and with a fee market.
struct Priced {
    fee: &'static str,
    accepted: Mutex<Vec<Vec<u8>>>,
}

/// Encodes a Protobuf field of fewer than 128 bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2, bytes.len() as u8], bytes].concat()
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

#[async_trait]
impl Rpc for Priced {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, method: &str, parameters: &Json) -> Result<Json, ClientError> {
        let text = |key: &str| parameters[key].as_str().unwrap();
        let answer = |value: Vec<u8>| json!({ "response": { "code": 0, "value": STANDARD.encode(value) } });
        Ok(match method {
            "abci_query" if text("path") == VALIDATORS_QUERY => answer(field(1, &field(1, b"valoper"))),
            "abci_query" => {
                // An unused account has the same encoding as the request.
                let account = field(2, &hex::decode(text("data")).unwrap());
                answer(field(1, &[field(1, b"/cosmos.auth.v1beta1.BaseAccount"), account].concat()))
            }
            "broadcast_tx_sync" => {
                let transaction = STANDARD.decode(text("tx")).unwrap();
                if !contains(&transaction, self.fee) {
                    return Ok(json!({ "codespace": "feemarket", "code": 1, "log": "no fee coin provided" }));
                }
                self.accepted.lock().push(transaction);
                json!({ "code": 0 })
            }
            _ => json!({ "height": 1 }),
        })
    }
}

fn priced(spec: &str, fee: &'static str) -> (Node, Arc<Priced>) {
    let rpc = Arc::new(Priced { fee, accepted: Mutex::default() });
    (node_with(spec, Arc::clone(&rpc) as _), rpc)
}

#[tokio::test]
async fn an_automatic_fee_is_ten_times_the_lowest_that_a_node_accepts() {
    let with_fee = |fee| SPEC.replace("{{ 2 * 2 }}", fee);
    for (needed, found) in [("coin", "0"), ("9000", "90000")] {
        let (asked, rpc) = priced(&with_fee("auto"), needed);
        let funding = asked.chain.load_accounts();
        asked.until_started().await;
        assert_eq!(asked.sign(0, FIRST).id, node(&with_fee(found), Json::Null).sign(0, FIRST).id, "{found}");
        asked.until_started().await;
        assert_eq!(rpc.accepted.lock().len(), 1, "the fee is fixed by the first signature");
        assert_eq!(asked.chain.load_accounts(), funding, "the genesis stays the same");
    }
}

#[tokio::test]
async fn a_mix_follows_its_weights_and_repeats_each_transaction_exactly() {
    let spec =
        SPEC.replace("accounts: 2", "accounts: 2, mix: {transfers: 5, failures: 1, accounts: 2, staking: 2}");
    let [(one, _), (other, _)] = [(); 2].map(|()| priced(&spec, "coin"));
    for node in [&one, &other] {
        node.account(0).await.unwrap();
    }
    let mut counts = BTreeMap::<&str, u32>::new();
    let mut undelegations = 0;
    for sequence in 0..300 {
        let state = AccountState { sequence, ..FIRST };
        let signed = one.sign(0, state);
        assert_eq!(signed.id, other.sign(0, state).id);
        let kind = signed.kind.unwrap();
        assert_eq!(contains(&signed.bytes, &u128::MAX.to_string()), kind == "failures");
        assert_eq!(contains(&signed.bytes, "MsgDelegate"), kind == "staking");
        undelegations += u32::from(contains(&signed.bytes, "MsgUndelegate"));
        *counts.entry(kind).or_default() += 1;
    }
    for (kind, expected) in [("transfers", 150), ("failures", 30), ("accounts", 60), ("staking", 60)] {
        assert!(counts[kind].abs_diff(expected) < expected / 2, "{counts:?}");
    }
    assert!(undelegations <= 7, "the SDK would refuse {undelegations}");
}

#[test]
fn a_kind_or_a_call_that_cannot_work_is_refused() {
    let calls =
        "background: {ask: {call: get(address), every: 1s}, trim: {call: get(disposableHeight), every: 1s}}";
    let spec = SPEC.replace("command: node", &format!("command: node\n  {calls}"));
    let load = "load: {transfersPerSecond: 1, accounts: 2}";
    for (instead, said) in [
        ("load: {mix: {calls: 1}}", "spec.load.mix.calls: the chain `mine` has no such transactions"),
        ("background: [{name: other}]", "has no call `other`: write one of ask, trim"),
        ("background: [{name: trim}, {name: trim}]", "`trim` is listed twice"),
        ("background: [{name: ask}]", "`ask` uses the accounts of a signed load"),
        ("background: [{name: trim}]", "`trim` removes blocks: add `lowestHeight`"),
    ] {
        let validated = chain(&spec.replace(load, instead))
            .and_then(|it| it.validate().map_err(|error| error.to_string()));
        let error = validated.unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}
