//! The entry into a contract: its code is paid for and loaded, and the money sent with the call is
//! transferred.

use std::sync::Arc;

use bytes::Bytes;
use netsplit_core::Address;
use netsplit_core::ledger::{
    Call, Contract, Failure, Machine, Record as _, Revision, Run, StateError, StateView, Value, pay,
};

use crate::cache::{Cache, Key};
use crate::code::{Code, refused};
use crate::host::{Host, PAYMENT};
use crate::recent;
use crate::shape::{Cost, MAX_COMPILED_BYTES};
use crate::survey::survey;

const MAX_DEPTH: usize = 8;
/// The maximum total size of the compiled code of all contracts on the call stack. The cache may evict their
/// code, but they keep it in memory.
const MAX_HELD_BYTES: u64 = 2 * MAX_COMPILED_BYTES;

/// What the result of a call is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Block,
    /// A dry run. No account pays for it and no other node has to agree with it, so the limits on modules
    /// apply even under the first revision.
    Trial,
}

/// The machine as one caller sees it. The caller is either the signer or a contract that calls another.
#[derive(Clone, Copy)]
pub(crate) struct Calls<'a> {
    cache: &'a Cache,
    purpose: Purpose,
    /// The size of the compiled code of the contracts that are waiting for this call.
    held_bytes: u64,
}

/// Code that is ready to start.
struct Loaded {
    code: Arc<Code>,
    fuel_to_start: u64,
    held_bytes: u64,
}

impl<'a> Calls<'a> {
    pub fn new(cache: &'a Cache, purpose: Purpose) -> Self {
        Self { cache, purpose, held_bytes: 0 }
    }

    /// Loads code under the first revision, which accepts any module and charges nothing for compiling it.
    fn load_unpaid(&self, state: &impl StateView, contract: &Contract) -> Result<Loaded, Failure> {
        let key = Key { code: contract.code, revision: Revision::First };
        let code = match self.cache.get(&key) {
            Some(code) => code,
            None => self.compile_unpaid(key, &read_code(state, contract)?)?,
        };
        if let (Purpose::Trial, Some(excess)) = (self.purpose, code.excess) {
            return Err(refused(excess));
        }
        Ok(Loaded { fuel_to_start: code.first_fuel_to_start, code, held_bytes: 0 })
    }

    fn compile_unpaid(&self, key: Key, bytes: &[u8]) -> Result<Arc<Code>, Failure> {
        let shape = match (survey(bytes), self.purpose) {
            (Ok(shape), _) => shape,
            (Err(unfit), Purpose::Trial) => return Err(refused(unfit)),
            // The module is either too large to cache, or invalid. An invalid one must be refused by wasmi,
            // because receipts under the first revision contain its error message.
            (Err(_), Purpose::Block) => return Code::compile(bytes, key.revision).map(Arc::new),
        };
        let excess = shape.check().err();
        if let (Purpose::Trial, Some(excess)) = (self.purpose, excess) {
            return Err(refused(excess));
        }
        let code = Arc::new(Code { excess, ..Code::compile(bytes, key.revision)? });
        self.cache.insert(key, &code, shape.compiled_bytes());
        Ok(code)
    }

    fn load_paid(&self, run: &mut Run<'_>, contract: &Contract) -> Result<Loaded, Failure> {
        let cost = cost_of(run, contract)?;
        let held_bytes = self.held_bytes + cost.compiled_bytes;
        Failure::unless(
            held_bytes <= MAX_HELD_BYTES,
            "contracts that call each other have at most 6 MiB of compiled code together",
        )?;
        if !recent::note_use(run, contract.code)? {
            run.burn(cost.fuel_to_compile)?;
        }
        let key = Key { code: contract.code, revision: run.block.revision };
        let code = if let Some(code) = self.cache.get(&key) {
            code
        } else {
            let code = Arc::new(Code::compile(&read_code(&run.state, contract)?, key.revision)?);
            self.cache.insert(key, &code, cost.compiled_bytes);
            code
        };
        Ok(Loaded { code, fuel_to_start: cost.fuel_to_start, held_bytes })
    }
}

impl Machine for Calls<'_> {
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        let caller = *callers.last().expect("a call has a signer");
        Failure::unless(callers.len() <= MAX_DEPTH, "contracts call each other at most 8 deep")?;
        let contract =
            Contract::read(&run.state, &call.contract)?.ok_or(Failure::NoContract(call.contract))?;
        let Loaded { code, fuel_to_start, held_bytes } = match run.block.revision {
            Revision::First => self.load_unpaid(&run.state, &contract)?,
            Revision::Second => self.load_paid(run, &contract)?,
        };
        Failure::unless(!callers.contains(&call.contract), "a contract cannot be called while it runs")?;
        run.burn(fuel_to_start)?;
        if let Some(amount) = &call.send {
            run.burn(PAYMENT)?;
            pay(&mut run.state, &caller, &call.contract, amount)?;
        }
        Host::new(Self { held_bytes, ..*self }, run, (callers, caller), call).execute(&code)
    }
}

/// Returns the cost of a contract's code. The first deploy of the code measures it and stores the result, and
/// the price of the deployed bytes covers that work.
fn cost_of(run: &mut Run<'_>, contract: &Contract) -> Result<Cost, Failure> {
    if let Some(cost) = Cost::read(&run.state, &contract.code)? {
        return Ok(cost);
    }
    let shape = survey(&read_code(&run.state, contract)?).map_err(refused)?;
    let cost = shape.check().map_err(refused)?;
    cost.write(&mut run.state, &contract.code);
    Ok(cost)
}

fn read_code(state: &impl StateView, contract: &Contract) -> Result<Bytes, StateError> {
    state.get(&contract.code_key())?.ok_or_else(|| StateError::new("a contract has no code"))
}
