//! Looks up a block, a transaction, an account or a contract for the live page.

use async_trait::async_trait;
use netsplit_chain_api::{Network, NotShown};

use crate::{
    API_PORT,
    wallet::{Error, Ledger},
};

pub(crate) struct Explorer(pub Network);

#[async_trait]
impl netsplit_chain_api::Explorer for Explorer {
    async fn find(&self, node: Option<&str>, key: &str) -> Result<String, NotShown> {
        let node = node.map(|node| (node.to_owned(), self.0(node, API_PORT)));
        match async { Ledger::connect(node, false).await?.find(key).await }.await {
            Ok(found) => serde_json::to_string(&found).map_err(|error| NotShown::Failed(error.to_string())),
            Err(Error::NotFound(why) | Error::Refused(why)) => Err(NotShown::NotFound(why)),
            Err(error) => Err(NotShown::Failed(error.to_string())),
        }
    }
}
