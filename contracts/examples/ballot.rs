//! A ballot in which each account votes once. Each vote also increments a separate counter contract.

use netsplit_contract::{Address, Global, Map, call, context, emit, export, require};

const TURNOUT: Global<Address> = Global::named("turnout");
const VOTED: Map<Address, ()> = Map::named("voted");
const VOTES: Map<String, u64> = Map::named("votes");

export!(init(counter), vote(choice));

fn init(counter: Address) {
    TURNOUT.set(&counter);
}

/// Casts the caller's vote, and returns the number of votes that the choice has now.
fn vote(choice: String) -> u64 {
    if let Some(counter) = TURNOUT.get() {
        call(counter, "add", &[1.into()], None);
    }
    let voter = context().caller;
    // A failure here also undoes the call above.
    require(VOTED.get(&voter).is_none(), "this account has voted already");
    VOTED.set(&voter, &());
    let votes = VOTES.get(&choice).unwrap_or(0) + 1;
    VOTES.set(&choice, &votes);
    emit("voted", &[voter.into(), choice.into()]);
    votes
}
