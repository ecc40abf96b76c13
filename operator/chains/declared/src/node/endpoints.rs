//! Sends each call to the port of the node that it names.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hyper::Method;
use netsplit_chain_api::Network;
use netsplit_spec::ports::API_PORT;
use serde_json::json;

use super::{
    Failure, Node,
    http::{Answer, Http, HttpError, MAX_ANSWER_BYTES},
    shorten,
};
use crate::{
    Shared,
    language::{Call, Request},
    tls::Certificate,
};

/// A client for each HTTP port of one node, by port number.
pub(super) struct Endpoints(BTreeMap<u16, Http>);

impl Endpoints {
    pub fn new(chain: &Shared, node: usize, network: &Network) -> Self {
        let declaration = &chain.declaration;
        let ports = &declaration.ports;
        let open = |(name, port, auth): (&str, u16, &Option<String>)| {
            let mut connector = network(&chain.plan.nodes[node].name, port);
            if declaration.https_ports().contains(&name) {
                connector = Certificate::of(chain.plan.seed).secure(connector);
            }
            let authorization = auth.as_ref().map(|auth| format!("Basic {}", STANDARD.encode(auth)));
            (port, Http::new(connector, port, authorization, chain.memory.clone()))
        };
        let metrics = ports.metrics.map(|port| ("metrics", port, &declaration.auth));
        let named = ports.named.iter().map(|(name, named)| (name.as_str(), named.port, &named.auth));
        Self(named.chain(metrics).chain([(API_PORT, ports.api, &declaration.auth)]).map(open).collect())
    }
}

impl Node {
    pub(super) async fn send_request(&self, call: &Call) -> Result<Answer, Failure> {
        let chain = &self.chain.declaration;
        let (port, rpc_path, metrics_path) = if let Some(name) = &call.port {
            let named = chain.named_port(name).map_err(Failure::Unusable)?;
            (named.port, &named.rpc_path, &named.metrics_path)
        } else {
            let metrics = chain.ports.metrics.filter(|_| matches!(call.request, Request::Metric { .. }));
            (metrics.unwrap_or(chain.ports.api), &chain.rpc_path, &chain.metrics_path)
        };
        let (method, path, body) = match &call.request {
            Request::Rpc { method, params } => {
                if let Some(rpc) = &self.rpc {
                    return self.call_through(rpc, method, params).await;
                }
                let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
                (Method::POST, rpc_path.as_deref().unwrap_or("/"), Some(body.to_string()))
            }
            Request::Get { path } => (Method::GET, path.as_str(), None),
            Request::Write { method, path, body } => (method.clone(), path.as_str(), Some(body.to_string())),
            Request::Metric { .. } => (Method::GET, metrics_path.as_deref().unwrap_or("/metrics"), None),
        };
        self.endpoints.0[&port].send(method, path, body).await.map_err(|error| match error {
            HttpError::Unreachable(cause) => Failure::Unreachable(cause),
            HttpError::Malformed(why) => Failure::Unusable(format!("`{call}` is not a valid request: {why}")),
            HttpError::Handshake(why) => Failure::Unusable(format!(
                "the TLS handshake on port {port} failed ({why}): make the node serve HTTPS there, with the \
                 files that `tls` names"
            )),
            HttpError::Memory(error) => error.into(),
            HttpError::TooLarge => Failure::Unusable(format!(
                "the answer to `{}` is larger than {} MiB",
                shorten(&call.to_string()),
                MAX_ANSWER_BYTES >> 20
            )),
        })
    }
}
