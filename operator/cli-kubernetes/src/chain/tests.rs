//! Tests jobs that share a Chain, against a mock API server that checks resource versions.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{super::mock, *};

#[derive(Default)]
struct Server {
    chain: Option<Value>,
    version: u32,
    /// A Chain that another job stores just before the next write arrives.
    racing: Option<Value>,
}

impl Server {
    fn store(&mut self, mut chain: Value) -> mock::Answer {
        self.version += 1;
        chain["metadata"]["resourceVersion"] = self.version.to_string().into();
        mock::ok(self.chain.insert(chain))
    }

    fn answer(&mut self, method: &str, uri: &str, body: Value) -> mock::Answer {
        if uri.contains("/testnets") {
            return mock::ok(&json!({ "metadata": {}, "items": [] }));
        }
        if let Some(chain) = self.racing.take_if(|_| method != "GET") {
            self.store(chain);
        }
        let expected =
            &body[if method == "DELETE" { "preconditions" } else { "metadata" }]["resourceVersion"];
        let is_outdated = expected.as_str().is_some_and(|expected| expected != self.version.to_string());
        match (method, self.chain.clone()) {
            ("POST", Some(_)) => mock::failure(409, "AlreadyExists"),
            (_, Some(_)) if is_outdated => mock::failure(409, "Conflict"),
            ("POST", None) | ("PUT", Some(_)) => self.store(body),
            (_, None) => mock::failure(404, "NotFound"),
            ("GET", Some(chain)) => mock::ok(&chain),
            _ => mock::ok(&self.chain.take().unwrap()),
        }
    }
}

/// Returns a cluster in which the job of testnet `one` has provided a Chain.
async fn provided() -> (Cluster, Arc<Mutex<Server>>, Arc<Declaration>) {
    let server = Arc::<Mutex<Server>>::default();
    let served = Arc::clone(&server);
    let cluster = mock::cluster(move |method, uri, body| served.lock().answer(method, uri, body));
    let bundled = netsplit_spec::bundled::find("litecoin").unwrap().declaration();
    // The server has no Secrets.
    let chain = Arc::new(Declaration { auth: None, ..Declaration::clone(&bundled) });
    cluster.provide(&chain, "one", &SecretFields::default()).await.unwrap();
    (cluster, server, chain)
}

#[tokio::test]
async fn two_jobs_create_a_chain_at_once_and_the_last_one_deletes_it() {
    let (cluster, server, chain) = provided().await;
    let first = server.lock().chain.take();
    server.lock().racing = first;
    cluster.provide(&chain, "two", &SecretFields::default()).await.unwrap();
    cluster.withdraw(&chain.name, "one").await.unwrap();
    assert!(server.lock().chain.is_some(), "the second job is about to create its testnet");
    cluster.withdraw(&chain.name, "two").await.unwrap();
    assert!(server.lock().chain.is_none());
}

#[tokio::test]
async fn a_reservation_just_before_the_deletion_keeps_the_chain_unless_it_has_expired() {
    for (at, is_kept) in [(Timestamp::now(), true), (Timestamp::UNIX_EPOCH, false)] {
        let (cluster, server, chain) = provided().await;
        let mut reserved = server.lock().chain.clone().unwrap();
        reserved["metadata"]["annotations"][reservation("two")] = at.to_string().into();
        server.lock().racing = Some(reserved);
        cluster.withdraw(&chain.name, "one").await.unwrap();
        assert_eq!(server.lock().chain.is_some(), is_kept);
    }
}

#[tokio::test]
async fn a_chain_that_a_user_applied_is_never_changed() {
    let (cluster, server, chain) = provided().await;
    server.lock().chain.as_mut().unwrap()["metadata"] = json!({ "name": chain.name });
    let before = server.lock().chain.clone();
    cluster.provide(&chain, "one", &SecretFields::default()).await.unwrap();
    let other = Declaration { image: Some("other:1".to_owned()), ..Declaration::clone(&chain) };
    assert!(cluster.provide(&other, "one", &SecretFields::default()).await.unwrap_err().is::<Usage>());
    cluster.withdraw(&chain.name, "one").await.unwrap();
    assert_eq!(server.lock().chain, before);
}
