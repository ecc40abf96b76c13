//! Operations in blocks.

use std::sync::Arc;

use crate::common::{CHAIN, account, advance, build, check, genesis, key, transfer, unknown};
use netsplit_chain::{Chain, Draft, Retention};
use netsplit_core::ledger::{
    Amount, COIN, Call, Contract, ContractAction, MAX_FUEL, MarketAction, Token, TokenAction, Value,
};
use netsplit_core::{Block, Operation, Seal, SignedTransaction, TransactionBody};
use netsplit_store::{Column, MemoryStore};

fn signed(nonce: u64, operation: Operation) -> Arc<SignedTransaction> {
    Arc::new(SignedTransaction::sign(
        &TransactionBody { chain_id: CHAIN, nonce, fee: 1, gas_limit: MAX_FUEL, action: operation.into() },
        &account(0),
    ))
}

fn burn(nonce: u64) -> Arc<SignedTransaction> {
    signed(nonce, Operation::Token(TokenAction::Burn(Amount::new(5, "TIN"))))
}

#[test]
fn a_snapshot_has_contracts_and_no_removed_record_and_receipts_go_with_their_blocks() {
    let [chain, late] = [(); 2].map(|()| Chain::open(MemoryStore::new(), &genesis(9)).unwrap());
    let (owner, arguments) = (account(0).public(), vec![Value::Number(1)]);
    let contract = Contract::address(&owner, 0);
    let add = Operation::Contract(ContractAction::Call(Call {
        contract,
        method: "add".to_owned(),
        arguments: arguments.clone(),
        send: None,
    }));
    let deploy = ContractAction::Deploy {
        code: include_bytes!("../../../../contracts/wasm/counter.wasm").to_vec(),
        arguments,
        send: None,
    };
    let create = TokenAction::Create {
        symbol: "TIN".to_owned(),
        token: Token { name: String::new(), decimals: 0, supply: 5, minter: None },
    };
    advance(
        &chain,
        vec![
            signed(0, Operation::Contract(deploy)),
            signed(1, Operation::Token(create)),
            signed(2, add.clone()),
        ],
    );
    advance(&chain, vec![burn(3), signed(4, add.clone())]);
    assert_eq!(chain.event_heights(&contract, u64::MAX, 9).unwrap(), [2, 1]);

    let (_, snapshot) = chain.snapshot(usize::MAX).unwrap().unwrap();
    advance(&chain, Vec::new());
    late.restore(late.check_snapshot(&snapshot, &chain.certified_header(3).unwrap().unwrap()).unwrap())
        .unwrap();
    assert_eq!(late.try_out(&owner, &add, 0).unwrap().returned, Some(Value::Number(4)));
    chain.prune(Retention { blocks: 1, states: 1 }).unwrap();
    assert!(chain.store().is_empty(Column::Receipts));
}

#[test]
fn the_fuel_of_a_block_is_bounded() {
    let chain = Chain::open(MemoryStore::new(), &genesis(1)).unwrap();
    assert_eq!(
        build(&chain, (0..12).map(burn).collect()).transactions.len(),
        12,
        "fuel that is not burnt counts"
    );
    // This contract's `init` is the endless loop `(loop br 0)`.
    let code = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x05\x03\x01\0\x01\
        \x07\x11\x02\x06memory\x02\0\x04init\0\0\x0a\x09\x01\x07\0\x03\x40\x0c\0\x0b\x0b";
    let endless = Operation::Contract(ContractAction::Deploy {
        code: code.to_vec(),
        arguments: Vec::new(),
        send: None,
    });
    let mut block = build(&chain, (0..12).map(|nonce| signed(nonce, endless.clone())).collect());
    assert_eq!(block.transactions.len(), 5);
    block.transactions.push(burn(5));
    block.header.tx_root = Block::tx_root(&block.transactions);
    assert!(format!("{:?}", chain.check(&block, u64::MAX, &unknown).unwrap_err()).contains("units of fuel"));
}

#[test]
fn a_proposer_gets_the_changes_and_receipts_that_others_get() {
    let chain = Chain::open(MemoryStore::new(), &genesis(3)).unwrap();
    let draft = Draft {
        proposer: key(0).public(),
        time_ms: 0,
        transactions: vec![burn(7), transfer(1, 0, 2, 5), burn(0)],
        last_commit: chain.last_commit().unwrap(),
        evidence: Vec::new(),
        seal: Seal::Bft,
    };
    let (block, own) = chain.propose(draft, &mut |_, _| ()).unwrap();
    let (own, others) = (own.unwrap(), check(&chain, &block));
    assert_eq!((own.changes(), own.receipts()), (others.changes(), others.receipts()));
    assert!(own.receipts().keys().eq(&[1]));
}

#[test]
fn a_paying_trial_and_the_transaction_agree_at_each_boundary_of_the_balance() {
    let signer = account(0).public();
    for gas_limit in [0_u64, 1, 1000, 1001] {
        let cost = 1 + gas_limit.div_ceil(1000);
        for kept in [cost - 1, cost] {
            let chain = Chain::open(MemoryStore::new(), &genesis(9)).unwrap();
            let token = Token { name: String::new(), decimals: 0, supply: 5, minter: None };
            let create = TokenAction::Create { symbol: "TIN".to_owned(), token };
            advance(&chain, vec![signed(0, Operation::Token(create))]);
            let sells = Amount::new(chain.account(&signer).unwrap().balance - kept, COIN);
            let offer = MarketAction::Offer { sells, wants: Amount::new(1, "TIN"), expires_ms: u64::MAX };
            let action = Operation::Market(offer).into();
            let body = TransactionBody { chain_id: CHAIN, nonce: 1, fee: 1, gas_limit, action };

            let trial = chain.try_out_paying(&signer, &body, 0).unwrap();
            advance(&chain, vec![Arc::new(SignedTransaction::sign(&body, &account(0)))]);
            assert_eq!(trial, chain.receipts(2).unwrap()[&0]);
            assert_eq!(trial.failure.is_none(), kept == cost, "{gas_limit} fuel, {kept} coins kept");
        }
    }
}
