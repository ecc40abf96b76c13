//! Tests that contracts take a bounded amount of memory, and that running out of memory never becomes a
//! transaction's result.
//!
//! These tests are a program of their own, because they replace the global allocator.
#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

#[allow(dead_code, reason = "this program uses only a part")]
#[path = "integration/common/mod.rs"]
mod common;

use std::alloc::System;
use std::error::Error as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cap::Cap;
use common::extremes::{self, Extreme};
use common::generated::generated;
use common::{Asking, Chain, asker, asking, call, call_of, contract, created, deploy, variant};
use netsplit_contract::abi::Request;
use netsplit_core::ledger::{MAX_FUEL, Revision, StateView as _, Value};
use netsplit_core::{Address, Domain, Hash, decode, encode};
use netsplit_vm::Vm;

#[global_allocator]
static HEAP: Cap<System> = Cap::new(System, usize::MAX);
const MIB: usize = 1 << 20;

/// Takes the lock that runs the tests in this file one at a time, since they share one heap.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Empties the cache, and returns how many bytes that freed.
fn drop_cache(chain: &mut Chain) -> usize {
    let before = HEAP.allocated();
    chain.vm = Vm::default();
    before.saturating_sub(HEAP.allocated())
}

#[test]
fn the_cache_is_bounded_in_bytes_under_all_rules() {
    let _alone = alone();
    let code = extremes::wide_branches(8, 3000);
    for revision in [Revision::First, Revision::Second] {
        let mut chain = Chain::new(revision);
        for number in 0..16 {
            chain.deploy(&variant(&code, number));
        }
        if revision == Revision::First {
            chain.deploy(&extremes::wide_branches(200, 3000));
        }
        let taken = drop_cache(&mut chain);
        assert!((MIB..=12 * MIB).contains(&taken), "{revision:?}: {taken}");
    }
}

/// Returns a contract that takes the maximum memory, and fills its stack before it calls `next`. The last
/// contract in the chain burns the remaining fuel.
fn glutton(next: Option<Address>, instructions: usize) -> Vec<u8> {
    let Asking { data, step } = match next {
        Some(next) => asking(&Request::Call(call_of(next, "run", None))),
        None => asking(&Request::Context),
    };
    let fields = format!(
        "{data} (func (param i32) local.get 0 {} drop)
        (func $down (param i32) (local {}) local.get 0 if local.get 0 i32.const 1 i32.sub call $down else {step} end)",
        "i32.clz ".repeat(instructions),
        "i64 ".repeat(1000)
    );
    contract(32, &fields, "i32.const 30 call $down")
}

#[test]
fn a_block_and_any_number_of_trials_take_64_mib_at_most() {
    let _alone = alone();
    let mut chain = Chain::new(Revision::NEWEST);
    let first = (0..8).fold(None, |next, _| Some(chain.deploy(&glutton(next, 12_500)))).unwrap();
    let large = extremes::wide_branches(8, 3000);
    let fillers: Vec<_> = (0..8).map(|number| chain.deploy(&variant(&large, number))).collect();
    drop_cache(&mut chain);
    let before = HEAP.allocated();
    let chain = &chain;
    let run = &call(first, "run", None);
    std::thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| chain.perform(&chain.vm.trial(), run, MAX_FUEL).unwrap());
        }
        for filler in fillers {
            chain.perform(&chain.vm, &call(filler, "get", None), MAX_FUEL).unwrap();
        }
        let failure = chain.perform(&chain.vm, run, MAX_FUEL).unwrap().receipt.failure;
        assert_eq!(failure.unwrap(), "the fuel has run out");
    });
    let peak = HEAP.max_allocated() - before;
    println!("the peak is {} MiB", peak / MIB);
    assert!(peak <= 64 * MIB, "{peak}");
}

#[test]
fn contracts_that_wait_for_each_other_hold_bounded_code() {
    let _alone = alone();
    let mut chain = Chain::new(Revision::NEWEST);
    let first = (0..3).fold(None, |next, _| Some(chain.deploy(&glutton(next, 50_000)))).unwrap();
    assert!(chain.send(&call(first, "run", None)).failure.unwrap().contains("6 MiB of compiled code"));
}

#[test]
fn a_lack_of_memory_is_the_fault_of_the_node() {
    let _alone = alone();
    let recursion = format!("(func $down (local {}) call $down)", "i64 ".repeat(1000));
    let contracts = [
        Extreme::new("start", contract(32, "", "unreachable")),
        Extreme::new("growth", contract(1, "", "(drop (memory.grow (i32.const 31)))")),
        Extreme::new("stack", contract(1, &recursion, "call $down")),
        Extreme::new("compilation", glutton(None, 20_000)),
    ];
    for revision in [Revision::First, Revision::Second] {
        for Extreme { name, code } in &contracts {
            let mut chain = Chain::new(revision);
            let address = created(&chain.send(&deploy(code, &[], None)));
            let caller = chain.deploy(&asker(&Request::Call(call_of(address, "run", None))));
            for run in [call(address, "run", None), call(caller, "run", None)] {
                let right = chain.perform(&chain.vm, &run, 1_000_000).unwrap().receipt;
                if name == "compilation" {
                    drop_cache(&mut chain);
                }
                HEAP.set_limit(HEAP.allocated() + (240 << 10)).unwrap();
                let performed = chain.perform(&chain.vm, &run, 1_000_000);
                HEAP.set_limit(usize::MAX).unwrap();
                let error = performed.map(|performed| performed.receipt).expect_err(name);
                assert!(error.source().unwrap().to_string().contains("no memory left"), "{name}: {error}");
                assert_eq!(chain.perform(&chain.vm, &run, 1_000_000).unwrap().receipt, right, "{name}");
            }
        }
    }
}

mod extended {
    use super::*;

    #[test]
    fn no_compiled_module_is_larger_than_the_cache_counts() {
        let _alone = alone();
        let generated = (0..14).map(|seed| Extreme::new("generated", generated(seed)));
        let counter =
            Extreme::new("counter", include_bytes!("../../../contracts/wasm/counter.wasm").to_vec());
        let mut too_large = Vec::new();
        let written = extremes::modules().into_iter().chain(extremes::loops()).chain([counter]);
        for Extreme { name, code } in written.chain(generated) {
            let mut chain = Chain::new(Revision::NEWEST);
            let arguments = if name == "counter" { vec![Value::Number(0)] } else { Vec::new() };
            if let Some(failure) = chain.send(&deploy(&code, &arguments, None)).failure {
                if name != "generated" {
                    too_large.push(format!("{name}: {failure}"));
                }
                continue;
            }
            let cost = chain.state.get(&encode(&(b'C', Hash::of(Domain::Code, &code)))).unwrap().unwrap();
            let [_, _, counted]: [u64; 3] = decode("cost", &cost).unwrap();
            let taken = drop_cache(&mut chain);
            let line = format!("{taken} bytes are taken and {counted} counted: {name}");
            println!("{line}");
            if taken as u64 > counted {
                too_large.push(line);
            }
        }
        assert!(too_large.is_empty(), "{too_large:#?}");
    }
}
