//! A single call of a contract: its instance, and the requests that the node serves for it.

use bytes::Bytes;
use netsplit_contract::abi::{Context, Request};
use netsplit_core::ledger::{
    CONSTRUCTOR, Call, Contract, Event, Failure, Machine as _, Revision, Run, StateView as _, Value, pay,
};
use netsplit_core::{Address, decode, encode};
use wasmi::errors::{ErrorKind, InstantiationError};
use wasmi::{Caller, Error, Extern, Func, Instance, Store, TrapCode};

use crate::calls::Calls;
use crate::code::{Code, refused};
use crate::memory::{self, Limiter};

const MAX_REQUEST_BYTES: u32 = 16 << 10;
/// The base price of a request. This and the following prices are in fuel, and each byte that is passed costs
/// one more unit.
const REQUEST: u64 = 200;
const READ: u64 = 2_000;
const WRITE: u64 = 5_000;
/// The price of each argument in a call to another contract, from the second revision on.
const ARGUMENT: u64 = 20;
const STORED_BYTE: u64 = 50;
pub(crate) const PAYMENT: u64 = 2 * (READ + WRITE);
const OUTSIDE: Failure = Failure::Rule("the contract has pointed outside its memory");

pub(crate) struct Host<'a, 'state> {
    calls: Calls<'a>,
    run: &'a mut Run<'state>,
    callers: &'a [Address],
    caller: Address,
    call: &'a Call,
    limiter: Limiter,
    /// Whether the contract has read its context, which is its only way to learn that money was sent.
    has_read_context: bool,
    answer: Bytes,
    returned: Option<Value>,
    /// Why the node has stopped the contract.
    failure: Option<Failure>,
}

impl<'a, 'state> Host<'a, 'state> {
    pub fn new(
        calls: Calls<'a>,
        run: &'a mut Run<'state>,
        (callers, caller): (&'a [Address], Address),
        call: &'a Call,
    ) -> Self {
        Self {
            calls,
            limiter: Limiter::new(run.block.revision),
            run,
            callers,
            caller,
            call,
            has_read_context: false,
            answer: Bytes::new(),
            returned: None,
            failure: None,
        }
    }

    pub fn execute(self, code: &Code) -> Result<Option<Value>, Failure> {
        let mut store = Store::new(code.module.engine(), self);
        store.limiter(|host| &mut host.limiter);
        let ended = Self::start(&mut store, code);
        let mut host = store.into_data();
        if host.limiter.is_exhausted || ended.as_ref().is_err_and(memory::is_exhaustion) {
            return Err(memory::exhausted());
        }
        match (ended, host.failure.take()) {
            (_, Some(failure)) => Err(failure),
            (Err(error), None) => Err(host.explain(&error)),
            (Ok(()), None) if host.has_ignored_money() => {
                Err(Failure::TakesNoMoney(host.call.method.clone()))
            }
            (Ok(()), None) => Ok(host.returned),
        }
    }

    fn has_ignored_money(&self) -> bool {
        let is_sent = self.call.send.as_ref().is_some_and(|amount| amount.units > 0);
        is_sent && !self.has_read_context && self.run.block.revision >= Revision::Second
    }

    fn explain(&mut self, error: &Error) -> Failure {
        // wasmi's messages for these errors contain internal values, some of which differ from node to node.
        if let ErrorKind::Instantiation(error) = error.kind()
            && self.run.block.revision >= Revision::Second
        {
            return match error {
                InstantiationError::ElementSegmentDoesNotFit { .. } => {
                    refused("its elements do not fit its table")
                }
                _ => {
                    refused("its imports must be the functions `request(i32, i32) -> i32` and `answer(i32)`")
                }
            };
        }
        match error.as_trap_code() {
            Some(TrapCode::OutOfFuel) => {
                self.run.fuel = 0;
                Failure::OutOfFuel
            }
            Some(TrapCode::UnreachableCodeReached) => Failure::Contract("it has panicked".to_owned()),
            _ => Failure::Contract(error.to_string()),
        }
    }

    fn start(store: &mut Store<Self>, code: &Code) -> Result<(), Error> {
        let request = Func::wrap(&mut *store, |caller: Caller<'_, Self>, at: u32, length: u32| {
            Self::serve(caller, |host, memory| host.request(memory, at, length))
        });
        let answer = Func::wrap(&mut *store, |caller: Caller<'_, Self>, at: u32| {
            Self::serve(caller, |host, memory| {
                let answer = std::mem::take(&mut host.answer);
                memory
                    .get_mut(at as usize..at as usize + answer.len())
                    .ok_or(OUTSIDE)?
                    .copy_from_slice(&answer);
                Ok(())
            })
        });
        let imports: Vec<Extern> = code
            .module
            .imports()
            .map(|import| if import.name() == "request" { request } else { answer }.into())
            .collect();
        let call = store.data().call;
        store.set_fuel(store.data().run.fuel)?;
        let Some(method) =
            Instance::new(&mut *store, &code.module, &imports)?.get_func(&*store, &call.method)
        else {
            if call.method == CONSTRUCTOR && call.arguments.is_empty() {
                return Ok(());
            }
            return Err(Error::new(format!(
                "it has no method `{}`, only {}",
                call.method,
                code.methods().join(", ")
            )));
        };
        let ended = method.typed::<(), ()>(&*store)?.call(&mut *store, ());
        store.data_mut().run.fuel = store.get_fuel()?;
        ended
    }

    /// Runs `work` for a system call of the contract. The remaining fuel is moved from the instance to the
    /// run before the work, and back afterwards.
    fn serve<T>(
        mut caller: Caller<'_, Self>,
        work: impl FnOnce(&mut Self, &mut [u8]) -> Result<T, Failure>,
    ) -> Result<T, Error> {
        let fuel = caller.get_fuel()?;
        let memory = caller
            .get_export("memory")
            .and_then(Extern::into_memory)
            .ok_or_else(|| Error::new("it has no memory"))?;
        let (memory, host) = memory.data_and_store_mut(&mut caller);
        host.run.fuel = fuel;
        let done = host.run.burn(REQUEST).and_then(|()| work(host, memory)).map_err(|failure| {
            host.failure = Some(failure);
            Error::new("stopped")
        });
        caller.set_fuel(caller.data().run.fuel)?;
        done
    }

    fn request(&mut self, memory: &[u8], at: u32, length: u32) -> Result<u32, Failure> {
        Failure::unless(length <= MAX_REQUEST_BYTES, "a contract hands over at most 16 KiB at a time")?;
        let bytes = memory.get(at as usize..at as usize + length as usize).ok_or(OUTSIDE)?;
        let request = decode("request", bytes)
            .map_err(|_| Failure::Rule("the contract has made a malformed request"))?;
        self.run.burn(price(&request, length.into(), self.run.block.revision))?;
        self.answer = self.obey(request)?;
        self.run.burn(self.answer.len() as u64)?;
        Ok(self.answer.len() as u32)
    }

    fn obey(&mut self, request: Request<Address>) -> Result<Bytes, Failure> {
        let run = &mut *self.run;
        let contract = self.call.contract;
        match request {
            Request::Arguments => return Ok(encode(&self.call.arguments)),
            Request::Context => {
                self.has_read_context = true;
                return Ok(encode(&Context {
                    caller: self.caller,
                    contract,
                    sent: self.call.send.clone(),
                    height: run.block.height,
                    time_ms: run.block.time_ms,
                }));
            }
            Request::Get { key } => {
                return Ok(encode(&run.state.get(&Contract::global_key(&contract, &key))?.as_deref()));
            }
            Request::Call(call) => {
                return Ok(encode(&self.calls.call(run, &[self.callers, &[contract]].concat(), &call)?));
            }
            Request::Fail(reason) => return Err(Failure::Contract(reason)),
            Request::Set { key, value } => {
                run.state.set(Contract::global_key(&contract, &key), value.map(Bytes::from));
            }
            Request::Emit { name, values } => run.events.push(Event { contract, name, values }),
            Request::Pay { to, amount } => pay(&mut run.state, &contract, &to, &amount)?,
            Request::Return(value) => self.returned = Some(value),
        }
        Ok(Bytes::new())
    }
}

fn price(request: &Request<Address>, bytes: u64, revision: Revision) -> u64 {
    bytes
        + match request {
            Request::Arguments | Request::Context | Request::Fail(_) => 0,
            Request::Call(call) if revision >= Revision::Second => {
                READ + ARGUMENT * call.arguments.len() as u64
            }
            Request::Get { .. } | Request::Call(_) => READ,
            Request::Set { .. } => WRITE + STORED_BYTE * bytes,
            Request::Emit { .. } | Request::Return(_) => STORED_BYTE * bytes,
            Request::Pay { .. } => PAYMENT,
        }
}
