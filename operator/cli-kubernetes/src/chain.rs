//! Creates and deletes the Chain object of a testnet that the command line launches.
//!
//! Several commands may use one Chain at once. Each of them reserves the Chain with an annotation before it
//! creates its testnet. Every write and deletion names the version that was read, so none misses a reservation.

use anyhow::{Result, bail};
use jiff::{SignedDuration, Timestamp};
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, PostParams, Preconditions},
};
use netsplit_backend_kubernetes::Sources;
use netsplit_controller::plain::MADE_BY;
use netsplit_host::Usage;
use netsplit_spec::{
    Declaration,
    crd::{self, SecretFields},
};

use super::{api::Cluster, secrets::hidden};

/// The prefix of a reservation's annotation. The testnet's name follows it, and the value is the time.
const RESERVED_FOR: &str = "reserved-for.netsplit.dev/";
/// A reservation is needed only until its testnet exists. It expires, because its command may be killed.
const RESERVATION_LASTS: SignedDuration = SignedDuration::from_mins(2);
/// The number of times that a write is attempted while other commands change the Chain.
const ATTEMPTS: usize = 100;

fn reservation(testnet: &str) -> String {
    format!("{RESERVED_FOR}{testnet}")
}

fn drop_expired_reservations(chain: &mut crd::Chain) {
    let is_recent = |at: Timestamp| Timestamp::now().duration_since(at) < RESERVATION_LASTS;
    chain
        .annotations_mut()
        .retain(|key, at| !key.starts_with(RESERVED_FOR) || at.parse().is_ok_and(is_recent));
}

impl Cluster {
    pub fn chains(&self) -> Api<crd::Chain> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Creates the Chain object for a testnet, or replaces one that netsplit created. Running testnets keep their
    /// own copy, and are not affected.
    pub async fn provide(&self, wanted: &Declaration, testnet: &str, fields: &SecretFields) -> Result<()> {
        let name = &wanted.name;
        let explain = |error| self.explain(error, "cannot write the Chain");
        for _ in 0..ATTEMPTS {
            let there = self.chains().get_opt(name).await.map_err(explain)?;
            let exists = there.is_some();
            let current = there.as_ref().and_then(|it| it.read().ok());
            let known = self.values_of(&current, Sources::Generated).await?;
            let is_same =
                crd::with_values(&current, &known)?.is_some_and(|it| it.digest() == wanted.digest());
            let (stored, values) = hidden(wanted, name, fields, &known)?;
            let mut object = crd::Chain::of(&stored)?;
            match there {
                Some(there) if there.labels().contains_key(MADE_BY) => object.metadata = there.metadata,
                Some(_) if is_same => return Ok(()),
                Some(_) => {
                    let namespace = &self.namespace;
                    return Err(Usage(format!(
                        "namespace {namespace} has another Chain `{name}`: give yours another name, or `kubectl -n {namespace} apply` it"
                    ))
                    .into());
                }
                None => {}
            }
            object.labels_mut().insert(MADE_BY.to_owned(), "run".to_owned());
            drop_expired_reservations(&mut object);
            object.annotations_mut().insert(reservation(testnet), Timestamp::now().to_string());
            let write = async {
                if exists {
                    self.chains().replace(name, &PostParams::default(), &object).await
                } else {
                    self.chains().create(&PostParams::default(), &object).await
                }
            };
            match self.write_with(&values, write).await? {
                // Another command has created, changed or deleted it in the meantime.
                Err(kube::Error::Api(status)) if status.code == 409 || (exists && status.code == 404) => {}
                // A user who may not update the Chain can use it without a reservation.
                Err(kube::Error::Api(status)) if status.code == 403 && is_same => return Ok(()),
                written => return written.map(drop).map_err(explain),
            }
        }
        bail!("cannot write the Chain `{name}`, because something else keeps changing it")
    }

    /// Ends a testnet's reservation. Deletes the Chain object if netsplit created it, and no testnet refers to it
    /// or has reserved it.
    pub async fn withdraw(&self, name: &str, testnet: &str) -> Result<()> {
        let names_it =
            |object: &crd::Testnet| object.read().is_ok_and(|testnet| testnet.chain_names().contains(&name));
        for _ in 0..ATTEMPTS {
            let there = match self.chains().get_opt(name).await {
                // A user who may not read the object cannot have created it.
                Err(kube::Error::Api(status)) if status.code == 403 => None,
                read => read.map_err(|error| self.explain(error, "cannot read the Chain"))?,
            };
            let Some(mut there) = there.filter(|there| there.labels().contains_key(MADE_BY)) else {
                return Ok(());
            };
            there.annotations_mut().remove(&reservation(testnet));
            drop_expired_reservations(&mut there);
            let is_needed = there.annotations().keys().any(|key| key.starts_with(RESERVED_FOR))
                || self.list(&self.testnets()).await?.iter().any(names_it);
            let written = if is_needed {
                self.chains().replace(name, &PostParams::default(), &there).await.map(drop)
            } else {
                let unchanged =
                    Preconditions { uid: there.uid(), resource_version: there.resource_version() };
                let params = DeleteParams { preconditions: Some(unchanged), ..DeleteParams::default() };
                self.chains().delete(name, &params).await.map(drop)
            };
            match written {
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
                // The reservation of a user who may not update the Chain expires instead.
                Err(kube::Error::Api(status)) if status.code == 403 && is_needed => return Ok(()),
                written => return written.map_err(|error| self.explain(error, "cannot clean up the Chain")),
            }
        }
        bail!("cannot clean up the Chain `{name}`, because something else keeps changing it")
    }
}

#[cfg(test)]
mod tests;
