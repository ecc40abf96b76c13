//! Serves `/metrics`, `/live` and `/ready` over plain HTTP.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use netsplit_metrics::{Process, TEXT_FORMAT};
use netsplit_net::Class;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::About;
use crate::limit::{Deadline, Limited};
use crate::scrape::{Disk, Reading};
use netsplit_node_runtime::metrics::Metrics;

const MAX_CONNECTIONS: usize = 64;
/// The maximum lifetime of a connection. Closing it is harmless, because a scraper reconnects.
const CONNECTION_TIME: Duration = Duration::from_mins(1);

/// The view that health probes and metric scrapes have of a full or a light node.
#[tonic::async_trait]
pub trait Watched: Send + Sync {
    /// Returns whether the node has a final block and no peer is far ahead of it, or `None` if the node does
    /// not respond.
    async fn is_ready(&self) -> Option<bool>;

    /// Returns the current values of the metrics that describe the node's chain.
    async fn reading(&self) -> Reading;
}

/// The state that the HTTP handlers read.
pub struct HttpContext {
    pub about: Arc<About>,
    /// The folder that contains the database and the consensus log.
    pub data: PathBuf,
    pub process: Process,
    pub metrics: Arc<Metrics>,
    pub node: Arc<dyn Watched>,
    pub ready: Arc<AtomicBool>,
}

/// Serves HTTP requests until `stop` is cancelled.
pub async fn serve(
    listener: TcpListener,
    context: Arc<HttpContext>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/metrics/labelled", get(labelled_metrics))
        .route("/live", get(live))
        .route("/ready", get(ready))
        .with_state(context);
    let limited = Limited::new(listener, MAX_CONNECTIONS, Deadline::Whole(CONNECTION_TIME));
    let server = axum::serve(limited, router).with_graceful_shutdown(stop.clone().cancelled_owned());
    let linger = async {
        stop.cancelled().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    tokio::select! {
        result = server.into_future() => result?,
        () = linger => {}
    }
    Ok(())
}

/// Handles the liveness probe. The node is live if its consensus engine responds.
async fn live(State(context): State<Arc<HttpContext>>) -> Response {
    if context.node.is_ready().await.is_some() {
        (StatusCode::OK, "live\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "consensus does not answer\n").into_response()
    }
}

/// Handles the readiness probe. The node is ready if it has a final block and no peer is far ahead of it.
async fn ready(State(context): State<Arc<HttpContext>>) -> Response {
    if context.ready.load(Ordering::Relaxed) {
        (StatusCode::OK, "ready\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "no block is final yet, or the node is catching up\n")
            .into_response()
    }
}

async fn metrics(State(context): State<Arc<HttpContext>>) -> Response {
    context.scrape(&[]).await
}

/// Serves the metrics with `testnet` and `node` labels. This is for a Prometheus that discovers nodes by
/// their annotations, and therefore cannot add these labels itself.
async fn labelled_metrics(State(context): State<Arc<HttpContext>>) -> Response {
    context.scrape(&[("testnet", &context.about.chain_name), ("node", &context.about.name)]).await
}

impl HttpContext {
    async fn scrape(&self, labels: &[(&str, &str)]) -> Response {
        match self.text(labels).await {
            Ok(text) => ([(header::CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
        }
    }

    async fn text(&self, labels: &[(&str, &str)]) -> anyhow::Result<String> {
        let data = self.data.clone();
        let process = self.process;
        let (disk, process) =
            tokio::task::spawn_blocking(move || (Disk::read(&data), process.read())).await?;
        let reading = Reading {
            validator: self.about.validator,
            peers: self.about.net.peers(),
            traffic: Class::ALL.map(|class| self.about.net.traffic(class)),
            disk: disk.inspect_err(|error| tracing::warn!(%error, "cannot measure the disk")).ok(),
            ..self.node.reading().await
        };
        let parts = [&self.metrics.registry, &reading.metrics()?, &process?];
        Ok(netsplit_metrics::text(parts.iter().flat_map(|part| part.gather(labels)).collect())?)
    }
}
