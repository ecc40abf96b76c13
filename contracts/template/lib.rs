//! An example contract: a stored number that anybody can increase, and a tip jar.

use netsplit_contract::{Address, Global, context, emit, export, fail, pay};

const OWNER: Global<Address> = Global::named("owner");
const COUNT: Global<u64> = Global::named("count");

// Only a method that is marked `payable` takes money.
export!(init(start), add(by), get(), tip() payable);

/// Initializes the contract. It runs once, when the contract is deployed.
fn init(start: u64) {
    OWNER.set(&context().caller);
    COUNT.set(&start);
}

fn add(by: u64) -> u64 {
    let count = get() + by;
    COUNT.set(&count);
    emit("counted", &[count.into()]);
    count
}

fn get() -> u64 {
    COUNT.get().unwrap_or(0)
}

/// Forwards the money sent with the call to the account that deployed the contract.
fn tip() {
    let tip = context().sent.unwrap_or_else(|| fail("send a tip"));
    pay(OWNER.get().expect("`init` has stored the owner"), tip);
}
