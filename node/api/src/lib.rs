//! What a node serves to its users: the gRPC API with health and reflection, metrics and probes over HTTP, and the
//! limits of all of them.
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

/// Requests that never end can hold 256 MiB at most: for each connection the active ones whole, the
/// others one window each.
const MAX_CONNECTIONS: usize = 64;
/// A client opens its first calls before it knows this limit, and those beyond are refused.
const MAX_STREAMS: u32 = 64;
/// Calls of one connection that are read and answered at a time; the others wait.
const MAX_CALLS: usize = 8;
/// All of them together fit the connection's window, or waiting calls would block active ones.
const STREAM_WINDOW: u32 = 32 << 10;
/// A batch of 1,000 transfers is 200 KiB.
const MAX_REQUEST_BYTES: usize = 256 << 10;
/// A request of health or reflection holds a service's name.
const MAX_QUESTION_BYTES: usize = 4 << 10;
/// Of an answer: the largest block, 32 MiB, and its framing.
const MAX_ANSWER_BYTES: usize = 40 << 20;
const MAX_HEADER_BYTES: u32 = 8 << 10;
/// From the first byte of a request to the first of its answer. A stream of blocks is answered when it
/// begins.
const CALL_TIME: Duration = Duration::from_secs(10);
/// A client that does not begin to speak HTTP/2 is disconnected after this time, one that answers no
/// ping after twice this.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The services beside that of the node, which a light node lacks.
#[derive(Debug, Default)]
pub struct Others {
    routes: Routes,
    names: Vec<&'static str>,
}

/// The descriptors also hold services that this port does not serve, such as those for peers.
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

/// Serves until `stop`; open calls get a second to end.
pub async fn serve(
    listener: TcpListener,
    service: impl Node,
    others: Others,
    health: HealthReporter,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let node = NodeServer::new(service)
        .max_decoding_message_size(MAX_REQUEST_BYTES)
        .max_encoding_message_size(MAX_ANSWER_BYTES);
    let health =
        health_server::HealthServer::new(tonic_health::server::HealthService::from_health_reporter(health))
            .max_decoding_message_size(MAX_QUESTION_BYTES);
    let reflection_v1 = reflection(&others).build_v1()?.max_decoding_message_size(MAX_QUESTION_BYTES);
    // Python's client knows only this one.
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
        .add_service(node)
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
}
