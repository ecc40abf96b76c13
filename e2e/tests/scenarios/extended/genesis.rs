//! A testnet that waits for its genesis time, and is resumed after it.

use crate::{everywhere::Place as _, here::Here, lifecycle::on};

#[test]
fn the_genesis_time_is_shared_awaited_and_kept() {
    let here = Here::new();
    on(&here).the_genesis_time_is_shared_awaited_and_kept(|| {
        here.lab().ok(&["stop", "life"]);
        here.lab().ok(&["start", "life"]);
    });
}
