//! Auctions the funds sent with the deploy for the highest bid in coins. Outbid bidders are refunded at once.

use netsplit_contract::{Address, Amount, COIN, Global, context, emit, export, fail, pay, require};

/// The seller, the lot that is for sale, and the time at which the auction ends.
const SALE: Global<(Address, Amount, u64)> = Global::named("sale");
const BEST: Global<(Address, Amount)> = Global::named("best");

export!(init(seconds) payable, bid() payable, settle());

fn init(seconds: u64) {
    let now = context();
    let lot = now.sent.unwrap_or_else(|| fail("send what is to be sold"));
    SALE.set(&(now.caller, lot, now.time_ms + 1000 * seconds));
}

fn bid() {
    let now = context();
    require(SALE.get().is_some_and(|(_, _, end_ms)| now.time_ms < end_ms), "the auction is over");
    let bid = now.sent.filter(|sent| sent.symbol == COIN).unwrap_or_else(|| fail("send coins"));
    if let Some((bidder, best)) = BEST.get() {
        require(bid.units > best.units, "another bid is as high");
        pay(bidder, best);
    }
    emit("bid", &[now.caller.into(), bid.units.into()]);
    BEST.set(&(now.caller, bid));
}

/// Pays out the lot and the highest bid, and returns the address that gets the lot.
fn settle() -> Address {
    let (seller, lot, end_ms) = SALE.get().unwrap_or_else(|| fail("the auction is settled"));
    require(context().time_ms >= end_ms, "the auction is not over");
    SALE.remove();
    let (winner, price) = BEST.get().unwrap_or((seller, Amount::new(0, COIN)));
    pay(seller, price);
    pay(winner, lot);
    winner
}
