//! One call: its instance, and what the node does for it.

use bytes::Bytes;
use netsplit_contract::abi::{Context, Request};
use netsplit_core::ledger::{
    CONSTRUCTOR, Call, Contract, Event, Failure, Machine as _, Run, StateView as _, Value, pay,
};
use netsplit_core::{Address, decode, encode};
use wasmi::{Caller, Error, Extern, Func, Instance, Store, StoreLimits, TrapCode};

use crate::Vm;
use crate::code::{Code, limits};

const MAX_REQUEST_BYTES: u32 = 16 << 10;
/// Prices in fuel, beside one for each byte that is handed over.
const REQUEST: u64 = 200;
const READ: u64 = 2_000;
const WRITE: u64 = 5_000;
const STORED_BYTE: u64 = 50;
pub(crate) const PAYMENT: u64 = 2 * (READ + WRITE);
const OUTSIDE: Failure = Failure::Rule("the contract has pointed outside its memory");

pub(crate) struct Host<'a, 'state> {
    vm: &'a Vm,
    run: &'a mut Run<'state>,
    callers: &'a [Address],
    caller: Address,
    call: &'a Call,
    limits: StoreLimits,
    answer: Bytes,
    returned: Option<Value>,
    /// Why the node has stopped the contract.
    failure: Option<Failure>,
}

impl<'a, 'state> Host<'a, 'state> {
    pub fn new(
        vm: &'a Vm,
        run: &'a mut Run<'state>,
        (callers, caller): (&'a [Address], Address),
        call: &'a Call,
    ) -> Self {
        Self {
            vm,
            run,
            callers,
            caller,
            call,
            limits: limits(),
            answer: Bytes::new(),
            returned: None,
            failure: None,
        }
    }

    pub fn execute(self, code: &Code) -> Result<Option<Value>, Failure> {
        let mut store = Store::new(code.module.engine(), self);
        store.limiter(|host| &mut host.limits);
        let ended = Self::start(&mut store, code);
        let host = store.into_data();
        match (ended, host.failure) {
            (_, Some(failure)) => Err(failure),
            (Ok(()), None) => Ok(host.returned),
            (Err(error), None) => Err(match error.as_trap_code() {
                Some(TrapCode::OutOfFuel) => {
                    host.run.fuel = 0;
                    Failure::OutOfFuel
                }
                Some(TrapCode::UnreachableCodeReached) => Failure::Contract("it has panicked".to_owned()),
                _ => Failure::Contract(error.to_string()),
            }),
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

    /// The fuel passes from the instance to the run, and back.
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
        self.run.burn(price(&request, length.into()))?;
        self.answer = self.obey(request)?;
        self.run.burn(self.answer.len() as u64)?;
        Ok(self.answer.len() as u32)
    }

    fn obey(&mut self, request: Request<Address>) -> Result<Bytes, Failure> {
        let (run, contract) = (&mut *self.run, self.call.contract);
        match request {
            Request::Arguments => return Ok(encode(&self.call.arguments)),
            Request::Context => {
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
                return Ok(encode(&self.vm.call(run, &[self.callers, &[contract]].concat(), &call)?));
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

fn price(request: &Request<Address>, bytes: u64) -> u64 {
    bytes
        + match request {
            Request::Arguments | Request::Context | Request::Fail(_) => 0,
            Request::Get { .. } | Request::Call(_) => READ,
            Request::Set { .. } => WRITE + STORED_BYTE * bytes,
            Request::Emit { .. } | Request::Return(_) => STORED_BYTE * bytes,
            Request::Pay { .. } => PAYMENT,
        }
}
