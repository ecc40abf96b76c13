//! The Cosmos SDK's protobuf messages, with only the fields that the load needs. A list that always has one
//! item is a plain field here, which has the same encoding.

use prost::Message;

pub(super) const SIGN_MODE_DIRECT: i32 = 1;

#[derive(Message)]
pub(super) struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

impl Any {
    pub fn of(type_url: &str, message: &impl Message) -> Self {
        Self { type_url: type_url.to_owned(), value: message.encode_to_vec() }
    }
}

#[derive(Message)]
pub(super) struct Coin {
    #[prost(string, tag = "1")]
    pub denom: String,
    #[prost(string, tag = "2")]
    pub amount: String,
}

#[derive(Message)]
pub(super) struct MsgSend {
    #[prost(string, tag = "1")]
    pub from_address: String,
    #[prost(string, tag = "2")]
    pub to_address: String,
    #[prost(message, required, tag = "3")]
    pub amount: Coin,
}

#[derive(Message)]
pub(super) struct TxBody {
    #[prost(message, repeated, tag = "1")]
    pub messages: Vec<Any>,
}

#[derive(Message)]
pub(super) struct PubKey {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
}

#[derive(Message)]
pub(super) struct Single {
    #[prost(int32, tag = "1")]
    pub mode: i32,
}

#[derive(Message)]
pub(super) struct ModeInfo {
    #[prost(message, required, tag = "1")]
    pub single: Single,
}

#[derive(Message)]
pub(super) struct SignerInfo {
    #[prost(message, required, tag = "1")]
    pub public_key: Any,
    #[prost(message, required, tag = "2")]
    pub mode_info: ModeInfo,
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
}

#[derive(Message)]
pub(super) struct Fee {
    #[prost(message, repeated, tag = "1")]
    pub amount: Vec<Coin>,
    #[prost(uint64, tag = "2")]
    pub gas_limit: u64,
}

#[derive(Message)]
pub(super) struct AuthInfo {
    #[prost(message, required, tag = "1")]
    pub signer_info: SignerInfo,
    #[prost(message, required, tag = "2")]
    pub fee: Fee,
}

#[derive(Message)]
pub(super) struct SignDoc {
    #[prost(bytes = "vec", tag = "1")]
    pub body: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub auth_info: Vec<u8>,
    #[prost(string, tag = "3")]
    pub chain_id: String,
    #[prost(uint64, tag = "4")]
    pub account_number: u64,
}

#[derive(Message)]
pub(super) struct TxRaw {
    #[prost(bytes = "vec", tag = "1")]
    pub body: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub auth_info: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

#[derive(Message)]
pub(super) struct QueryAccountRequest {
    #[prost(string, tag = "1")]
    pub address: String,
}

#[derive(Message)]
pub(super) struct QueryAccountResponse {
    #[prost(message, required, tag = "1")]
    pub account: Any,
}

#[derive(Message)]
pub(super) struct BaseAccount {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(uint64, tag = "3")]
    pub account_number: u64,
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
}

#[derive(Message)]
pub(super) struct AddressBytesToStringRequest {
    #[prost(bytes = "vec", tag = "1")]
    pub bytes: Vec<u8>,
}

#[derive(Message)]
pub(super) struct AddressBytesToStringResponse {
    #[prost(string, tag = "1")]
    pub address: String,
}

/// `MsgDelegate` or `MsgUndelegate`, which have the same fields.
#[derive(Message)]
pub(super) struct MsgDelegation {
    #[prost(string, tag = "1")]
    pub delegator_address: String,
    #[prost(string, tag = "2")]
    pub validator_address: String,
    #[prost(message, required, tag = "3")]
    pub amount: Coin,
}

#[derive(Message)]
pub(super) struct QueryBalanceRequest {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(string, tag = "2")]
    pub denom: String,
}

#[derive(Message)]
pub(super) struct QueryBalanceResponse {
    #[prost(message, required, tag = "1")]
    pub balance: Coin,
}

#[derive(Message)]
pub(super) struct Validator {
    #[prost(string, tag = "1")]
    pub operator_address: String,
}

#[derive(Message)]
pub(super) struct QueryValidatorsResponse {
    #[prost(message, repeated, tag = "1")]
    pub validators: Vec<Validator>,
}
