//! Contracts in the state. A [`Machine`] runs their code.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_contract::abi;

use super::{Amount, BlockContext, Event, Failure, Overlay, Record, StateView, created_by};
use crate::{Address, Domain, Hash};

pub type Value = abi::Value<Address>;
pub type Call = abi::Call<Address>;

pub const CONSTRUCTOR: &str = "init";
/// Of one transaction. A unit is about one instruction.
pub const MAX_FUEL: u64 = 20_000_000;
/// A block ends once it has burnt so much. Limits do not count, since they cost nothing.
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
    /// A hash, so that no key signs for it.
    pub fn address(creator: &Address, nonce: u64) -> Address {
        Address::ed25519(*created_by(creator, nonce).as_bytes())
    }

    /// Contracts with the same code share it.
    pub fn code_key(&self) -> Vec<u8> {
        [b"w", self.code.as_ref()].concat()
    }

    pub fn global_key(contract: &Address, key: &[u8]) -> Vec<u8> {
        [b"g", &contract.to_bytes()[..], key].concat()
    }
}

/// One action while it runs. If it fails, only `fuel` counts.
#[allow(missing_debug_implementations, reason = "it holds the whole state")]
pub struct Run<'a> {
    pub state: Overlay<&'a dyn StateView>,
    pub block: &'a BlockContext,
    /// What is left.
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
    /// `callers` are the signer and the contracts that wait for this call. Only a deploy calls the constructor.
    fn enter(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure>;

    fn call(&self, run: &mut Run<'_>, callers: &[Address], call: &Call) -> Result<Option<Value>, Failure> {
        Failure::unless(call.method != CONSTRUCTOR, "`init` runs only at the deploy")?;
        self.enter(run, callers, call)
    }
}

/// A deploy returns the contract's address.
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
