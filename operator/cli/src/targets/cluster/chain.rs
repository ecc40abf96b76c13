//! Creates and deletes the Chain object of a testnet that the command line launches.

use std::collections::BTreeMap;

use anyhow::Result;
use kube::{Api, ResourceExt as _, api::PostParams};
use netsplit_controller::plain::MADE_BY;
use netsplit_spec::{Declaration, crd};

use super::api::Cluster;
use crate::problem::Usage;

impl Cluster {
    fn chains(&self) -> Api<crd::Chain> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Creates the Chain object, or replaces one that netsplit created. Running testnets keep their own copy,
    /// and are not affected.
    pub async fn provide(&self, wanted: &Declaration) -> Result<()> {
        let name = &wanted.name;
        let mut object = crd::Chain::of(wanted)?;
        object.metadata.labels = Some(BTreeMap::from([(MADE_BY.to_owned(), "run".to_owned())]));
        let explain = |error| self.explain(error, "cannot write the Chain");
        let Some(there) = self.chains().get_opt(name).await.map_err(explain)? else {
            return self.create(&self.chains(), &object).await.map(drop);
        };
        if there.read().is_ok_and(|there| there.digest() == wanted.digest()) {
            return Ok(());
        }
        if !there.labels().contains_key(MADE_BY) {
            let namespace = &self.namespace;
            return Err(Usage(format!(
                "namespace {namespace} has another Chain `{name}`: give yours another name, or `kubectl -n {namespace} apply` it"
            ))
            .into());
        }
        object.metadata.resource_version = there.metadata.resource_version;
        self.chains().replace(name, &PostParams::default(), &object).await.map_err(explain).map(drop)
    }

    /// Deletes the Chain object if netsplit created it and no testnet refers to it.
    pub async fn withdraw(&self, name: &str) -> Result<()> {
        let there = match self.chains().get_opt(name).await {
            // A user who may not read the object cannot have created it.
            Err(kube::Error::Api(status)) if status.code == 403 => None,
            read => read.map_err(|error| self.explain(error, "cannot read the Chain"))?,
        };
        let Some(uid) =
            there.filter(|there| there.labels().contains_key(MADE_BY)).and_then(|there| there.uid())
        else {
            return Ok(());
        };
        let names_it =
            |object: &crd::Testnet| object.read().is_ok_and(|testnet| testnet.chain.as_str() == name);
        if self.list(&self.testnets()).await?.iter().any(names_it) {
            return Ok(());
        }
        self.delete(&self.chains(), name, &uid).await
    }
}
