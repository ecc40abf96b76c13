//! Drives the built-in chain with signed transfers among 1,000 accounts, over gRPC.

use std::sync::Arc;

use anyhow::{Result, bail};
use netsplit_chain_api::load::Wallet;
use netsplit_proto::node::{SubmitTransactionsRequest, node_client::NodeClient};
use netsplit_spec::Document;
use tonic::transport::{Channel, Endpoint};

use super::{BATCH, CONSENSUS, ComparedChain, NODES};
use crate::harness::{Harness, Testnet};

pub(super) struct Builtin(Arc<dyn Wallet>);

fn group() -> String {
    format!("{{name: validator, role: validator, count: {NODES}}}")
}

impl Builtin {
    pub fn new(harness: &Harness) -> Result<Self> {
        let file = harness.write_testnet(CONSENSUS, &group(), "")?;
        let documents = netsplit_spec::parse(&std::fs::read_to_string(&file)?, &file)?;
        let [Document::Testnet(testnet)] = &documents[..] else { bail!("{file} is not one testnet") };
        Ok(Self(netsplit_builtin::load_wallet(&netsplit_plan::plan_testnet(testnet))?))
    }
}

impl ComparedChain for Builtin {
    const NAME: &str = "the built-in chain";
    const COUNTER: &str = "netsplit_chain_transactions_total";
    type Request = SubmitTransactionsRequest;
    type Connection = NodeClient<Channel>;

    fn launch<'a>(&self, harness: &'a Harness) -> Result<Testnet<'a>> {
        harness.launch(CONSENSUS, &group(), "")
    }

    /// Signs the requests for one node. Each account always uses the same node, so that its nonces arrive in
    /// order.
    fn prepare(&self, node: usize, requests: usize) -> Vec<Self::Request> {
        let accounts = self.0.accounts() / NODES;
        let transfer =
            |number| self.0.transfer(node * accounts + number % accounts, (number / accounts) as u64).bytes;
        let request = |first| SubmitTransactionsRequest {
            transactions: (first..first + BATCH).map(transfer).collect(),
        };
        (0..requests * BATCH).step_by(BATCH).map(request).collect()
    }

    async fn connect(address: &str) -> Result<Self::Connection> {
        Ok(NodeClient::connect(Endpoint::from_shared(format!("http://{address}"))?).await?)
    }

    async fn send(connection: &mut Self::Connection, request: Self::Request) -> Result<()> {
        Ok(connection.submit_transactions(request).await.map(drop)?)
    }
}
