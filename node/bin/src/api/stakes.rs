//! The candidates of a chain with stake.

use netsplit_core::ledger::{Delegation, Staking, Standing};
use netsplit_proto::node as wire;
use netsplit_store::{Chain, Store};
use tonic::Status;

use super::blocks::store_error;
use super::convert::address_of;

pub(super) fn read<S: Store>(chain: &Chain<S>, owner: &str) -> Result<wire::Stakes, Status> {
    let owner = (!owner.is_empty()).then(|| address_of(owner)).transpose()?;
    let staking = Staking::read(&chain.state()).map_err(|error| store_error(&error))?;
    let staking = staking.ok_or_else(|| Status::failed_precondition("this chain has no stake"))?;
    let mut stakes = Vec::new();
    for (address, candidate) in &staking.candidates {
        let own = Delegation::read(&chain.state(), address, owner.as_ref().unwrap_or(address))
            .map_err(|error| store_error(&error))?;
        let standing = match candidate.standing {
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
