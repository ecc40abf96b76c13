//! Transactions. A transaction keeps its body as the bytes that the sender encoded. The id and the signature
//! are computed from those bytes, so encoding the transaction again cannot change its id.

use std::io;
use std::sync::OnceLock;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

use super::hash::{Domain, Hash};
use super::key::{Address, PublicKey, SecretKey, Signature};
use super::{DecodeError, decode, encode};
use crate::ledger::{
    ContractAction, FUEL_A_COIN, LockAction, MAX_FUEL, MarketAction, StakeAction, TokenAction,
};
use crate::sign_bytes;

/// Limit on the encoded form of one signed transaction, in bytes; it fits one frame of the peer protocol.
pub const MAX_TRANSACTION_BYTES: usize = 128 * 1024;

/// A transaction in the form in which it is sent and stored. Constructing one checks neither its body nor its
/// signature.
#[derive(Clone, Debug, Eq)]
pub struct SignedTransaction {
    /// The borsh encoding of a [`TransactionBody`], as the sender made it.
    body: Bytes,
    pub(crate) signer: PublicKey,
    /// The cached hash of `body` and `signer`, which is why those two cannot be changed.
    id: OnceLock<Hash>,
    /// The signer's signature of [`sign_bytes::transaction`] for the transaction's id.
    pub signature: Signature,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct TransactionBody {
    /// The genesis hash, so that a transaction of one chain means nothing on another.
    pub chain_id: Hash,
    /// The number of the signer's transactions that were applied before this one.
    pub nonce: u64,
    /// The fee that the signer pays to the block's proposer, in the ledger's smallest unit.
    pub fee: u64,
    /// The limit on the fuel that a contract call may use. A transfer uses none.
    pub gas_limit: u64,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Action {
    /// Moves `amount` (smallest unit) from the signer to `to`, whose account need not exist yet.
    Transfer {
        to: Address,
        amount: u64,
    },
    Stake {
        candidate: Address,
        action: StakeAction,
    },
    Operation(Box<Operation>),
}

/// An action whose outcome depends on what others have done before it. If it fails, it is still included in
/// its block and pays its fee, and its receipt gives the reason.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Operation {
    Token(TokenAction),
    Market(MarketAction),
    Lock(LockAction),
    Contract(ContractAction),
}

impl From<Operation> for Action {
    fn from(operation: Operation) -> Self {
        Self::Operation(Box::new(operation))
    }
}

impl TransactionBody {
    /// Returns the maximum fuel that the transaction may burn.
    pub fn fuel(&self) -> u64 {
        if matches!(self.action, Action::Operation(_)) { self.gas_limit.min(MAX_FUEL) } else { 0 }
    }

    /// Returns the balance that the signer needs. For a transfer or a bond, this is the fee plus the amount.
    /// For any other action, it is the fee plus the price of the [maximum fuel](Self::fuel). The type is
    /// wider than a balance, so the sum cannot overflow.
    pub fn cost(&self) -> u128 {
        let amount = match self.action {
            Action::Transfer { amount, .. } | Action::Stake { action: StakeAction::Bond { amount }, .. } => {
                amount
            }
            Action::Stake { .. } | Action::Operation(_) => self.fuel().div_ceil(FUEL_A_COIN),
        };
        u128::from(self.fee) + u128::from(amount)
    }
}

impl PartialEq for SignedTransaction {
    fn eq(&self, other: &Self) -> bool {
        (self.signature, self.signer, &self.body) == (other.signature, other.signer, &other.body)
    }
}

impl SignedTransaction {
    pub fn new(body: Bytes, signer: PublicKey, signature: Signature) -> Self {
        Self { body, signer, id: OnceLock::new(), signature }
    }

    pub fn body(&self) -> &Bytes {
        &self.body
    }

    pub fn signer(&self) -> PublicKey {
        self.signer
    }

    pub fn sign(body: &TransactionBody, key: &SecretKey) -> Self {
        let body = encode(body);
        let signer = key.public();
        let id = id_of(&body, &signer);
        Self { body, signer, id: id.into(), signature: key.sign(&sign_bytes::transaction(&id)) }
    }

    /// Returns the transaction's id, the hash of its body and signer. The signature is left out, since a
    /// second valid signature of the same message can often be derived from the first.
    pub fn id(&self) -> Hash {
        *self.id.get_or_init(|| id_of(&self.body, &self.signer))
    }

    /// Decodes the body. Fails if it is malformed or has trailing bytes.
    pub fn decode_body(&self) -> Result<TransactionBody, DecodeError> {
        decode("transaction body", &self.body)
    }

    /// Returns whether the signature is the signer's under ZIP-215.
    pub fn verify(&self) -> bool {
        self.signer.verify(&sign_bytes::transaction(&self.id()), &self.signature)
    }

    /// Returns the length of [`SignedTransaction::to_bytes`] without encoding the transaction.
    pub fn encoded_len(&self) -> usize {
        4 + self.body.len() + PublicKey::ENCODED_LEN + 64
    }

    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a transaction strictly, and refuses one that is longer than [`MAX_TRANSACTION_BYTES`]. The
    /// body is not decoded here.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > MAX_TRANSACTION_BYTES {
            return Err(DecodeError::invalid(
                "transaction",
                format!("{} bytes exceed the limit of {MAX_TRANSACTION_BYTES}", bytes.len()),
            ));
        }
        decode("transaction", bytes)
    }
}

fn id_of(body: &[u8], signer: &PublicKey) -> Hash {
    // The signer has a fixed length and comes last, so body and signer cannot run into each other.
    Hash::of_parts(Domain::Transaction, &[body, &signer.to_bytes()])
}

impl BorshSerialize for SignedTransaction {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        <[u8]>::serialize(&self.body, writer)?;
        self.signer.serialize(writer)?;
        self.signature.serialize(writer)
    }
}

impl BorshDeserialize for SignedTransaction {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        Ok(Self {
            body: Vec::<u8>::deserialize_reader(reader)?.into(),
            signer: PublicKey::deserialize_reader(reader)?,
            id: OnceLock::new(),
            signature: Signature::deserialize_reader(reader)?,
        })
    }
}
