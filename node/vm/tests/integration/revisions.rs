//! What differs between the revisions of the rules, and what must never change in the first.

use crate::common::extremes;
use crate::common::{Chain, asker, call, call_of, contract, created, deploy, variant};
use netsplit_contract::abi::Request;
use netsplit_core::ledger::{Amount, COIN, MAX_FUEL, Receipt, Revision, Value, balance};
use netsplit_core::{Domain, Hash, encode};

/// The example contracts as they were compiled for the first revision.
const EARLY_COUNTER: &[u8] = include_bytes!("../fixtures/counter.wasm");
const EARLY_AUCTION: &[u8] = include_bytes!("../fixtures/auction.wasm");

#[allow(clippy::unnecessary_wraps, reason = "it is what a call sends")]
fn coins(units: u64) -> Option<Amount> {
    Some(Amount::new(units, COIN))
}

/// The expected figures come from a node that knew only the first revision.
#[test]
fn the_first_rules_give_the_receipts_and_the_state_that_they_always_gave() {
    let mut chain = Chain::new(Revision::First);
    let mut receipts: Vec<Receipt> = vec![
        chain.send(&deploy(EARLY_COUNTER, &[Value::Number(40)], None)),
        chain.send(&deploy(EARLY_AUCTION, &[Value::Number(9)], coins(1))),
    ];
    let counter = created(&receipts[0]);
    let auction = created(&receipts[1]);
    for operation in [
        call(counter, "add 2", coins(5)),
        call(counter, "add 18446744073709551615", None),
        call(auction, "bid", coins(7)),
    ] {
        receipts.push(chain.send(&operation));
    }
    let fuel: Vec<u64> = receipts.iter().map(|receipt| receipt.fuel).collect();
    assert_eq!(fuel, [4_593_459, 5_621_497, 73_216, 32_262, 95_047]);

    // An endless loop burns all fuel whatever the prices are, so these contracts return after one step.
    let once = |fields: &str, step: &str| contract(1, fields, &format!("{step} return"));
    let table = "(table 9 funcref) (elem (i32.const 0) $get)";
    let codes = [
        once("", "loop end block br 0 end local.get $zero if else end call $get"),
        once(table, "local.get $zero call_indirect"),
        once("", "(memory.fill (i32.const 0) (i32.const 1) (i32.const 9000))"),
        asker(&Request::Call(call_of(counter, "add 1", None))),
        extremes::exports(10_000),
        extremes::wide_branches(100, 1000),
        contract(33, "", ""),
        contract(1, "(table 2000 funcref)", ""),
        contract(1, "(func (param f32))", ""),
        contract(1, "(func i32.add)", ""),
        contract(1, &format!(r#"(data "{}")"#, "x".repeat(121 << 10)), ""),
        contract(1, &format!("(func $down (local {}) call $down)", "i64 ".repeat(100)), "call $down"),
        contract(1, "", "(drop (memory.grow (i32.const 1)))"),
        b"text".to_vec(),
    ];
    for code in codes {
        let deployed = chain.send(&deploy(&code, &[], coins(1)));
        if deployed.failure.is_none() {
            receipts.push(chain.send_with(&call(created(&deployed), "run", None), 200_000));
        }
        receipts.push(deployed);
    }
    let state: Vec<_> =
        chain.state.diff().iter().map(|(key, value)| (key, value.map(|bytes| &bytes[..]))).collect();
    let digest = Hash::of(Domain::Code, &encode(&(receipts, state)));
    assert_eq!(digest.to_string(), "d429ac22a35f02f8405c6464732108948684be4371aa6cf38b960d92ac41e293");
}

#[test]
fn contracts_that_were_compiled_earlier_run_and_take_only_money_that_they_look_at() {
    let mut chain = Chain::new(Revision::NEWEST);
    let counter = created(&chain.send(&deploy(EARLY_COUNTER, &[Value::Number(40)], None)));
    assert_eq!(chain.send(&call(counter, "add 2", coins(0))).returned, Some(Value::Number(42)));
    let refusal = "`add` takes no money: call it without sending any";
    assert_eq!(chain.send(&call(counter, "add 2", coins(5))).failure.unwrap(), refusal);
    assert_eq!(balance(&chain.state, &counter, COIN).unwrap(), 0);
    let without_init = chain.send(&deploy(&contract(1, "", ""), &[], coins(5)));
    assert!(without_init.failure.unwrap().starts_with("`init` takes no money"));

    let auction = created(&chain.send(&deploy(EARLY_AUCTION, &[Value::Number(9)], coins(1))));
    assert_eq!(chain.send(&call(auction, "bid", coins(7))).failure, None);
    assert_eq!(balance(&chain.state, &auction, COIN).unwrap(), 8);
}

#[test]
fn a_module_beyond_a_limit_is_refused_by_the_second_rules_and_by_every_trial() {
    let fields = |fields: String| contract(1, &fields, "");
    let step = |step: String| contract(1, "", &step);
    for (code, why) in [
        (fields("(type (func))".repeat(1024)), "1025 types"),
        (fields(r#"(import "netsplit" "answer" (func (param i32)))"#.repeat(16)), "17 imports"),
        (fields("(func)".repeat(4095)), "4097 functions"),
        (fields("(global i32 (i32.const 0))".repeat(1025)), "1025 globals"),
        (extremes::exports(1022), "1025 exports"),
        (fields(r#"(data "")"#.repeat(1025)), "1025 segments"),
        (fields(format!("(elem func {})", "$get ".repeat(4097))), "4097 elements"),
        (fields(format!("(func (local {}))", "i32 ".repeat(4096)).repeat(16)), "65537 locals"),
        (fields(format!("(func (local {}))", "i32 ".repeat(4097))), "4097 locals in one function"),
        (fields(format!("(func (param {}))", "i32 ".repeat(65))), "65 parameters"),
        (extremes::wide_branches(9, 1), "9 results"),
        (extremes::wide_branches(100, 1000), "100 results"),
        (
            step(format!("unreachable block (param {}) unreachable end", "i32 ".repeat(9))),
            "9 parameters of one block",
        ),
        (step(format!("{}{}", "block ".repeat(1023), "end ".repeat(1023))), "1025 blocks"),
        (step("i32.const 0 ".repeat(257)), "257 operands"),
        (extremes::wide_branches(8, 5000), "more than 3 MiB"),
    ] {
        let deploy = deploy(&code, &[], None);
        let failure = Chain::new(Revision::Second).send(&deploy).failure.unwrap_or_default();
        assert!(failure.contains(why), "{failure:?} lacks {why:?}");

        let mut first = Chain::new(Revision::First);
        let try_out =
            |chain: &Chain| chain.perform(&chain.vm.trial(), &deploy, MAX_FUEL).unwrap().receipt.failure;
        assert_eq!(try_out(&first).as_ref(), Some(&failure));
        assert_eq!(first.send(&deploy).failure, None, "{why}");
        assert_eq!(try_out(&first), Some(failure), "also once it is cached");
    }
}

#[test]
fn a_block_pays_for_compiling_a_code_unless_it_is_among_the_last_four() {
    let mut chain = Chain::new(Revision::NEWEST);
    let contracts: Vec<_> =
        (0..5).map(|number| chain.deploy(&variant(&contract(1, "", ""), number))).collect();
    chain.block.height += 1;
    let trial = chain.perform(&chain.vm.trial(), &call(contracts[0], "get", None), MAX_FUEL).unwrap().receipt;
    let mut pays = |place: usize| chain.send(&call(contracts[place], "get", None)).fuel == trial.fuel;
    assert_eq!([0, 0, 1, 2, 3, 0].map(&mut pays), [true, false, true, true, true, false]);
    assert_eq!([4, 0, 1].map(&mut pays), [true, false, true]);
}

#[test]
fn a_trial_pays_for_compiling_even_if_a_block_of_its_height_has_used_the_code() {
    let mut chain = Chain::new(Revision::NEWEST);
    let get = call(chain.deploy(&contract(1, "", "")), "get", None);
    let trial = chain.perform(&chain.vm.trial(), &get, MAX_FUEL).unwrap().receipt;
    chain.block.height += 1;
    assert_eq!(trial.fuel, chain.send(&get).fuel);
}

#[test]
fn a_failed_start_is_told_in_words_that_are_the_same_on_every_node() {
    for (fields, why) in [
        ("(table 1 funcref) (elem (i32.const 1) $get)", "its elements do not fit its table"),
        (r#"(import "netsplit" "answer" (func))"#, "its imports must be"),
    ] {
        let receipt = Chain::new(Revision::NEWEST).send(&deploy(&contract(1, fields, ""), &[], None));
        assert!(receipt.failure.unwrap().contains(why), "{why}");
    }
}
