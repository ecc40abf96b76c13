//! A stored number that anybody can raise, and a jar for tips.

use netsplit_contract::{Address, Global, context, emit, export, fail, pay};

const OWNER: Global<Address> = Global::named("owner");
const COUNT: Global<u64> = Global::named("count");

// Only a method that is marked `payable` takes money.
export!(init(start), add(by), get(), tip() payable);

/// Runs once, at the deploy.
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

/// Passes what is sent on to the account that has deployed the contract.
fn tip() {
    let tip = context().sent.unwrap_or_else(|| fail("send a tip"));
    pay(OWNER.get().expect("`init` has stored the owner"), tip);
}
