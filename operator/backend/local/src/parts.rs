//! Applies the parts of a desired state: cuts, links and suspensions in the sandbox, and settings in the
//! nodes.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use netsplit_backend::{
    Backend as _, BackendError, CutEvidence, CutRequest, LinksRequest, NodeSuspension, Parts, Settings,
    translate::cut_evidence,
};
use netsplit_links::shape::LinkUpdate;

use super::{
    backend::LocalBackend,
    client::unexpected,
    wire::{Request, Response},
};

#[async_trait]
impl Parts for LocalBackend {
    async fn set_cuts(&self, cuts: Vec<CutRequest>) -> Result<(), BackendError> {
        let cuts = {
            let names = self.places.lock();
            cuts.iter().map(|cut| names.cut(cut)).collect::<Result<Vec<_>, _>>()?
        };
        self.done(Request::SetCuts { cuts }).await
    }

    async fn set_links(&self, links: LinksRequest) -> Result<(), BackendError> {
        // The lock is kept until the end, so that two calls are applied in order.
        let mut applied = self.applied_base.lock().await;
        // `applied` stays `None` if a step below fails, since the applied base is then unknown.
        let known = applied.take().filter(|(base, _)| *base == links.base).map(|(_, entries)| entries);
        let is_known = known.is_some();
        let table = self.places.lock().link_table(&links, known)?;
        let base = Arc::clone(table.base());
        self.done(Request::SetLinks { update: LinkUpdate::of(table, is_known) }).await?;
        *applied = Some((links.base, base));
        Ok(())
    }

    async fn set_nodes(&self, suspensions: Vec<NodeSuspension>, lease: Duration) -> Result<(), BackendError> {
        self.done(Request::SetNodes { suspensions, lease }).await
    }

    async fn set_settings(&self, settings: Settings, lease: Duration) -> Result<(), BackendError> {
        let nodes = if settings.is_empty() { Vec::new() } else { self.nodes().await? };
        // A suspended node does not answer.
        let answers =
            |node: &str| nodes.iter().any(|status| status.name == node && status.suspension.is_none());
        self.settings.set(settings, lease, answers).await
    }
}

impl LocalBackend {
    /// Returns one entry for each active cut, and for each cut that ended recently.
    pub async fn cuts(&self) -> Result<Vec<CutEvidence>, BackendError> {
        match self.call(Request::Evidence).await? {
            Response::Evidence(evidence) => {
                let names = self.places.lock();
                Ok(evidence.into_iter().map(|evidence| cut_evidence(evidence, &names)).collect())
            }
            other => Err(unexpected(&other)),
        }
    }
}
