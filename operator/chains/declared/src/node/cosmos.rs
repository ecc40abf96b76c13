//! Reads accounts and broadcasts signed transfers through CometBFT's RPC.

use std::time::Duration;

use async_trait::async_trait;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use minijinja::Value;
use netsplit_chain_api::{
    ClientError, Id, Refusal, RefusalKind, SignedTransfer,
    load::{AccountState, Admission, SequencedNode},
};
use netsplit_signing::cosmos::{ACCOUNT_QUERY, AccountInfo};

use super::{Node, SEND_LIMIT, With, shorten, values};
use crate::transfers::Wallet;

const HAS_TRANSFERS: &str = "only a chain with `transfers` has a signed load";
/// The code with which the SDK answers a query before the first block.
const NO_BLOCK_YET: u64 = 26;
const START_POLL: Duration = Duration::from_millis(100);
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
            // A wrong chain ID shows as a wrong signature.
            ("sdk", 4 | 8) => RefusalKind::Signature,
            ("sdk", 5) => RefusalKind::Funds,
            // The transaction cannot be decoded, or has an invalid address, coin or gas limit.
            ("sdk", 2 | 7 | 10 | 41) => RefusalKind::Malformed,
            // The gas or the fee is too low.
            ("sdk", 11 | 13) => RefusalKind::Fee,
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

impl Node {
    fn wallet(&self) -> &Wallet {
        self.chain.wallet.as_ref().expect(HAS_TRANSFERS)
    }
}

#[async_trait]
impl SequencedNode for Node {
    fn name(&self) -> &str {
        Self::name(self)
    }

    async fn until_started(&self) {
        while !self.heights().await.is_ok_and(|heights| heights.last_final > 0) {
            tokio::time::sleep(START_POLL).await;
        }
    }

    async fn account(&self, account: usize) -> Result<AccountState, ClientError> {
        let expression = self.chain.expressions.read_account.as_ref().expect(HAS_TRANSFERS);
        let account = self.wallet().account(account);
        let own = [("path", ACCOUNT_QUERY.into()), ("data", hex::encode(account.query()).into())];
        let with = With { own: &own, limit: SEND_LIMIT, ..With::default() };
        let (response, _) = self.read(expression, with, Response::of).await?;
        let unusable = |why: String| {
            self.inconsistent(expression.field, format!("account {}: {why}", account.address()))
        };
        if response.code == NO_BLOCK_YET {
            return Err(unusable(response.error()));
        }
        if response.code != 0 {
            let remedy = "check `addressPrefix`, and that the genesis has each of `loadAccounts`";
            return Err(unusable(format!("{}; {remedy}", response.error())));
        }
        let bytes = STANDARD
            .decode(&response.value)
            .map_err(|error| unusable(format!("it is not Base64: {error}")))?;
        let AccountInfo { number, sequence } =
            account.info(&bytes).map_err(|error| unusable(error.to_string()))?;
        if sequence >= MAX_SEQUENCE {
            return Err(unusable(format!("its sequence, {sequence}, is too high")));
        }
        Ok(AccountState { number, sequence })
    }

    fn sign(&self, account: usize, AccountState { number, sequence }: AccountState) -> SignedTransfer {
        let signed = self.wallet().transfer(account, AccountInfo { number, sequence });
        SignedTransfer { id: Id(signed.hash), bytes: signed.bytes.into(), kind: None }
    }

    async fn submit(&self, transfer: &SignedTransfer) -> Result<Admission, ClientError> {
        let expression = self.chain.expressions.broadcast.as_ref().expect(HAS_TRANSFERS);
        let own = [("transaction", STANDARD.encode(&transfer.bytes).into())];
        let with = With { own: &own, limit: SEND_LIMIT, ..With::default() };
        match self.read(expression, with, Response::of).await {
            Ok((response, _)) => Ok(response.admission()),
            // Leave out the request, whose Base64 would make each error look like a new kind.
            Err(ClientError::Refused { node, call, message }) => {
                let answer =
                    message.split_once(" was answered with ").map_or(&*message, |(_, answer)| answer);
                Err(ClientError::Refused { node, call, message: answer.to_owned() })
            }
            Err(error) => Err(error),
        }
    }
}
