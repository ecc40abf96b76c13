//! Empties the purses that the `accounts` of a mix have filled.
//!
//! These transfers are not part of the load. A purse can sign only once a block has created it, whereas each
//! transaction of the load must follow from its sequence alone.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use netsplit_chain_api::{Background, BackgroundCaller, ClientError, Network, RefusalKind, load::Admission};
use netsplit_signing::cosmos::{BALANCE_QUERY, balance};

use super::{query, read_account, submit};
use crate::{
    Declared,
    node::Node,
    transfers::{self, cosmos::Wallet},
};

struct Emptying(Vec<Arc<Node>>);

impl Declared {
    /// Returns the calls that empty purses, if the load fills any.
    pub(crate) fn emptying(&self, network: &Network) -> Option<Background> {
        let Some(transfers::Wallet::Cosmos(_)) = self.0.wallet() else { return None };
        let load = self.0.plan.load?;
        let mix = load.mix.filter(|mix| mix.accounts > 0)?;
        // Half of the mix's `accounts` fill a purse, so each purse can be tried twice.
        let per_second = f64::from(load.transfers_per_second) * f64::from(mix.accounts) / mix.total() as f64;
        let nodes: Vec<usize> = (0..self.0.plan.nodes.len()).collect();
        Some(Background {
            name: "emptying accounts".to_owned(),
            every: Duration::from_secs_f64(per_second.recip())
                .clamp(Duration::from_millis(1), Duration::from_secs(1)),
            caller: Arc::new(Emptying(nodes.iter().map(|index| self.node(*index, network)).collect())),
            nodes,
            removes_blocks: false,
        })
    }
}

#[async_trait]
impl BackgroundCaller for Emptying {
    async fn call(&self, node: usize, _: u64) -> Option<Result<(), ClientError>> {
        let node = &self.0[node];
        let transfers::Wallet::Cosmos(wallet) = node.chain.wallet()? else { return None };
        let purse = wallet.take_purse()?;
        let emptied = empty(node, wallet, purse).await;
        if !matches!(emptied, Ok(Some(()))) {
            wallet.queue_purse(purse);
        }
        emptied.transpose()
    }
}

/// Sends a purse's whole balance back. Returns `None` if an earlier transfer to or from the purse is not final yet.
async fn empty(node: &Node, wallet: &Wallet, index: usize) -> Result<Option<()>, ClientError> {
    let purse = wallet.purse(index);
    let response = query(node, wallet, BALANCE_QUERY, purse.balance_query(&wallet.denom)).await?;
    let amount =
        STANDARD.decode(&response.value).ok().and_then(|bytes| balance(&bytes)).ok_or_else(|| {
            node.inconsistent(
                wallet.read_account.field,
                format!("the balance of a purse: {}", response.error()),
            )
        })?;
    if amount == 0 {
        return Ok(None);
    }
    let Some(transfer) = wallet.emptying(index, amount, read_account(node, wallet, purse).await?) else {
        return Ok(None);
    };
    match submit(node, wallet, &transfer.bytes).await? {
        Admission::Accepted => Ok(Some(())),
        Admission::Refused { refusal, .. }
            if !matches!(
                refusal.kind,
                RefusalKind::Duplicate | RefusalKind::StaleNonce | RefusalKind::Funds
            ) =>
        {
            let node = node.name().to_owned();
            Err(ClientError::Refused { node, call: wallet.broadcast.field, message: refusal.message.into() })
        }
        Admission::Refused { .. } | Admission::NotReady => Ok(None),
    }
}
