//! Write contracts for netsplit's built-in chain in Rust. `examples/` has three, and docs/built-in-chain/contracts.md the rules.

pub mod abi;
mod host;
pub mod method;
mod storage;

pub use abi::{Amount, COIN};
use abi::{Call, Context, Request};
use host::ask;
pub use storage::{Global, Map};

/// The address of an account or a contract.
pub type Address = [u8; 33];
pub type Value = abi::Value<Address>;

pub fn context() -> Context<Address> {
    ask(&Request::Context)
}

pub fn emit(name: &str, values: &[Value]) {
    ask::<()>(&Request::Emit { name: name.to_owned(), values: values.to_vec() });
}

/// Pays `amount` from the contract's own balance. No code of the receiver runs.
pub fn pay(to: Address, amount: Amount) {
    ask::<()>(&Request::Pay { to, amount });
}

/// Calls a method of another contract. If that contract fails, so does this one.
pub fn call(contract: Address, method: &str, arguments: &[Value], send: Option<Amount>) -> Option<Value> {
    ask(&Request::Call(Call { contract, method: method.to_owned(), arguments: arguments.to_vec(), send }))
}

/// Fails the transaction and undoes its changes. A panic does the same, with its message as the reason.
pub fn fail(reason: &str) -> ! {
    ask::<()>(&Request::Fail(reason.to_owned()));
    std::process::abort()
}

pub fn require(condition: bool, otherwise: &str) {
    if !condition {
        fail(otherwise);
    }
}
