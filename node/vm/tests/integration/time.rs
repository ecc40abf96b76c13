//! Tests that fuel bounds time: whatever a contract is made of, a unit of fuel takes at most 5 times as long
//! as in a plain loop, apart from waits for main memory.
//!
//! `cargo test --workspace --test integration time:: -- --nocapture` prints each ratio.

use std::time::Duration;

use crate::common::extremes::{self, Extreme};
use crate::common::generated::generated;
use crate::common::{Chain, asker, call, call_of, contract, created, deploy};
use netsplit_contract::abi::Request;
use netsplit_core::Operation;
use netsplit_core::ledger::{Call, MAX_FUEL, Revision, Value};
use netsplit_vm::Vm;
use nix::time::ClockId;

const MOST: f64 = 5.0;
/// The fuel limit for contracts that never return.
const FUEL: u64 = 1_000_000;
/// The range for the number of measurements, of which the best counts. More are taken while the ratio is too
/// high, since a busy machine slows some of them down.
const TRIES: std::ops::Range<usize> = 2..20;

#[derive(Clone, Copy)]
enum Cache {
    Warm,
    Cold,
}

struct Race {
    chain: Chain,
    plain: Operation,
    too_slow: Vec<String>,
}

fn processor_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().unwrap().into()
}

impl Race {
    fn new() -> Self {
        let mut chain = Chain::new(Revision::NEWEST);
        let plain = call(chain.deploy(&contract(1, "", "")), "run", None);
        Self { chain, plain, too_slow: Vec::new() }
    }

    fn seconds_a_fuel(&self, operation: &Operation, cache: Cache, fuel: u64) -> f64 {
        let start = processor_time();
        let performed = match cache {
            Cache::Warm => self.chain.perform(&self.chain.vm, operation, fuel),
            Cache::Cold => self.chain.perform(&Vm::default(), operation, fuel),
        };
        processor_time().saturating_sub(start).as_secs_f64() / performed.unwrap().receipt.fuel as f64
    }

    fn measure(&mut self, name: &str, operation: &Operation, cache: Cache, fuel: u64) {
        let plain = || self.seconds_a_fuel(&self.plain, Cache::Warm, FUEL / 5);
        let mut ratio = f64::MAX;
        for done in 0..TRIES.end {
            if done >= TRIES.start && ratio <= MOST {
                break;
            }
            // A shared processor changes its speed, so each try is compared with the plain loops next to it.
            let before = plain();
            let own = self.seconds_a_fuel(operation, cache, fuel);
            let after = plain();
            ratio = ratio.min(own / before.min(after));
        }
        let line = format!("{ratio:.1} times a plain loop: {name}");
        println!("{line}");
        if ratio > MOST {
            self.too_slow.push(line);
        }
    }

    /// Measures a contract's `run` method, which must burn all its fuel.
    fn run(&mut self, name: &str, code: &[u8]) {
        let run = call(self.chain.deploy(code), "run", None);
        assert_eq!(self.chain.send_with(&run, FUEL).failure.unwrap(), "the fuel has run out", "{name}");
        self.measure(name, &run, Cache::Warm, FUEL);
    }

    fn finish(self) {
        assert!(self.too_slow.is_empty(), "{:#?}", self.too_slow);
    }
}

#[test]
fn each_instruction_and_request_pays_for_its_time() {
    let mut race = Race::new();
    for Extreme { name, code } in extremes::loops().into_iter().chain(extremes::requests()) {
        race.run(&name, &code);
    }
    let grow =
        r#"(func (export "grow") (loop (br_if 0 (i32.lt_u (memory.grow (i32.const 1)) (i32.const 31)))))"#;
    let callee = race.chain.deploy(&contract(1, grow, ""));
    race.run("growth", &asker(&Request::Call(call_of(callee, "grow", None))));
    let arguments = vec![Value::Text("x".to_owned()); 2700];
    race.run(
        "calls with arguments",
        &asker(&Request::Call(Call { arguments, ..call_of(callee, "get", None) })),
    );
    race.finish();
}

#[test]
fn a_call_that_cannot_pay_for_compilation_compiles_nothing() {
    let mut race = Race::new();
    let get = call(race.chain.deploy(&extremes::wide_branches(8, 3000)), "get", None);
    race.chain.block.height += 1;
    race.measure("a call with little fuel", &get, Cache::Cold, 10_000);
    race.finish();
}

mod extended {
    use super::*;

    #[test]
    fn generated_contracts_pay_for_their_time() {
        let mut race = Race::new();
        let mut deployed = 0;
        for seed in 0..28 {
            let deploy = deploy(&generated(seed), &[], None);
            race.measure(&format!("deploy of seed {seed}"), &deploy, Cache::Cold, MAX_FUEL);
            let receipt = race.chain.send(&deploy);
            if let Some(failure) = receipt.failure {
                println!("seed {seed}: {failure}");
                continue;
            }
            deployed += 1;
            let run = call(created(&receipt), "run", None);
            race.measure(&format!("run of seed {seed}"), &run, Cache::Warm, FUEL);
            race.chain.block.height += 1;
            race.measure(&format!("compilation of seed {seed}"), &run, Cache::Cold, 2 * FUEL);
        }
        assert!(deployed >= 20, "only {deployed} were deployed");
        race.finish();
    }

    #[test]
    fn each_dimension_pays_for_deploy_compilation_and_start() {
        let mut race = Race::new();
        for Extreme { name, code } in extremes::modules() {
            let deploy = deploy(&code, &[], None);
            race.measure(&format!("deploy of {name}"), &deploy, Cache::Cold, MAX_FUEL);
            let receipt = race.chain.send(&deploy);
            assert_eq!(receipt.failure, None, "{name}");
            let address = created(&receipt);
            race.run(&format!("start of {name}"), &asker(&Request::Call(call_of(address, "get", None))));
            race.chain.block.height += 1;
            race.measure(
                &format!("compilation of {name}"),
                &call(address, "get", None),
                Cache::Cold,
                MAX_FUEL,
            );
        }
        race.finish();
    }
}
