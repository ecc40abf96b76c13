//! Reads nonces and submits signed transfers through Ethereum's JSON-RPC API.

use minijinja::Value;
use netsplit_chain_api::{
    ClientError, Complaint, Refusal, RefusalKind, SignedTransfer,
    load::{AccountState, Admission},
};

use super::{Node, SEND_LIMIT, With, sequenced::broadcast, values};
use crate::transfers::{self, ethereum::Wallet};

/// The API has no codes for refusals, so these are phrases of their messages. The first match counts.
const REFUSALS: [(RefusalKind, &[&str]); 9] = [
    (RefusalKind::Duplicate, &["already known", "known transaction"]),
    (RefusalKind::StaleNonce, &["nonce too low", "replacement transaction underpriced"]),
    (RefusalKind::FutureNonce, &["nonce too high", "invalid nonce", "too distant", "nonce too far"]),
    (RefusalKind::Funds, &["insufficient funds", "exceeds account balance"]),
    // With a reason after the colon, the price is below the node's minimum.
    (
        RefusalKind::Fee,
        &[
            "underpriced:",
            "below minimum",
            "minimum gas price",
            "intrinsic gas",
            "gas limit",
            "base fee",
            "configured cap",
        ],
    ),
    // Without one, the transfer pays too little to displace another from a full pool.
    (RefusalKind::Full, &["underpriced", "txpool is full", "account limit exceeded"]),
    (RefusalKind::WrongChain, &["chain id", "wrong chainid"]),
    (RefusalKind::Signature, &["invalid sender"]),
    (RefusalKind::Malformed, &["type not supported", "does not exist/is not available"]),
];

fn refusal_kind(message: &str) -> RefusalKind {
    let message = message.to_lowercase();
    let found = REFUSALS.iter().find(|(_, phrases)| phrases.iter().any(|phrase| message.contains(phrase)));
    found.map_or(RefusalKind::Other, |(kind, _)| *kind)
}

pub(super) async fn account(
    node: &Node,
    wallet: &Wallet,
    account: usize,
) -> Result<AccountState, ClientError> {
    let own = [("address", wallet.account(account).address().to_string().into())];
    let with = With { own: &own, limit: SEND_LIMIT, ..With::default() };
    let (sequence, _) = node.read(&wallet.read_account, with, values::number).await?;
    Ok(AccountState { number: 0, sequence })
}

pub(super) async fn submit(
    node: &Node,
    wallet: &Wallet,
    transfer: &SignedTransfer,
) -> Result<Admission, ClientError> {
    match broadcast(node, &wallet.broadcast, &transfer.bytes, values::id).await {
        Ok(hash) if hash == transfer.id => Ok(Admission::Accepted),
        Ok(_) => {
            let what = "the answer is not the Keccak-256 hash of the transfer, by which netsplit finds it";
            Err(node.inconsistent(wallet.broadcast.field, what.to_owned()))
        }
        Err(ClientError::Refused { message, .. }) => {
            let refusal = Refusal { kind: refusal_kind(&message.answer), message: message.answer };
            Ok(Admission::Refused { refusal, expected: None })
        }
        Err(error) => Err(error),
    }
}

impl Node {
    /// Makes runs Invalid if the load's transfers could not pay this block's base fee. Nodes accept such
    /// transfers and keep them waiting, which would look like a slow chain.
    pub(super) async fn check_base_fee(&self, height: u64) -> Result<(), ClientError> {
        let Some(transfers::Wallet::Ethereum(wallet)) = self.chain.wallet() else { return Ok(()) };
        let own = [("height", height.into())];
        let wei = |value: &Value| u128::try_from(value.clone()).map_err(|_| "a whole number");
        let (base_fee, _) = self.read(&wallet.base_fee, With { own: &own, ..With::default() }, wei).await?;
        let (limit, field) = wallet.price_limit();
        if base_fee > limit {
            let what = format!(
                "block {height} has a base fee of {base_fee} wei, but the load pays at most {limit}: raise that price, or lower the load"
            );
            *self.chain.unusable.lock() = Some(Complaint::of(&self.inconsistent(field, what)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
