//! The servers that a node runs for its users: the gRPC API with health checks and reflection, and the HTTP
//! endpoints for metrics and probes. This crate also defines their resource limits.
//!
//! The API is defined in `proto/proto/netsplit/node`. Some metrics are in `scrape.rs`, and the others are in
//! `node/runtime/src/metrics.rs`. Run `make gen` after you change one.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

mod about;
mod blocks;
mod convert;
mod describe;
mod followers;
pub mod http;
mod ledger;
mod light;
pub mod limit;
mod scrape;
mod service;
mod stakes;
mod unread;

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream;
use netsplit_proto::node::node_server::{self, Node, NodeServer};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::pb::health_server;
use tonic_health::server::HealthReporter;
use tonic_reflection::pb::{v1, v1alpha};
use tonic_reflection::server::Builder;
use tower::util::MapResponseLayer;

pub use about::About;
pub use ledger::parse;
pub use light::LightService;
pub use service::{ApiContext, NodeService};

use crate::limit::{Deadline, Limited};

/// The maximum number of API connections. With this limit, requests that never complete occupy at most
/// 256 MiB: each connection buffers its active requests in full, and one stream window for each of its other
/// requests.
const MAX_CONNECTIONS: usize = 64;
/// The maximum number of concurrent streams on a connection. A client opens its first calls before it learns
/// this limit, and the calls that exceed it are refused.
const MAX_STREAMS: u32 = 64;
/// The number of calls on one connection that are read and answered concurrently. Further calls wait.
const MAX_CALLS: usize = 8;
/// The flow-control window of one stream. The windows of all streams together must fit into the connection's
/// window, or waiting calls would block active ones.
const STREAM_WINDOW: u32 = 32 << 10;
/// The maximum size of a request. It has room for a batch of 1,000 transfers, which takes 200 KiB.
const MAX_REQUEST_BYTES: usize = 256 << 10;
/// The maximum size of a health or reflection request, which contains little more than a service's name.
const MAX_QUESTION_BYTES: usize = 4 << 10;
/// The maximum size of a response. It has room for the largest block (32 MiB) and its framing.
const MAX_ANSWER_BYTES: usize = 40 << 20;
const MAX_HEADER_BYTES: u32 = 8 << 10;
/// The time limit of a call, from the first byte of the request to the first byte of the response. A block
/// stream counts as answered as soon as it starts.
const CALL_TIME: Duration = Duration::from_secs(10);
/// The timeout for silent clients. A client that does not send the HTTP/2 preface is disconnected after this
/// time, and a client that does not answer pings after twice this time.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The gRPC services that are served in addition to the node service. A light node has none.
#[derive(Debug, Default)]
pub struct Others {
    routes: Routes,
    names: Vec<&'static str>,
}

/// Configures reflection to list only the services on this port. The descriptors also contain others, such as
/// the service for peers.
fn reflection(others: &Others) -> Builder<'static> {
    let always = [
        node_server::SERVICE_NAME,
        health_server::SERVICE_NAME,
        v1::server_reflection_server::SERVICE_NAME,
        v1alpha::server_reflection_server::SERVICE_NAME,
    ];
    always
        .iter()
        .chain(&others.names)
        .fold(Builder::configure(), |builder, name| builder.with_service_name(*name))
        .include_reflection_service(false)
        .register_encoded_file_descriptor_set(netsplit_proto::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(v1::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(v1alpha::FILE_DESCRIPTOR_SET)
}

/// Serves the gRPC API until `stop` is cancelled. Open calls then get one second to finish.
pub fn serve(
    listener: TcpListener,
    service: impl Node,
    mut others: Others,
    health: HealthReporter,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    let node = NodeServer::new(service)
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_ANSWER_BYTES);
    others.routes = others.routes.add_service(node);
    serve_routes(listener, others, health, stop)
}

/// Does the part of [`serve`] that is the same for full and light nodes, so that it is compiled only once.
fn serve_routes(
    listener: TcpListener,
    others: Others,
    health: HealthReporter,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let health = health_server::HealthServer::new(
            tonic_health::server::HealthService::from_health_reporter(health),
        )
        .max_decoding_message_size(MAX_QUESTION_BYTES);
        let reflection_v1 = reflection(&others).build_v1()?.max_decoding_message_size(MAX_QUESTION_BYTES);
        // The Python client supports only this version of reflection.
        let reflection_v1alpha =
            reflection(&others).build_v1alpha()?.max_decoding_message_size(MAX_QUESTION_BYTES);
        let limited = Limited::new(listener, MAX_CONNECTIONS, Deadline::Http2(TIMEOUT));
        let incoming = Box::pin(stream::unfold(limited, |limited| async move {
            let (io, _) = limited.next().await;
            Some((Ok::<_, std::io::Error>(io), limited))
        }));
        let server = tonic::transport::Server::builder()
            .layer(MapResponseLayer::new(unread::hold))
            .timeout(CALL_TIME)
            .concurrency_limit_per_connection(MAX_CALLS)
            .max_concurrent_streams(MAX_STREAMS)
            .http2_max_header_list_size(MAX_HEADER_BYTES)
            .http2_max_pending_accept_reset_streams(Some(32))
            .http2_keepalive_interval(Some(TIMEOUT))
            .http2_keepalive_timeout(Some(TIMEOUT))
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW)
            .add_routes(others.routes)
            .add_service(health)
            .add_service(reflection_v1)
            .add_service(reflection_v1alpha)
            .serve_with_incoming_shutdown(incoming, stop.clone().cancelled_owned());
        let linger = async {
            stop.cancelled().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        tokio::select! {
            result = server => result?,
            () = linger => {}
        }
        Ok(())
    })
}
