//! Contracts in the state. A [`Machine`] runs their code.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_contract::abi;

use super::{Amount, BlockContext, Event, Failure, Overlay, Record, StateView, created_by};
use crate::{Address, Domain, Hash};

pub type Value = abi::Value<Address>;
pub type Call = abi::Call<Address>;

pub const CONSTRUCTOR: &str = "init";
/// The maximum fuel of one transaction. A unit of fuel is about one instruction.
pub const MAX_FUEL: u64 = 20_000_000;
/// The amount of burnt fuel after which a block takes no more transactions. Only fuel that was burnt counts,
/// not the transactions' limits, since a high limit costs nothing.
pub const MAX_BLOCK_FUEL: u64 = 5 * MAX_FUEL;
pub const FUEL_A_COIN: u64 = 1_000;
const FUEL_A_DEPLOYED_BYTE: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum ContractAction {
    Deploy { code: Vec<u8>, arguments: Vec<Value>, send: Option<Amount> },
    Call(Call),
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Contract {
    pub code: Hash,
}

impl Record for Contract {
    const PREFIX: u8 = b'c';
    type Key = Address;
}

impl Contract {
    /// Returns the address of the contract that `creator` deploys with `nonce`. It is a hash, so no key can
    /// sign for it.
    pub fn address(creator: &Address, nonce: u64) -> Address {
        Address::ed25519(*created_by(creator, nonce).as_bytes())
    }

    /// Returns the state key of the contract's code. Contracts with the same code share one entry.
    pub fn code_key(&self) -> Vec<u8> {
        [b"w", self.code.as_ref()].concat()
    }

    pub fn global_key(contract: &Address, key: &[u8]) -> Vec<u8> {
        [b"g", &contract.to_bytes()[..], key].concat()
    }
}

/// The context of one action while it runs. If the action fails, everything but `fuel` is discarded.
#[allow(missing_debug_implementations, reason = "it holds the whole state")]
pub struct Run<'a> {
    pub state: Overlay<&'a dyn StateView>,
    pub block: &'a BlockContext,
    /// The fuel that is left.
    pub fuel: u64,
    pub events: Vec<Event>,
}

impl Run<'_> {
    pub fn burn(&mut self, fuel: u64) -> Result<(), Failure> {
        self.fuel = std::mem::take(&mut self.fuel).checked_sub(fuel).ok_or(Failure::OutOfFuel)?;
        Ok(())
    }
}

pub trait Machine {
    /// Runs a method of a contract. `callers` are the signer and the contracts that are waiting for this
    /// call. Only a deploy may call the constructor.
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure>;

    fn call(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        Failure::unless(call.method != CONSTRUCTOR, "`init` runs only at the deploy")?;
        self.enter(run, callers, call)
    }
}

/// Executes a contract action. A deploy returns the new contract's address.
pub(super) fn execute(
    run: &mut Run<'_>,
    machine: &dyn Machine,
    (signer, nonce): (&Address, u64),
    action: &ContractAction,
) -> Result<Option<Value>, Failure> {
    match action {
        ContractAction::Call(call) => machine.call(run, &[*signer], call),
        ContractAction::Deploy { code, arguments, send } => {
            run.burn(FUEL_A_DEPLOYED_BYTE * code.len() as u64)?;
            let address = Contract::address(signer, nonce);
            let contract = Contract { code: Hash::of(Domain::Code, code) };
            run.state.set(contract.code_key(), Some(code.clone().into()));
            contract.write(&mut run.state, &address);
            let call = Call {
                contract: address,
                method: CONSTRUCTOR.to_owned(),
                arguments: arguments.clone(),
                send: send.clone(),
            };
            machine.enter(run, &[*signer], &call)?;
            Ok(Some(Value::Address(address)))
        }
    }
}
