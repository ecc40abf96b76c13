use std::time::Duration;

use netsplit_chain_api::{BlocksQuery, load::SequencedNode as _};
use netsplit_spec::declaration::Quorum;
use serde_json::json;

use super::*;
use crate::node::{
    blocks::BARE,
    load_tests::{SPEC, chain, node},
};

const FIRST: AccountState = AccountState { number: 0, sequence: 0 };

fn spec(fields: &str) -> String {
    SPEC.replace("cosmos: {", &format!("ethereum: {{chainId: '7', {fields}}} # "))
}

#[test]
fn accounts_can_pay_the_highest_price() {
    for (fields, balance) in [("", "21000000000000001000000000"), ("gas: 3, gasPrice: 2", "7000000000")] {
        let accounts = serde_json::to_value(chain(&spec(fields)).unwrap().0.load_accounts()).unwrap();
        assert_eq!(accounts[1]["balance"], balance);
        assert_eq!(accounts[1]["address"].as_str().unwrap().len(), 42);
    }
}

#[test]
fn a_wrong_field_is_named() {
    for (spec, said) in [
        (spec("gas: 0"), "transfers.ethereum.gas: gives `0`"),
        (spec("maxFee: 2gwei"), "without a unit"),
        (spec("maxFee: 5"), "must not exceed `maxFee`, 5"),
        (spec("maxFee: 5, gasPrice: 5"), "keep one kind of fee"),
        (spec(&format!("gasPrice: '{}'", u128::MAX >> 20)), "more than 128 bits"),
        (SPEC.replace("cosmos:", "ethereum: {chainId: '7'}\n    cosmos:"), "names two formats"),
        (SPEC.replace("command:", "finalityBlocks: 9\n  command:"), "only if `finality` is an expression"),
    ] {
        let error = chain(&spec).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

#[tokio::test]
async fn only_its_own_hash_accepts_a_transfer() {
    let other = node(&spec(""), json!("0x1f"));
    assert_eq!(other.account(0).await.unwrap().sequence, 31);
    let transfer = other.sign(0, FIRST);
    assert!(matches!(other.submit(&transfer).await, Err(ClientError::Unusable { .. })));
    let echoing = node(&spec(""), json!(format!("0x{}", hex::encode(transfer.id.0))));
    assert_eq!(echoing.submit(&transfer).await.unwrap(), Admission::Accepted);
}

#[test]
fn a_call_goes_to_the_contract_that_the_account_has_deployed_last() {
    let node = node(&spec("").replace("accounts: 2", "accounts: 2, mix: {calls: 1}"), json!(null));
    let Some(transfers::Wallet::Ethereum(wallet)) = node.chain.wallet() else { unreachable!() };
    let calls = |nonce, deployment| {
        let contract = wallet.account(0).address().of_contract(deployment).0;
        node.sign(0, AccountState { sequence: nonce, ..FIRST })
            .bytes
            .windows(20)
            .any(|bytes| bytes == contract)
    };
    assert_eq!(
        [calls(0, 0), calls(1, 0), calls(63, 0), calls(65, 0), calls(65, 64)],
        [false, true, true, false, true]
    );
}

#[test]
fn a_full_pool_is_not_blamed_on_the_load() {
    for (message, kind) in [
        ("transaction underpriced", RefusalKind::Full),
        ("transaction underpriced: tip needed 1, tip permitted 0", RefusalKind::Fee),
        ("replacement transaction underpriced", RefusalKind::StaleNonce),
        ("Nonce too low", RefusalKind::StaleNonce),
        ("invalid sender: invalid chain id for signer", RefusalKind::WrongChain),
        ("Wrong chainId", RefusalKind::WrongChain),
        ("Upfront gas cost exceeds account balance", RefusalKind::Funds),
        ("Gas price below configured minimum gas price", RefusalKind::Fee),
        ("Transaction nonce is too distant from current sender nonce", RefusalKind::FutureNonce),
        ("nonce too far in future", RefusalKind::FutureNonce),
        ("database is closed", RefusalKind::Other),
    ] {
        assert_eq!(refusal_kind(message), kind, "{message}");
    }
}

#[tokio::test]
async fn a_base_fee_above_the_price_of_the_load_is_reported() {
    for (field, base_fee, is_reported) in [
        ("baseFeePerGas", json!("0x10"), false),
        ("baseFeePerGas", json!("0x11"), true),
        ("baseFeePerGas", json!(null), false),
        ("other", json!("0x11"), false),
    ] {
        let node = node(&spec("gasPrice: 16"), json!({ "height": 1, "ids": [], field: base_fee }));
        node.block(1, BlocksQuery { transaction_ids: true, ..BARE }).await.unwrap();
        assert_eq!(node.chain.unusable.lock().is_some(), is_reported, "{field}: {base_fee}");
    }
}

#[test]
fn a_load_waits_for_the_blocks_until_finality() {
    let spec = SPEC.replace("command:", "finality: rpc('final')\n  finalityBlocks: 9\n  command:");
    assert_eq!(chain(&spec).unwrap().0.plan.time_to_finality(), Duration::from_secs(2));
}

#[test]
fn exactly_two_thirds_can_be_a_quorum() {
    for (text, sizes) in [("2/3", [1, 3, 3, 5]), (">=2/3", [1, 2, 3, 4])] {
        let quorum = Quorum::try_from(text.to_owned()).unwrap();
        assert_eq!([1, 3, 4, 6].map(|votes| quorum.of(votes)), sizes);
        assert_eq!(String::from(quorum), text);
    }
}
