//! The HTTP server for `/metrics`, `/live` and `/ready`.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse as _, Response},
    routing::get,
};
use netsplit_live_view::metrics::{self, LinkDetail};
use netsplit_metrics::TEXT_FORMAT;

use super::{context::Leadership, fleet::Stores};

/// Serves until the task is aborted. `/ready` always succeeds, because an operator that is not the leader is
/// ready to take over.
pub async fn serve(address: SocketAddr, leadership: Leadership) -> Result<()> {
    let listener = tokio::net::TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address} (--listen-http)"))?;
    let routes = Router::new()
        .route("/live", get(|| async { "ok\n" }))
        .route("/ready", get(|| async { "ok\n" }))
        .route("/metrics", get(scrape))
        .with_state(leadership);
    axum::serve(listener, routes).await.context("the HTTP server failed")
}

async fn scrape(State(leadership): State<Leadership>) -> Response {
    match text(&leadership).await {
        Ok(text) => ([(CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    }
}

/// Renders the operator's own metrics and, on the leader, the metrics of its testnets.
async fn text(leadership: &Leadership) -> Result<String> {
    let mut families = Vec::new();
    if let Some(context) = leadership.context() {
        if let Some(Stores { testnets, experiments }) = context.fleet.stores() {
            let queue =
                |kind, depth: usize| context.metrics.queue.with_label_values(&[kind]).set(depth as i64);
            queue("testnet", context.queued(&testnets, |object| object.status.as_ref()?.observed_generation));
            queue(
                "experiment",
                context.queued(&experiments, |object| object.status.as_ref()?.observed_generation),
            );
        }
        let detail = LinkDetail::all_if(context.args.all_link_metrics);
        for ((namespace, name), monitor) in context.fleet.monitors() {
            let labels = vec![("namespace", namespace), ("testnet", name)];
            families.extend(metrics::gather(&monitor.session, detail, labels).await?);
        }
    }
    families.extend(leadership.metrics.gather()?);
    metrics::text(families).await
}
