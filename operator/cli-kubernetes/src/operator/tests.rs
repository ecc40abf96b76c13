//! Tests the detection of operators against mock API servers.

use std::convert::Infallible;

use http::{Request, Response};
use kube::{Client, client::Body};
use serde_json::{Value, json};

use super::*;

/// The objects of a mock API server, and whether the caller may see all of them.
#[derive(Clone, Default)]
struct Server {
    leases: Vec<Value>,
    deployments: Vec<Value>,
    pods: Vec<Value>,
    is_closed: bool,
}

impl Server {
    fn answer(&self, path: &str) -> (u16, Value) {
        let of_all = !path.contains("/namespaces/");
        if self.is_closed && of_all {
            let why = json!({ "kind": "Status", "status": "Failure", "code": 403, "reason": "Forbidden", "message": "no" });
            return (403, why);
        }
        let (kind, items) = match path.rsplit('/').next() {
            Some("leases") => ("LeaseList", &self.leases),
            Some("deployments") => ("DeploymentList", &self.deployments),
            _ => ("PodList", &self.pods),
        };
        let place = path.split("/namespaces/").nth(1).and_then(|rest| rest.split('/').next());
        let is_there = |item: &&Value| place.is_none_or(|place| item["metadata"]["namespace"] == place);
        let items: Vec<&Value> = items.iter().filter(is_there).collect();
        (200, json!({ "kind": kind, "apiVersion": "v1", "metadata": {}, "items": items }))
    }

    /// Returns the state of the operator for the namespace `default`.
    async fn state(self) -> State {
        let answer = move |request: Request<Body>| {
            let (code, body) = self.answer(request.uri().path());
            let answer = Response::builder().status(code).body(Body::from(body.to_string().into_bytes()));
            async move { Ok::<_, Infallible>(answer.expect("it is an answer")) }
        };
        let client = Client::new(tower::service_fn(answer), "default");
        state(&crate::mock::with_client(client)).await
    }
}

/// Returns the Lease of an operator that the chart installed, which is owned by the operator's Deployment.
fn lease(namespace: &str, renewed: Timestamp) -> Value {
    let owner = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "netsplit", "uid": "1" });
    json!({
        "metadata": {
            "name": LEADER_LEASE, "namespace": namespace, "uid": namespace, "resourceVersion": "1", "ownerReferences": [owner],
        },
        "spec": { "holderIdentity": "netsplit-0", "renewTime": format!("{renewed:.6}") },
    })
}

fn deployment(namespace: &str, scope: &[&str]) -> Value {
    let args: Vec<&str> = ["operator"].iter().chain(scope).copied().collect();
    let container = json!({ "name": "operator", "args": args });
    json!({
        "metadata": { "name": "netsplit", "namespace": namespace },
        "spec": {
            "selector": { "matchLabels": { "app": "netsplit" } }, "template": { "spec": { "containers": [container] } },
        },
    })
}

fn pod(reason: &str) -> Value {
    let status = json!({
        "name": "operator", "image": "netsplit:1", "imageID": "", "ready": false, "restartCount": 0,
        "state": { "waiting": { "reason": reason } },
    });
    json!({ "metadata": { "name": "netsplit-0", "namespace": "netsplit" }, "status": { "containerStatuses": [status] } })
}

#[tokio::test(start_paused = true)]
async fn the_namespace_that_has_an_operator_is_named() {
    let own = vec![deployment("netsplit", &["--namespace=netsplit"])];
    let leases = vec![lease("netsplit", Timestamp::now())];
    let State::Missing(problem) = (Server { leases, deployments: own, ..Server::default() }).state().await
    else {
        panic!("no operator looks after this namespace")
    };
    assert_eq!(problem.what, "no operator manages namespace default, but one manages netsplit");
    assert!(problem.fix.starts_with("use `--namespace netsplit`"), "{problem}");
}

#[tokio::test(start_paused = true)]
async fn an_operator_of_the_whole_cluster_looks_after_every_namespace() {
    let deployments = vec![deployment("netsplit", &[])];
    let led = Server { deployments, ..Server::default() };
    let leads = State::Leading { holder: "netsplit-0".to_owned(), namespace: "netsplit".to_owned() };
    let leases = vec![lease("netsplit", Timestamp::now())];
    assert_eq!(Server { leases, ..led.clone() }.state().await, leads);
    // The previous leader is dead, and its successor is starting.
    let leases = vec![lease("netsplit", Timestamp::UNIX_EPOCH)];
    let starts = State::Starting { namespace: "netsplit".to_owned() };
    assert_eq!(Server { leases, pods: vec![pod("ContainerCreating")], ..led.clone() }.state().await, starts);

    let State::Missing(problem) = (Server { pods: vec![pod("ImagePullBackOff")], ..led }).state().await
    else {
        panic!("it cannot run")
    };
    assert!(
        problem.what.contains("pod netsplit-0 cannot get the image netsplit:1: push it there"),
        "{problem}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_the_caller_may_not_see_is_not_missing() {
    assert!(matches!(Server::default().state().await, State::Missing(_)));
    let closed = Server { is_closed: true, ..Server::default() };
    assert!(matches!(closed.clone().state().await, State::Unseen(_)));
    // This operator was installed without the chart.
    let leases = vec![lease("default", Timestamp::now())];
    assert!(matches!(Server { leases, ..closed }.state().await, State::Leading { .. }));
}
