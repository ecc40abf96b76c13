//! A mock API server for unit tests.

use std::{convert::Infallible, sync::Arc};

use http::{Request, Response};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, client::Body};
use serde_json::{Value, json};

use super::api::Cluster;

/// An HTTP status code and a body.
pub type Answer = (u16, Vec<u8>);

/// Returns a cluster that passes the method, the URI and the JSON body of each request to `answer`.
pub fn cluster(answer: impl Fn(&str, &str, Value) -> Answer + Send + Sync + 'static) -> Cluster {
    let answer = Arc::new(answer);
    let serve = move |request: Request<Body>| {
        let answer = Arc::clone(&answer);
        async move {
            let (head, body) = request.into_parts();
            let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
            let (code, body) = answer(head.method.as_str(), &head.uri.to_string(), body);
            Ok::<_, Infallible>(Response::builder().status(code).body(Body::from(body)).unwrap())
        }
    };
    with_client(Client::new(tower::service_fn(serve), "default"))
}

/// Returns a cluster that makes its requests with this client.
pub fn with_client(client: Client) -> Cluster {
    Cluster::new(client, "default".to_owned(), |_| unreachable!("no unit test needs a testnet's chain"))
}

pub fn ok(body: &Value) -> Answer {
    (200, body.to_string().into_bytes())
}

pub fn failure(code: u16, reason: &str) -> Answer {
    let status = json!({
        "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": reason,
        "details": { "name": "it" },
    });
    (code, status.to_string().into_bytes())
}

/// Returns the pod of node `v-0` in testnet `net`, after its container has exited `exits` times.
pub fn pod(exits: i32, is_running: bool) -> Pod {
    let exit = json!({ "terminated": { "exitCode": 2, "containerID": exits.to_string() } });
    let status = json!({
        "name": "node", "image": "", "imageID": "", "ready": false,
        "restartCount": if is_running { exits } else { exits - 1 },
        "state": if is_running { json!({ "running": {} }) } else { json!({ "waiting": {} }) },
        "lastState": if exits > 0 { exit } else { json!({}) },
    });
    let pod = json!({ "metadata": { "name": "net-v-0" }, "status": { "containerStatuses": [status] } });
    serde_json::from_value(pod).unwrap()
}
