//! `/metrics`, `/live` and `/ready` over plain HTTP.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use netsplit_core::Address;
use netsplit_metrics::{Process, TEXT_FORMAT};
use netsplit_net::{Class, NetHandle};
use netsplit_store::{Chain, Store};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::engine::EngineHandle;
use crate::limit::{Deadline, Limited};
use crate::metrics::Metrics;
use crate::pool::Pool;
use crate::scrape::{Disk, Reading};

const MAX_CONNECTIONS: usize = 64;
/// A scraper reconnects.
const CONNECTION_TIME: Duration = Duration::from_mins(1);

pub(crate) struct HttpContext<S> {
    pub name: String,
    pub chain_name: String,
    pub validator: Option<Address>,
    /// The folder of the database and the log.
    pub data: PathBuf,
    pub process: Process,
    pub metrics: Arc<Metrics>,
    pub chain: Arc<Chain<S>>,
    pub pool: Arc<Pool>,
    pub net: NetHandle,
    pub engine: EngineHandle,
    pub ready: Arc<AtomicBool>,
}

pub(crate) async fn serve<S: Store + 'static>(
    listener: TcpListener,
    context: Arc<HttpContext<S>>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let router = Router::new()
        .route("/metrics", get(metrics::<S>))
        .route("/metrics/labelled", get(labelled_metrics::<S>))
        .route("/live", get(live::<S>))
        .route("/ready", get(ready::<S>))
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

/// Live: the engine answers.
async fn live<S: Store + 'static>(State(context): State<Arc<HttpContext<S>>>) -> Response {
    if context.engine.round_state().await.is_some() {
        (StatusCode::OK, "live\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "consensus does not answer\n").into_response()
    }
}

/// Ready: a block is final here and no neighbour is far ahead.
async fn ready<S: Store + 'static>(State(context): State<Arc<HttpContext<S>>>) -> Response {
    if context.ready.load(Ordering::Relaxed) {
        (StatusCode::OK, "ready\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "no block is final yet, or the node is catching up\n")
            .into_response()
    }
}

async fn metrics<S: Store + 'static>(State(context): State<Arc<HttpContext<S>>>) -> Response {
    context.scrape(&[]).await
}

/// For a Prometheus that finds nodes by annotations, and so cannot name them itself.
async fn labelled_metrics<S: Store + 'static>(State(context): State<Arc<HttpContext<S>>>) -> Response {
    context.scrape(&[("testnet", &context.chain_name), ("node", &context.name)]).await
}

impl<S: Store> HttpContext<S> {
    async fn scrape(&self, labels: &[(&str, &str)]) -> Response {
        match self.text(labels).await {
            Ok(text) => ([(header::CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
        }
    }

    async fn text(&self, labels: &[(&str, &str)]) -> anyhow::Result<String> {
        let (data, process) = (self.data.clone(), self.process);
        let (disk, process) =
            tokio::task::spawn_blocking(move || (Disk::read(&data), process.read())).await?;
        let reading = Reading {
            round: self.engine.round_state().await,
            height: self.chain.height(),
            first_height: self.chain.first_block(),
            validator: self.validator,
            mempool: self.pool.size(),
            peers: self.net.peers(),
            traffic: Class::ALL.map(|class| self.net.traffic(class)),
            disk: disk.inspect_err(|error| tracing::warn!(%error, "cannot measure the disk")).ok(),
        };
        let parts = [&self.metrics.registry, &reading.metrics()?, &process?];
        Ok(netsplit_metrics::text(parts.iter().flat_map(|part| part.gather(labels)).collect())?)
    }
}
