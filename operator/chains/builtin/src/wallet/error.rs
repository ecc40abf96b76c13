//! The errors of the wallet, which say why a command failed and whether that cost anything.

use netsplit_core::Hash;
use tonic::{Code, Status};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was sent.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    NotFound(String),
    #[error("{node} does not answer: {why}")]
    Unreachable { node: String, why: String },
    #[error("{node} is behind: it is at block {height}, and another node is at {newest}; leave out --node")]
    Behind { node: String, height: u64, newest: u64 },
    #[error(
        "transaction {0} is not final yet, and may still become final: check it with \
         `netsplit wallet show {0}` before you send it again"
    )]
    NotFinal(Hash),
    /// Another transaction has used the nonce, so this one has cost nothing.
    #[error("transaction {id} can never become final: this account has used nonce {nonce} for another one")]
    Replaced { id: Hash, nonce: u64 },
    #[error(
        "nonce {nonce} has been used, but {node} does not have the blocks that show whether transaction \
         {id} used it: check with `netsplit wallet show {id} --node NODE` before you send it again"
    )]
    Untraceable { node: String, id: Hash, nonce: u64 },
}

impl Error {
    pub fn of(node: &str, status: &Status) -> Self {
        let why = status.message().to_owned();
        match status.code() {
            Code::NotFound => Self::NotFound(why),
            Code::InvalidArgument | Code::FailedPrecondition | Code::ResourceExhausted => Self::Refused(why),
            _ => Self::Unreachable { node: node.to_owned(), why: crate::client::reason(status) },
        }
    }

    pub(crate) fn unless(is_met: bool, why: &str) -> Result<()> {
        if is_met { Ok(()) } else { Err(Self::Refused(why.to_owned())) }
    }
}

pub(crate) fn optional<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(Error::NotFound(_)) => Ok(None),
        answer => answer.map(Some),
    }
}
