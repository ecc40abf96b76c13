//! The ledger: accounts in a key-value state, and the rules by which transactions change it.
//!
//! Transactions execute on the stored state, a [`StateView`], with a stack of diffs on top. Each diff is an
//! [`Overlay`] over the one below: a transaction's lies over its block's, and a block's over those of blocks
//! that are not stored yet. Dropping an overlay undoes its changes.

mod account;
mod contract;
mod execute;
mod genesis;
mod lock;
mod market;
mod overlay;
mod receipt;
mod record;
mod revision;
mod rules;
mod stake;
mod time;
mod token;

pub use account::{Account, account_key, read_account};
pub use contract::{
    CONSTRUCTOR, Call, Contract, ContractAction, FUEL_A_COIN, MAX_BLOCK_FUEL, MAX_FUEL, Machine, Run, Value,
};
pub use execute::{BlockContext, ExecuteError, TransactionError, execute_transaction, perform};
pub use genesis::{GenesisError, GenesisParts, Limits};
pub use lock::{Lock, LockAction, LockState, Terms};
pub use market::{MarketAction, Offer};
pub use netsplit_contract::{Amount, COIN};
pub use overlay::{Diff, EmptyState, Overlay, Stacked, StateError, StateView};
pub use receipt::{Event, Failure, Receipt};
pub use record::{Record, created_by};
pub use revision::Revision;
pub use rules::{Rules, StakeRules, WorkRules};
pub use stake::{Candidate, Delegation, StakeAction, StakeError, Staking, Standing};
pub use time::{Moment, Pace};
pub use token::{Holding, Token, TokenAction, balance, pay};
