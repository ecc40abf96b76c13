//! The state that all tasks of a leader share, and helpers for reading and writing an object's status.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Api, Client, Resource,
    core::{ApiResource, Object, PartialObjectMeta},
    runtime::{
        controller::Action,
        events::EventType,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use netsplit_backend_kubernetes::{TableHub, TablesAddress, WATCH_SECONDS};
use netsplit_spec::crd::{Condition, ConditionStatus};
use parking_lot::Mutex;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Value, json};

use super::{
    OperatorArgs,
    events::Events,
    fleet::{Fleet, Guarded},
    metrics::Metrics,
    testnet::FailedBuilds,
    time,
};

/// The first and the longest pause before a failed reconciliation is retried. The pause doubles after each
/// consecutive error.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_mins(1));

pub struct Context {
    pub client: Client,
    pub args: OperatorArgs,
    pub catalog: netsplit_chain_api::Catalog,
    pub hub: Arc<TableHub>,
    pub tables: TablesAddress,
    pub metrics: Metrics,
    pub fleet: Fleet,
    pub failed_builds: FailedBuilds,
    /// The lock that is held while a testnet with large files is built and applied.
    pub large_files: Arc<tokio::sync::Mutex<()>>,
    events: Events,
    /// The number of consecutive failed reconciliations of each object.
    failures: Mutex<HashMap<String, u32>>,
}

impl Context {
    pub fn new(
        client: Client,
        args: OperatorArgs,
        catalog: netsplit_chain_api::Catalog,
        hub: Arc<TableHub>,
        tables: TablesAddress,
        metrics: Metrics,
    ) -> Arc<Self> {
        Arc::new(Self {
            events: Events::new(client.clone(), args.pod_name.clone()),
            client,
            args,
            catalog,
            hub,
            tables,
            metrics,
            fleet: Fleet::default(),
            failed_builds: FailedBuilds::default(),
            large_files: Arc::default(),
            failures: Mutex::default(),
        })
    }

    /// Returns the API for the objects of kind `K` that this operator manages.
    pub fn watched<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        match &self.args.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    /// Works like [`Self::watched`], for the metadata of a kind that is given as a value.
    pub fn watched_with(&self, kind: &ApiResource) -> Api<PartialObjectMeta> {
        match &self.args.namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, kind),
            None => Api::all_with(self.client.clone(), kind),
        }
    }

    /// Publishes an event about an object.
    pub async fn publish_event(
        &self,
        object: &ObjectReference,
        type_: EventType,
        reason: &str,
        note: String,
    ) {
        self.events.publish(object, type_, reason, note).await;
    }

    pub fn succeeded(&self, kind: &str, key: &str) {
        self.metrics.reconciles.with_label_values(&[kind, "ok"]).inc();
        self.failures.lock().remove(key);
    }

    /// Counts the objects that are waiting for a reconciliation, either because their newest spec has not
    /// been observed yet or because their last reconciliation failed.
    pub fn queued<K>(&self, objects: &Store<Guarded<K>>, observed: impl Fn(&K) -> Option<i64>) -> usize
    where
        K: Resource<DynamicType = ()> + Clone,
    {
        let failures = self.failures.lock();
        let waits = |object: &Guarded<K>| {
            failures.contains_key(&ObjectRef::from_obj(object).to_string())
                || object.0.as_ref().is_ok_and(|read| observed(read) != read.meta().generation)
        };
        objects.state().iter().filter(|object| waits(object)).count()
    }

    /// Records a failed reconciliation, and returns when to retry it.
    pub fn failed(&self, kind: &str, key: &str) -> Action {
        self.metrics.reconciles.with_label_values(&[kind, "error"]).inc();
        let mut failures = self.failures.lock();
        let count = failures.entry(key.to_owned()).or_default();
        let pause = (BACKOFF.0 * 2_u32.pow((*count).min(8))).min(BACKOFF.1);
        *count += 1;
        Action::requeue(pause.mul_f64(rand::random_range(0.75..1.25)))
    }
}

/// A handle through which the servers, which run whether or not this operator is the leader, reach the
/// context of the current term. Clones share their state.
#[derive(Clone)]
pub struct Leadership {
    pub metrics: Metrics,
    context: Arc<Mutex<Option<Arc<Context>>>>,
}

impl Leadership {
    pub fn new(metrics: Metrics) -> Self {
        Self { metrics, context: Arc::default() }
    }

    pub fn set(&self, context: Option<Arc<Context>>) {
        self.metrics.leads(context.is_some());
        *self.context.lock() = context;
    }

    /// Returns the context of the current term, or `None` while this operator is not the leader.
    pub fn context(&self) -> Option<Arc<Context>> {
        self.context.lock().clone()
    }
}

/// Returns the watch configuration for objects on which faults and verdicts depend.
pub fn watching() -> watcher::Config {
    watcher::Config::default().timeout(WATCH_SECONDS)
}

/// Returns the watch configuration for all other objects. Such a watch is renewed only about every five
/// minutes, so a connection that is lost without an error delays its events by up to that long.
pub fn long_watch() -> watcher::Config {
    watcher::Config::default()
}

/// Returns an object's status, even if the rest of the object cannot be deserialized because its schema is
/// newer than this operator.
pub async fn known_status<K, S>(
    client: &Client,
    object: &Guarded<K>,
    status: impl Fn(&K) -> Option<&S>,
) -> kube::Result<S>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    S: Clone + Default + fmt::Debug + DeserializeOwned,
{
    let found = match &object.0 {
        Ok(object) => status(object).cloned(),
        Err(unreadable) => {
            let meta = &unreadable.metadata;
            let (namespace, name) = (meta.namespace.as_deref(), meta.name.as_deref());
            let kind = ApiResource::erase::<K>(&());
            let api: Api<Object<Value, S>> =
                Api::namespaced_with(client.clone(), namespace.unwrap_or_default(), &kind);
            api.get_opt(name.unwrap_or_default()).await?.and_then(|object| object.status)
        }
    };
    Ok(found.unwrap_or_default())
}

/// The result of writing a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Written {
    Yes,
    /// The object was deleted, or replaced by another one with the same name.
    Gone,
    /// Another writer has changed the field that had an [expected](Expected) value.
    Changed,
}

/// A precondition for a write: the value that a field of the stored object must have.
pub struct Expected {
    /// The location of the field, as a JSON pointer.
    pub path: &'static str,
    /// The required value, or null if the field must be absent.
    pub value: Value,
}

/// Replaces an object's status.
pub async fn write_status<K>(
    api: &Api<K>,
    name: &str,
    uid: &str,
    status: &impl Serialize,
) -> kube::Result<Written>
where
    K: Resource<DynamicType = ()> + Clone,
{
    write_status_if(api, name, uid, None, status).await
}

/// Replaces an object's status if the stored object meets the precondition. The check and the write are
/// atomic.
pub async fn write_status_if<K>(
    api: &Api<K>,
    name: &str,
    uid: &str,
    expected: Option<Expected>,
    status: &impl Serialize,
) -> kube::Result<Written>
where
    K: Resource<DynamicType = ()> + Clone,
{
    // A merge patch would change any object with this name, because the API server ignores the UID in a merge
    // patch of the status.
    let mut patch = vec![json!({ "op": "test", "path": "/metadata/uid", "value": uid })];
    patch.extend(
        expected.iter().map(|field| json!({ "op": "test", "path": field.path, "value": field.value })),
    );
    patch.push(json!({ "op": "add", "path": "/status", "value": status }));
    let url = format!("{}/{name}", api.resource_url());
    let request = http::Request::patch(format!("{url}/status"))
        .header(http::header::CONTENT_TYPE, "application/json-patch+json")
        .body(serde_json::to_vec(&patch).map_err(kube::Error::SerdeError)?)
        .map_err(kube::Error::HttpError)?;
    let client = api.clone().into_client();
    let refusal = match client.request::<IgnoredAny>(request).await {
        Ok(_) => return Ok(Written::Yes),
        Err(kube::Error::Api(status)) if status.code == 404 => return Ok(Written::Gone),
        Err(kube::Error::Api(status)) if status.code == 422 => status,
        Err(error) => return Err(error),
    };
    // The API server answers 422 both for a failed `test` operation and for an invalid status, so the stored
    // object has to show which one it was.
    let request = http::Request::get(url).body(Vec::new()).map_err(kube::Error::HttpError)?;
    let stored: Value = match client.request(request).await {
        Err(kube::Error::Api(status)) if status.code == 404 => return Ok(Written::Gone),
        stored => stored?,
    };
    let field = |path| stored.pointer(path).unwrap_or(&Value::Null);
    if field("/metadata/uid") != uid {
        Ok(Written::Gone)
    } else if expected.is_some_and(|expected| *field(expected.path) != expected.value) {
        Ok(Written::Changed)
    } else {
        Err(kube::Error::Api(refusal))
    }
}

/// Creates a condition whose transition time is the current time.
pub fn condition(
    type_: &str,
    status: impl Into<ConditionStatus>,
    reason: &str,
    message: impl Into<String>,
    generation: Option<i64>,
) -> Condition {
    Condition {
        type_: type_.to_owned(),
        status: status.into(),
        reason: reason.to_owned(),
        message: message.into(),
        last_transition_time: time::now(),
        observed_generation: generation,
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Method, Request, Response};
    use kube::client::Body;
    use netsplit_spec::crd::{Experiment, ExperimentStatus};

    use super::*;

    /// Returns a client for a mock API server that answers every write with `code`, and whose object has the
    /// UID `2`.
    fn refusing(code: u16) -> Client {
        let answer = move |request: Request<Body>| async move {
            let (code, body) = if request.method() == Method::PATCH {
                let status = serde_json::json!({ "kind": "Status", "status": "Failure", "code": code });
                (code, status)
            } else {
                let meta = serde_json::json!({ "name": "e", "namespace": "n", "uid": "2" });
                (
                    200,
                    serde_json::json!({ "kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": meta }),
                )
            };
            let answer = Response::builder().status(code).body(Body::from(body.to_string().into_bytes()));
            Ok::<_, Infallible>(answer.expect("it is an answer"))
        };
        Client::new(tower::service_fn(answer), "default")
    }

    async fn write(code: u16, uid: &str) -> kube::Result<Written> {
        let api: Api<Experiment> = Api::namespaced(refusing(code), "n");
        write_status(&api, "e", uid, &ExperimentStatus::default()).await
    }

    /// If the status were unknown, the operator would write the same refusal again and again.
    #[tokio::test]
    async fn the_status_of_an_object_that_cannot_be_read_is_known() {
        let object = |spec: Value| {
            serde_json::json!({
                "apiVersion": "netsplit.dev/v1alpha1", "kind": "Experiment", "spec": spec,
                "metadata": { "name": "e", "namespace": "n" }, "status": { "phase": "Invalid" },
            })
        };
        let mut newer = object(serde_json::json!({ "testnet": "t" }));
        let answer = newer.to_string().into_bytes();
        newer["status"]["reasons"] = "of a later version".into();
        let client = Client::new(
            tower::service_fn(move |_: Request<Body>| {
                let answer = answer.clone();
                async move { Ok::<_, Infallible>(Response::new(Body::from(answer))) }
            }),
            "default",
        );
        let readable = object(serde_json::json!({ "testnet": "t", "expect": [{ "agreement": {} }] }));
        for (object, is_readable) in [(newer, false), (readable, true)] {
            let object: Guarded<Experiment> = serde_json::from_value(object).unwrap();
            assert_eq!(object.0.is_ok(), is_readable);
            let status = known_status(&client, &object, |object| object.status.as_ref()).await.unwrap();
            assert_eq!(status.phase.as_deref(), Some("Invalid"));
        }
    }

    #[tokio::test]
    async fn another_object_of_the_same_name_is_left_alone() {
        assert_eq!(write(422, "1").await.unwrap(), Written::Gone);
        assert_eq!(write(404, "1").await.unwrap(), Written::Gone);
        // A transient failure or an invalid status does not show that the object is gone.
        for code in [409, 422, 500] {
            assert!(write(code, "2").await.is_err(), "{code}");
        }
        assert_eq!(write(200, "2").await.unwrap(), Written::Yes);
    }
}
