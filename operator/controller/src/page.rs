//! The live page on a cluster. A click creates the same objects as the command line does, so
//! `netsplit status` shows the fault, `netsplit heal` ends it, and a new leader adopts it.

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, PostParams},
};
use netsplit_engine::{Session, faults::Shape};
use netsplit_live_view::Monitor;
use netsplit_spec::{Experiment, crd};
use netsplit_web::{Action, Host, TestnetId, Token};
use tokio::net::TcpListener;

use crate::{
    context::{Context, Leadership},
    plain::{self, MADE_BY, UNTIL_HEALED},
};

/// The port of the live page. It is bound on the pod's loopback interface, which `kubectl port-forward` can
/// reach and other pods cannot.
pub const PAGE_PORT: u16 = 26_611;
/// The longest wait for the proof of a fault, or of its heal.
const PROOF_DEADLINE: Duration = Duration::from_secs(15);

/// Serves the page until the task is aborted. A failure is only logged, because the operator works without
/// its page.
pub async fn serve(leadership: Leadership, token: Token) {
    match TcpListener::bind((Ipv4Addr::LOCALHOST, PAGE_PORT)).await {
        Ok(listener) => {
            tracing::info!(
                "the live page is at http://127.0.0.1:{PAGE_PORT}/, through `kubectl port-forward`"
            );
            netsplit_web::serve(listener, netsplit_web::router(Arc::new(Site(leadership)), token)).await;
        }
        Err(error) => tracing::warn!(%error, port = PAGE_PORT, "cannot serve the live page"),
    }
}

struct Site(Leadership);

impl Site {
    fn context(&self) -> Result<Arc<Context>> {
        self.0
            .context()
            .context("this operator is not the leader: `netsplit --on kubernetes page` names the leader")
    }
}

#[async_trait]
impl Host for Site {
    fn testnets(&self) -> Result<Vec<(TestnetId, Arc<Monitor>)>> {
        let named = |((namespace, name), monitor)| (TestnetId { namespace: Some(namespace), name }, monitor);
        Ok(self.context()?.fleet.monitors().into_iter().map(named).collect())
    }

    async fn act(&self, id: &TestnetId, action: Action) -> Result<()> {
        let context = self.context()?;
        let key = (id.namespace.clone().unwrap_or_default(), id.name.clone());
        let session = context.fleet.testnet(&key).with_context(|| format!("testnet `{id}` is gone"))?.session;
        let faults = Faults { api: Api::namespaced(context.client.clone(), &key.0), session };
        match action {
            Action::Fault(shape) => faults.add(&shape).await,
            Action::Restart(node) => faults.restart(&node).await,
            Action::Heal => faults.heal().await,
        }
    }
}

/// The manual faults of one testnet.
struct Faults {
    api: Api<crd::Experiment>,
    session: Arc<Session>,
}

impl Faults {
    async fn add(&self, shape: &Shape) -> Result<()> {
        let spec = &self.session.spec;
        let is_same = |object: &crd::Experiment| {
            !plain::is_over(object) && plain::shape_of(spec, object).as_ref() == Some(shape)
        };
        if let Some(same) = self.list().await?.into_iter().find(is_same) {
            bail!("this fault is active already ({}): heal it first", same.name_any());
        }
        self.begin(plain::of_shape(spec, shape, UNTIL_HEALED), "hand", shape.probe_time()).await.map(drop)
    }

    async fn restart(&self, node: &str) -> Result<()> {
        let table = &self.session.faults;
        let is_suspended = table.watch().borrow().iter().any(|fault| {
            !fault.is_open()
                && fault.effect.process().is_some()
                && fault.nodes().iter().any(|target| target == node)
        });
        anyhow::ensure!(!is_suspended, "{node} is suspended by a fault: heal it first");
        // The node is kept down only until the kill is proven.
        let kill = plain::of_shape(&self.session.spec, &Shape::Kill(vec![node.to_owned()]), PROOF_DEADLINE);
        let name = self.begin(kill, "restart", Duration::ZERO).await?;
        self.end(&[name]).await
    }

    async fn heal(&self) -> Result<()> {
        self.end(&self.list().await?.iter().map(kube::ResourceExt::name_any).collect::<Vec<_>>()).await
    }

    async fn list(&self) -> Result<Vec<crd::Experiment>> {
        plain::made_by_hand(&self.api, &self.session.plan.name).await.context("cannot list the faults")
    }

    /// Creates the Experiment, and returns its name once its fault is proven.
    async fn begin(&self, experiment: Experiment, by: &str, longer: Duration) -> Result<String> {
        netsplit_spec::validate(&experiment, &self.session.spec)?;
        let mut object = crd::Experiment::of(&experiment)?;
        object.labels_mut().insert(MADE_BY.to_owned(), by.to_owned());
        self.api
            .create(&PostParams::default(), &object)
            .await
            .context("the operator cannot create an Experiment")?;
        let name = experiment.name;
        if let Err(why) =
            self.session.faults.until_proven(|fault| fault.owner == name, PROOF_DEADLINE + longer).await
        {
            self.end(&[name]).await?;
            return Err(why.context("the fault could not be proven, so it was healed"));
        }
        Ok(name)
    }

    async fn end(&self, names: &[String]) -> Result<()> {
        for name in names {
            match self.api.delete(name, &DeleteParams::default()).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => {
                    return Err(error).with_context(|| format!("cannot delete experiment `{name}`"));
                }
            }
        }
        self.session.faults.until_open(|fault| names.contains(&fault.owner), PROOF_DEADLINE).await
    }
}
