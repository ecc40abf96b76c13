//! Limits this operator's writes to the time in which it is certain to be the leader.
//!
//! A process that was paused, by a busy machine or by a signal, may still believe that it is the leader, and
//! could undo its successor's work. Every write is therefore refused here once the Lease may have expired,
//! and a write that is still unanswered at that time is cancelled. Each retry is checked again. Link agents
//! need no such check, because they refuse tables from an earlier term.

use std::sync::Arc;

use http::Request;
use kube::{
    Client,
    client::{Body, ClientBuilder, retry::RetryPolicy},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tower::retry::RetryLayer;

/// The deadline until which this operator may write. It is cheap to clone, and clones share the deadline.
#[derive(Clone, Debug)]
pub struct Tenure(Arc<Mutex<Instant>>);

/// The error for a write that was refused or cancelled because the tenure has ended.
#[derive(Debug, thiserror::Error)]
#[error("lost leadership; refusing to write")]
pub struct LostLeadership;

impl Tenure {
    pub fn until(end: Instant) -> Self {
        Self(Arc::new(Mutex::new(end)))
    }

    pub fn extend(&self, end: Instant) {
        *self.0.lock() = end;
    }

    /// Returns the time at which the tenure ends, unless it is extended first.
    pub fn end(&self) -> Instant {
        *self.0.lock()
    }

    /// Waits until the tenure has ended.
    async fn over(&self) {
        loop {
            let end = self.end();
            if Instant::now() >= end {
                return;
            }
            sleep_until(end).await;
        }
    }

    /// Returns a client that can always read, but can write only during this tenure. `client` must not retry
    /// requests by itself.
    pub fn client(&self, client: Client) -> Client {
        let tenure = self.clone();
        let namespace = client.default_namespace().to_owned();
        let send = tower::service_fn(move |request: Request<Body>| {
            let (tenure, client) = (tenure.clone(), client.clone());
            async move {
                if request.method().is_safe() {
                    return Ok::<_, tower::BoxError>(client.send(request).await?);
                }
                tokio::select! {
                    biased;
                    () = tenure.over() => Err(tower::BoxError::from(LostLeadership)),
                    answer = client.send(request) => Ok(answer?),
                }
            }
        });
        ClientBuilder::new(send, namespace).with_layer(&RetryLayer::new(RetryPolicy::server_retry())).build()
    }
}

#[cfg(test)]
mod tests {
    use std::{
        convert::Infallible,
        sync::atomic::{AtomicU32, Ordering},
        time::Duration,
    };

    use http::Response;
    use k8s_openapi::api::core::v1::Pod;
    use kube::{
        Api,
        api::{Patch, PatchParams},
    };

    use super::*;

    const POD: &str = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"it"}}"#;

    /// Returns a client for a mock API server that has one pod and accepts every change.
    fn server() -> Client {
        let answer = |_: Request<Body>| async {
            Ok::<_, Infallible>(Response::new(Body::from(POD.as_bytes().to_vec())))
        };
        Client::new(tower::service_fn(answer), "default")
    }

    async fn write(pods: &Api<Pod>) -> kube::Result<Pod> {
        let patch = Patch::Merge(serde_json::json!({"metadata": {"labels": {"a": "b"}}}));
        pods.patch("it", &PatchParams::default(), &patch).await
    }

    fn is_refused(written: kube::Result<Pod>) {
        let refused = written.unwrap_err();
        assert!(format!("{refused:?}").contains("LostLeadership"), "{refused:?}");
    }

    #[tokio::test]
    async fn a_lost_leader_reads_and_does_not_write() {
        let tenure = Tenure::until(Instant::now() + Duration::from_mins(1));
        let pods: Api<Pod> = Api::default_namespaced(tenure.client(server()));
        write(&pods).await.unwrap();
        tenure.extend(Instant::now());
        is_refused(write(&pods).await);
        pods.get("it").await.unwrap();
        tenure.extend(Instant::now() + Duration::from_mins(1));
        write(&pods).await.unwrap();
    }

    /// The API server is busy until the tenure ends, and would accept the write after that.
    #[tokio::test(start_paused = true)]
    async fn a_refused_write_is_not_retried_after_the_end() {
        let end = Instant::now() + Duration::from_secs(2);
        let taken = Arc::new(AtomicU32::new(0));
        let takes = Arc::clone(&taken);
        let answer = move |_: Request<Body>| {
            let is_busy = Instant::now() < end;
            if !is_busy {
                takes.fetch_add(1, Ordering::Relaxed);
            }
            let answer = Response::builder().status(if is_busy { 503 } else { 200 });
            let answer = answer.body(Body::from(POD.as_bytes().to_vec())).expect("it is an answer");
            async { Ok::<_, Infallible>(answer) }
        };
        let tenure = Tenure::until(end);
        let pods: Api<Pod> =
            Api::default_namespaced(tenure.client(Client::new(tower::service_fn(answer), "default")));
        is_refused(write(&pods).await);
        assert_eq!(taken.load(Ordering::Relaxed), 0);
        // Reads are still retried.
        pods.get("it").await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_without_an_answer_is_cancelled_at_the_end() {
        let silent = |_: Request<Body>| std::future::pending::<Result<Response<Body>, Infallible>>();
        let end = Instant::now() + Duration::from_secs(2);
        let tenure = Tenure::until(end);
        let pods: Api<Pod> =
            Api::default_namespaced(tenure.client(Client::new(tower::service_fn(silent), "default")));
        is_refused(write(&pods).await);
        assert!(Instant::now() < end + Duration::from_secs(1));
    }
}
