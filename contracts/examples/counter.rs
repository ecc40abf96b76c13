//! A stored number.

use netsplit_contract::{Global, emit, export};

const COUNT: Global<u64> = Global::named("count");

export!(init(start), add(by), get());

fn init(start: u64) {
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
