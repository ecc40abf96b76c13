//! Reports the validator candidates of a proof-of-stake chain, and their stakes.

use netsplit_chain::Chain;
use netsplit_core::ledger::{Candidate, Delegation, Staking, Standing};
use netsplit_proto::node as wire;
use netsplit_store::Store;
use tonic::Status;

use crate::blocks::store_error;
use crate::convert::address_of;

/// The maximum number of stored candidates that are searched for an owner's delegations. The search finds
/// delegations to candidates that were pushed out of the candidate list.
const MAX_PUSHED_OUT: usize = 10_000;

pub(crate) fn read<S: Store>(chain: &Chain<S>, owner: &str) -> Result<wire::Stakes, Status> {
    let owner = (!owner.is_empty()).then(|| address_of(owner)).transpose()?;
    let staking = Staking::read(&chain.state()).map_err(|error| store_error(&error))?;
    let staking = staking.ok_or_else(|| Status::failed_precondition("this chain has no stake"))?;
    let mut stakes = Vec::new();
    let limit = if owner.is_some() { MAX_PUSHED_OUT } else { 0 };
    let pushed_out = chain.records::<Candidate>(&(), None, limit).map_err(|error| store_error(&error))?;
    for (address, candidate) in
        staking.candidates.iter().chain(pushed_out.iter().map(|(key, one)| (key, one)))
    {
        let own = Delegation::read(&chain.state(), address, owner.as_ref().unwrap_or(address))
            .map_err(|error| store_error(&error))?;
        let is_listed = staking.candidates.contains_key(address);
        if !is_listed && own.shares == 0 && own.unbonding == 0 {
            continue;
        }
        let standing = match candidate.standing {
            Standing::Eligible | Standing::SetAside if !is_listed => "pushed out",
            Standing::Eligible => "eligible",
            Standing::SetAside => "set aside",
            Standing::Slashed { .. } => "slashed",
        };
        stakes.push(wire::Stake {
            candidate: address.to_string(),
            stake: candidate.stake,
            power: staking.validators.get(address).map_or(0, |validator| validator.power),
            standing: standing.to_owned(),
            bonded: candidate.worth(own.shares),
            unbonding: own.unbonding,
            bound_for_ms: own.free_at_ms.saturating_sub(chain.head().time_ms),
        });
    }
    Ok(wire::Stakes { stakes })
}
