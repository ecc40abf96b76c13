//! Bank and staking transactions of the Cosmos SDK, signed with secp256k1 in direct mode.

mod wire;

use bech32::{Bech32, Hrp};
use prost::Message as _;
use ripemd::Ripemd160;
use sha2::{Digest as _, Sha256};

use crate::secp256k1::{Key, Signature};

/// The amount of each transfer.
pub const AMOUNT: u64 = 1;
/// The path of the ABCI query that [`Account::query`] encodes.
pub const ACCOUNT_QUERY: &str = "/cosmos.auth.v1beta1.Query/Account";
/// The path of the ABCI query that [`Prefix::query`] encodes. The query `Bech32Prefix` is less reliable,
/// because it returns a separate setting instead of using the application's address codec.
pub const PREFIX_QUERY: &str = "/cosmos.auth.v1beta1.Query/AddressBytesToString";
/// The path of the ABCI query that [`Account::balance_query`] encodes.
pub const BALANCE_QUERY: &str = "/cosmos.bank.v1beta1.Query/Balance";
/// The path of the ABCI query whose answer [`validators`] decodes. Its request is empty.
pub const VALIDATORS_QUERY: &str = "/cosmos.staking.v1beta1.Query/Validators";
const BASE_ACCOUNT: &str = "/cosmos.auth.v1beta1.BaseAccount";

/// The part of an address before the separator `1`.
#[derive(Clone, Copy, Debug)]
pub struct Prefix(Hrp);

impl Prefix {
    /// The default of the SDK.
    pub const COSMOS: Self = Self(Hrp::parse_unchecked("cosmos"));

    /// Returns `None` unless the text is a Bech32 prefix in lower case.
    pub fn new(text: &str) -> Option<Self> {
        Hrp::parse(text).ok().filter(|_| !text.contains(char::is_uppercase)).map(Self)
    }

    pub fn address(self, bytes: [u8; 20]) -> String {
        bech32::encode::<Bech32>(self.0, &bytes).expect("20 bytes fit behind any prefix")
    }

    /// Encodes a request to spell out an arbitrary address.
    pub fn query() -> Vec<u8> {
        wire::AddressBytesToStringRequest { bytes: vec![1; 20] }.encode_to_vec()
    }

    /// Decodes the answer to [`Self::query`]. Returns `None` unless it is a Bech32 address.
    pub fn of_answer(answer: &[u8]) -> Option<Self> {
        let address = wire::AddressBytesToStringResponse::decode(answer).ok()?.address;
        bech32::decode(&address).ok().map(|(prefix, _)| Self(prefix))
    }
}

/// Decodes the operator addresses in the answer to [`VALIDATORS_QUERY`].
pub fn validators(answer: &[u8]) -> Result<Vec<String>, prost::DecodeError> {
    let validators = wire::QueryValidatorsResponse::decode(answer)?.validators;
    Ok(validators.into_iter().map(|validator| validator.operator_address).collect())
}

/// Decodes the answer to [`Account::balance_query`].
pub fn balance(answer: &[u8]) -> Option<u128> {
    wire::QueryBalanceResponse::decode(answer).ok()?.balance.amount.parse().ok()
}

/// One message of a transaction.
#[derive(Clone, Copy, Debug)]
pub enum Message<'a> {
    Send {
        to: &'a str,
        amount: u128,
    },
    /// Delegates [`AMOUNT`] to the validator with this operator address.
    Delegate(&'a str),
    Undelegate(&'a str),
}

/// The values of a transaction that do not depend on its messages or its account.
#[derive(Clone, Copy, Debug)]
pub struct Settings<'a> {
    pub chain_id: &'a str,
    /// The denomination of both the amounts and the fee.
    pub denom: &'a str,
    pub gas: u64,
    pub fee: u64,
}

#[derive(Debug)]
pub struct Account {
    key: Key,
    public: Vec<u8>,
    address: String,
}

/// What the chain stores about an account. A signature covers both numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountInfo {
    pub number: u64,
    pub sequence: u64,
}

/// Why the answer to [`Account::query`] cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AnswerError {
    #[error("it is not an account: {0}")]
    Encoding(#[from] prost::DecodeError),
    #[error("its type is `{0:.100}`, but only `{BASE_ACCOUNT}` is supported")]
    Type(String),
    #[error("it is about another account, `{0:.100}`")]
    Address(String),
}

#[derive(Debug)]
pub struct Transaction {
    /// The hash by which CometBFT knows the transaction.
    pub hash: [u8; 32],
    pub bytes: Vec<u8>,
}

impl Account {
    /// Creates the account of a private key, which should be the output of a hash function.
    pub fn new(secret: [u8; 32], prefix: Prefix) -> Self {
        let key = Key::new(secret);
        let public = key.public();
        let hash = <Ripemd160 as ripemd::Digest>::digest(Sha256::digest(&public));
        Self { key, public, address: prefix.address(hash.into()) }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Encodes the request for this account's number and sequence.
    pub fn query(&self) -> Vec<u8> {
        wire::QueryAccountRequest { address: self.address.clone() }.encode_to_vec()
    }

    /// Decodes the answer to [`Self::query`].
    pub fn info(&self, answer: &[u8]) -> Result<AccountInfo, AnswerError> {
        let any = wire::QueryAccountResponse::decode(answer)?.account;
        if any.type_url != BASE_ACCOUNT {
            return Err(AnswerError::Type(any.type_url));
        }
        let account = wire::BaseAccount::decode(any.value.as_slice())?;
        if account.address != self.address {
            return Err(AnswerError::Address(account.address));
        }
        Ok(AccountInfo { number: account.account_number, sequence: account.sequence })
    }

    pub fn balance_query(&self, denom: &str) -> Vec<u8> {
        wire::QueryBalanceRequest { address: self.address.clone(), denom: denom.to_owned() }.encode_to_vec()
    }

    /// Signs a transaction. The same arguments always give the same bytes.
    pub fn sign(&self, settings: &Settings<'_>, messages: &[Message<'_>], info: AccountInfo) -> Transaction {
        let coin = |amount: u128| wire::Coin { denom: settings.denom.to_owned(), amount: amount.to_string() };
        let delegation = |validator: &str| wire::MsgDelegation {
            delegator_address: self.address.clone(),
            validator_address: validator.to_owned(),
            amount: coin(AMOUNT.into()),
        };
        let encode = |message: &Message<'_>| match *message {
            Message::Send { to, amount } => {
                let send = wire::MsgSend {
                    from_address: self.address.clone(),
                    to_address: to.to_owned(),
                    amount: coin(amount),
                };
                wire::Any::of("/cosmos.bank.v1beta1.MsgSend", &send)
            }
            Message::Delegate(to) => wire::Any::of("/cosmos.staking.v1beta1.MsgDelegate", &delegation(to)),
            Message::Undelegate(from) => {
                wire::Any::of("/cosmos.staking.v1beta1.MsgUndelegate", &delegation(from))
            }
        };
        let public = wire::PubKey { key: self.public.clone() };
        let signer_info = wire::SignerInfo {
            public_key: wire::Any::of("/cosmos.crypto.secp256k1.PubKey", &public),
            mode_info: wire::ModeInfo { single: wire::Single { mode: wire::SIGN_MODE_DIRECT } },
            sequence: info.sequence,
        };
        // In the SDK, a valid list of coins has no amount of zero.
        let amount = if settings.fee == 0 { Vec::new() } else { vec![coin(settings.fee.into())] };
        let fee = wire::Fee { amount, gas_limit: settings.gas };
        let signed = wire::SignDoc {
            body: wire::TxBody { messages: messages.iter().map(encode).collect() }.encode_to_vec(),
            auth_info: wire::AuthInfo { signer_info, fee }.encode_to_vec(),
            chain_id: settings.chain_id.to_owned(),
            account_number: info.number,
        };
        let Signature { r, s, .. } = self.key.sign(Sha256::digest(signed.encode_to_vec()).into());
        let signature = [r, s].concat();
        let bytes = wire::TxRaw { body: signed.body, auth_info: signed.auth_info, signature }.encode_to_vec();
        Transaction { hash: Sha256::digest(&bytes).into(), bytes }
    }
}

#[cfg(test)]
mod tests;
