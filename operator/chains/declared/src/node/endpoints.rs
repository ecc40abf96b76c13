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

/// The JSON-RPC error for parameters that do not fit the method.
const INVALID_PARAMS: i64 = -32_602;
const MAX_ERROR_BYTES: usize = 1_024;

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

/// Returns the code of a JSON-RPC error. Large answers are results, and are not parsed twice.
fn error_code(answer: &Answer) -> Option<i64> {
    let body = Some(&answer.body).filter(|body| body.len() <= MAX_ERROR_BYTES)?;
    serde_json::from_slice::<serde_json::Value>(body).ok()?["error"]["code"].as_i64()
}

impl Node {
    /// Sends a request. A JSON-RPC call without arguments has an empty list, which most servers expect. CometBFT
    /// refuses that for a method with optional parameters, so such a call is repeated with an empty map.
    pub(super) async fn send_request(&self, call: &Call) -> Result<Answer, Failure> {
        let answer = self.send_once(call).await?;
        match &call.request {
            Request::Rpc { method, params }
                if *params == json!([]) && error_code(&answer) == Some(INVALID_PARAMS) =>
            {
                let request = Request::Rpc { method: method.clone(), params: json!({}) };
                let second = self.send_once(&Call { port: call.port.clone(), request }).await?;
                Ok(if error_code(&second).is_none() { second } else { answer })
            }
            _ => Ok(answer),
        }
    }

    async fn send_once(&self, call: &Call) -> Result<Answer, Failure> {
        let chain = &self.chain.declaration;
        let (port, rpc_path, metrics_path) = if let Some(name) = &call.port {
            let named = chain.named_port(name).map_err(Failure::Unusable)?;
            (named.port, &named.rpc_path, self.chain.plan.nodes[self.index].processes.metrics_path(named))
        } else {
            let metrics = chain.ports.metrics.filter(|_| matches!(call.request, Request::Metric { .. }));
            (metrics.unwrap_or(chain.ports.api), &chain.rpc_path, chain.metrics_path.as_deref())
        };
        let (method, path, body) = match &call.request {
            Request::Rpc { method, params } => {
                if let Some(rpc) = &self.rpc {
                    return self.call_through(rpc, method, params).await;
                }
                let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
                (Method::POST, rpc_path.as_deref().unwrap_or("/"), Some(body.to_string()))
            }
            Request::Get { path } | Request::Exists { path } => (Method::GET, path.as_str(), None),
            Request::Write { method, path, body } => (method.clone(), path.as_str(), Some(body.to_string())),
            Request::Metric { .. } => (Method::GET, metrics_path.unwrap_or("/metrics"), None),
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use netsplit_chain_api::{Connector, Io};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::node::follower::tests::{SPEC, node_behind};

    /// Answers one request as CometBFT does for a method whose parameters are optional.
    async fn serve(mut stream: DuplexStream) {
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
        }
        let has_map = String::from_utf8(request).unwrap().contains(r#""params":{}"#);
        let body =
            if has_map { json!({ "result": 7 }) } else { json!({ "error": { "code": INVALID_PARAMS } }) };
        let answer = format!("HTTP/1.0 200 OK\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn only_a_call_without_arguments_is_repeated_with_a_map() {
        let connector: Connector = Arc::new(|| {
            let (ours, theirs) = tokio::io::duplex(4_096);
            tokio::spawn(serve(theirs));
            Box::pin(async { Ok(Box::new(ours) as Box<dyn Io>) })
        });
        assert_eq!(node_behind(SPEC, Arc::clone(&connector)).heights().await.unwrap().newest, 7);
        let with_argument = SPEC.replace("rpc('height')", "rpc('height', 1)");
        let error = node_behind(&with_argument, connector).heights().await.unwrap_err();
        assert!(error.to_string().contains("-32602"), "{error}");
    }
}
