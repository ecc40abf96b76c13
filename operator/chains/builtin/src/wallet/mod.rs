//! The wallet of the built-in chain. It stores keys in an encrypted file, follows transactions from their
//! trial run to their final block, manages stake, and swaps between two chains.

mod amount;
mod error;
pub mod keys;
mod ledger;
mod pending;
mod read;
mod send;
pub mod stake;
pub mod swap;

pub use amount::Written;
pub use error::{Error, Result};
pub use ledger::Ledger;
pub use pending::Pending;
pub use read::Found;
pub use send::{Sender, Tell};
