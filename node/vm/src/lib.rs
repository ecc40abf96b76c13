//! Runs contracts with wasmi. Every limit and price here is a rule of the chain.
//!
//! Each call gets a new instance, so nothing outlives it but what it stores. Fuel does not depend on the cache.

mod code;
mod host;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use code::Code;
pub use code::config;
use netsplit_core::ledger::{
    Call, Contract, Failure, Machine, Record as _, Run, StateError, StateView, Value, pay,
};
use netsplit_core::{Address, Hash};

/// The cache is emptied when it holds so many.
const MAX_COMPILED: usize = 64;
const MAX_DEPTH: usize = 8;

#[derive(Debug, Default)]
pub struct Vm {
    compiled: Mutex<HashMap<Hash, Arc<Code>>>,
}

impl Vm {
    fn code(&self, state: &impl StateView, address: &Address) -> Result<Arc<Code>, Failure> {
        let contract = Contract::read(state, address)?.ok_or(Failure::NoContract(*address))?;
        let cache = || self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(code) = cache().get(&contract.code) {
            return Ok(Arc::clone(code));
        }
        let bytes =
            state.get(&contract.code_key())?.ok_or_else(|| StateError::new("a contract has no code"))?;
        let (code, mut cache) = (Arc::new(Code::compile(&bytes).map_err(Failure::Code)?), cache());
        if cache.len() >= MAX_COMPILED {
            cache.clear();
        }
        cache.insert(contract.code, Arc::clone(&code));
        Ok(code)
    }
}

impl Machine for Vm {
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        let caller = *callers.last().expect("a call has a signer");
        Failure::unless(callers.len() <= MAX_DEPTH, "contracts call each other at most 8 deep")?;
        let code = self.code(&run.state, &call.contract)?;
        Failure::unless(!callers.contains(&call.contract), "a contract cannot be called while it runs")?;
        run.burn(code.fuel_to_start)?;
        if let Some(amount) = &call.send {
            run.burn(host::PAYMENT)?;
            pay(&mut run.state, &caller, &call.contract, amount)?;
        }
        host::Host::new(self, run, (callers, caller), call).execute(&code)
    }
}
