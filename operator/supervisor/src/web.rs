//! The supervisor's loopback port: the live page, the testnet's `/metrics`, and `/targets` for Prometheus.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse as _, Response},
    routing::get,
};
use netsplit_live_view::{
    Monitor,
    metrics::{self, LinkDetail},
};
use netsplit_metrics::{Process, TEXT_FORMAT};
use netsplit_proto::control::Page;
use netsplit_web::{Action, Host, TestnetId, Token};

use super::{
    metrics_stack::{Prometheus, provision_grafana, targets},
    testnet::Testnet,
};

struct Site {
    testnet: Arc<Testnet>,
    process: Process,
}

/// Starts the server, which runs until the runtime shuts down. Also starts and returns the testnet's
/// Prometheus, if one was requested.
pub async fn start(testnet: &Arc<Testnet>) -> Result<Option<Prometheus>> {
    let (dir, nodes) = (&testnet.dir, &testnet.session().plan.nodes);
    let listener = testnet.listen("page", testnet.observe.metrics_port).await?;
    let (port, token) = (listener.local_addr()?.port(), Token::random());
    let mut page = Page { port: port.into(), token: token.reveal().to_owned(), ..Page::default() };
    targets::write(dir, &testnet.targets(port))?;
    let list = async move |State(site): State<Arc<Site>>| {
        ([(CONTENT_TYPE, "application/json")], site.testnet.targets(port).to_string())
    };

    let site = Arc::new(Site { testnet: Arc::clone(testnet), process: Process::started_now() });
    let for_prometheus = Router::new()
        .route("/metrics", get(scrape))
        .route("/targets", get(list))
        .with_state(Arc::clone(&site));
    let routes = netsplit_web::router(site, token).merge(netsplit_web::loopback_only(for_prometheus));
    tokio::spawn(netsplit_web::serve(listener, routes));

    let mut prometheus = None;
    if testnet.observe.prometheus {
        // Choose two free ports, and release them again so that Prometheus and Grafana can listen on them.
        let listeners = (testnet.listen("prometheus", None).await?, testnet.listen("grafana", None).await?);
        let (own, grafana) = (listeners.0.local_addr()?.port(), listeners.1.local_addr()?.port());
        drop(listeners);
        provision_grafana(dir, nodes.len(), own, grafana)?;
        prometheus = Some(Prometheus::start(dir, nodes.len(), own).await?);
        (page.prometheus_port, page.grafana_port) = (own.into(), grafana.into());
    }
    testnet.page.get_or_init(|| page);
    Ok(prometheus)
}

#[async_trait]
impl Host for Site {
    fn testnets(&self) -> Result<Vec<(TestnetId, Arc<Monitor>)>> {
        Ok(vec![(
            TestnetId { namespace: None, name: self.testnet.dir.name.clone() },
            Arc::clone(&self.testnet.members().monitor),
        )])
    }

    async fn act(&self, id: &TestnetId, action: Action) -> Result<()> {
        let session = &self.testnet.session();
        anyhow::ensure!(session.is_running().await, "testnet `{id}` is not running");
        match action {
            Action::Fault(shape) => session.faults.add_by_hand(shape, None).await.map(drop),
            Action::Restart(node) => self.testnet.restart(&node, false).await,
            Action::Heal => session.faults.heal_by_hand(|_| true).await.map(drop),
        }
    }
}

async fn scrape(State(site): State<Arc<Site>>) -> Response {
    let text = async {
        let detail = LinkDetail::all_if(site.testnet.observe.all_link_metrics);
        // The label `testnet` comes from the list of targets.
        let mut families = metrics::gather(&site.testnet.session(), detail, Vec::new()).await?;
        families.extend(site.process.read()?.gather(&[]));
        metrics::text(families).await
    };
    match text.await {
        Ok(text) => ([(CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    }
}
