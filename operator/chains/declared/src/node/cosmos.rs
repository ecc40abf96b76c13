//! Reads accounts and broadcasts signed transfers through CometBFT's RPC.

mod emptying;
#[cfg(test)]
mod tests;

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use minijinja::Value;
use netsplit_chain_api::{
    ClientError, Refusal, RefusalKind,
    load::{AccountState, Admission},
};
use netsplit_signing::cosmos::{
    self, ACCOUNT_QUERY, Account, AccountInfo, PREFIX_QUERY, Prefix, VALIDATORS_QUERY,
};
use tokio::time::Instant;

use super::{Node, SEND_LIMIT, START_POLL, With, sequenced::broadcast, shorten, values};
use crate::transfers::cosmos::Wallet;

/// The code with which the SDK answers a query before the first block.
const NO_BLOCK_YET: u64 = 26;
/// How long the search for a fee waits for a node that accepts no transfer until its next block.
const NEXT_BLOCK_LIMIT: Duration = Duration::from_secs(30);
/// No real account reaches this sequence, and counting on from it cannot overflow.
const MAX_SEQUENCE: u64 = 1 << 53;

/// The application's answer. CometBFT returns it as a successful result, even if its code is an error.
struct Response {
    code: u64,
    /// The module that defines the code.
    codespace: String,
    log: String,
    /// The result of a query, in Base64.
    value: String,
}

impl Response {
    fn of(answer: &Value) -> Result<Self, &'static str> {
        let field = |name| answer.get_attr(name).unwrap_or_default();
        let text = |name| field(name).as_str().unwrap_or_default().to_owned();
        let code = values::number(&field("code")).map_err(|_| "an answer with a `code`")?;
        Ok(Self { code, codespace: text("codespace"), log: text("log"), value: text("value") })
    }

    fn error(&self) -> String {
        shorten(&format!("code {} of `{}`: {}", self.code, self.codespace, self.log))
    }

    /// Returns the number after `label` in the log.
    fn sequence_after(&self, label: &str) -> Option<u64> {
        let digits = self.log.split_once(label)?.1.split(|letter: char| !letter.is_ascii_digit()).next()?;
        digits.parse().ok().filter(|sequence| *sequence < MAX_SEQUENCE)
    }

    fn admission(&self) -> Admission {
        let mut expected = None;
        let kind = match (self.codespace.as_str(), self.code) {
            (_, 0) => return Admission::Accepted,
            // From a restart until its next block, the SDK checks signatures as at the genesis, where every
            // account has the number 0.
            ("sdk", 4) if self.log.contains("account number (0)") => return Admission::NotReady,
            // The node has no state yet. Code 9 is for an unknown account, but the node has shown it before.
            ("sdk", 9 | NO_BLOCK_YET) => return Admission::NotReady,
            // A wrong chain ID shows as a wrong signature.
            ("sdk", 4 | 8) => RefusalKind::Signature,
            ("sdk", 5) => RefusalKind::Funds,
            // The transaction cannot be decoded, or has an invalid address, coin or gas limit.
            ("sdk", 2 | 7 | 10 | 41) => RefusalKind::Malformed,
            // The gas or the fee is too low. The module `feemarket` has a code of its own for a missing fee,
            // and none for a wrong denomination.
            ("sdk", 11 | 13) | ("feemarket", 1) => RefusalKind::Fee,
            ("undefined", 1) if self.log.contains("error resolving denom") => RefusalKind::Fee,
            ("sdk", 19) => RefusalKind::Duplicate,
            ("sdk", 20) => RefusalKind::Full,
            ("sdk", 32) => {
                expected = self.sequence_after("expected ");
                if expected < self.sequence_after("got ") {
                    RefusalKind::FutureNonce
                } else {
                    RefusalKind::StaleNonce
                }
            }
            _ => RefusalKind::Other,
        };
        Admission::Refused { refusal: Refusal { kind, message: self.error() }, expected }
    }
}

async fn query(node: &Node, wallet: &Wallet, path: &str, request: Vec<u8>) -> Result<Response, ClientError> {
    let own = [("path", path.into()), ("data", hex::encode(request).into())];
    let with = With { own: &own, limit: SEND_LIMIT, ..With::default() };
    let response = node.read(&wallet.read_account, with, Response::of).await?.0;
    if response.code == NO_BLOCK_YET {
        // The load treats a node that is still restoring a snapshot like one that is down.
        return Err(ClientError::unreachable(node.name(), wallet.read_account.field, "it has no block yet"));
    }
    Ok(response)
}

async fn read_prefix(node: &Node, wallet: &Wallet) -> Result<Prefix, ClientError> {
    let response = query(node, wallet, PREFIX_QUERY, Prefix::query()).await?;
    STANDARD.decode(&response.value).ok().and_then(|bytes| Prefix::of_answer(&bytes)).ok_or_else(|| {
        let why = match response.code {
            0 => "the answer is not a Bech32 address; set `addressPrefix`".to_owned(),
            _ => format!("{}; set `addressPrefix`", response.error()),
        };
        node.inconsistent(wallet.read_account.field, format!("the prefix of addresses: {why}"))
    })
}

async fn read_validators(node: &Node, wallet: &Wallet) -> Result<Vec<String>, ClientError> {
    let response = query(node, wallet, VALIDATORS_QUERY, Vec::new()).await?;
    let validators = STANDARD.decode(&response.value).ok().and_then(|bytes| cosmos::validators(&bytes).ok());
    validators.filter(|validators| !validators.is_empty()).ok_or_else(|| {
        let why =
            format!("the node lists no validators ({}): remove `staking` from the mix", response.error());
        node.inconsistent(wallet.read_account.field, why)
    })
}

/// Sends a transfer with rising fees until the node accepts it, unless the fee is already fixed. A node's price
/// cannot be queried in one way for all chains, and a simulation does not check it.
pub(super) async fn find_fee(node: &Node, wallet: &Wallet) -> Result<(), ClientError> {
    let fees = wallet.fees_to_try();
    if fees.is_empty() {
        return Ok(());
    }
    let index = node.index % netsplit_chain_api::load::account_count(&node.chain.plan);
    let mut state = account(node, wallet, index).await?;
    let deadline = Instant::now() + NEXT_BLOCK_LIMIT;
    for fee in fees {
        loop {
            match submit(node, wallet, &wallet.transfer(index, fee, state).bytes).await? {
                Admission::Accepted => {
                    wallet.note_needed_fee(fee);
                    return Ok(());
                }
                Admission::NotReady if Instant::now() < deadline => tokio::time::sleep(START_POLL).await,
                // An earlier load has left transfers in the mempool.
                Admission::Refused { expected: Some(expected), .. } if expected > state.sequence => {
                    state.sequence = expected;
                }
                Admission::Refused { .. } | Admission::NotReady => break,
            }
        }
    }
    Ok(())
}

pub(super) async fn account(
    node: &Node,
    wallet: &Wallet,
    account: usize,
) -> Result<AccountState, ClientError> {
    if wallet.prefix.get().is_none() {
        let prefix = read_prefix(node, wallet).await?;
        wallet.prefix.get_or_init(|| prefix);
    }
    if wallet.needs_validators() {
        let validators = read_validators(node, wallet).await?;
        wallet.validators.get_or_init(|| validators);
    }
    read_account(node, wallet, wallet.account(account)).await
}

async fn read_account(node: &Node, wallet: &Wallet, account: &Account) -> Result<AccountState, ClientError> {
    let expression = &wallet.read_account;
    let response = query(node, wallet, ACCOUNT_QUERY, account.query()).await?;
    let unusable =
        |why: String| node.inconsistent(expression.field, format!("account {}: {why}", account.address()));
    if response.code != 0 {
        let remedy = "check `addressPrefix`, and that the genesis has each of `loadAccounts`";
        return Err(unusable(format!("{}; {remedy}", response.error())));
    }
    let bytes =
        STANDARD.decode(&response.value).map_err(|error| unusable(format!("it is not Base64: {error}")))?;
    let AccountInfo { number, sequence } =
        account.info(&bytes).map_err(|error| unusable(error.to_string()))?;
    if sequence >= MAX_SEQUENCE {
        return Err(unusable(format!("its sequence, {sequence}, is too high")));
    }
    Ok(AccountState { number, sequence })
}

pub(super) async fn submit(
    node: &Node,
    wallet: &Wallet,
    transaction: &[u8],
) -> Result<Admission, ClientError> {
    Ok(broadcast(node, &wallet.broadcast, transaction, Response::of).await?.admission())
}
