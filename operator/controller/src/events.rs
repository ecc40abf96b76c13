//! Publishes Kubernetes events about testnets and experiments.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Client,
    runtime::events::{Event, EventType, Recorder, Reporter},
};
use parking_lot::Mutex;

/// The window in which a repeated event increases the count of the existing one instead of being published
/// again.
const SAME_EVENT_WITHIN: Duration = Duration::from_mins(6);

pub struct Events {
    client: Client,
    reporter: Reporter,
    /// A recorder for each note, with the time at which it was last used. Each note needs its own recorder,
    /// because a recorder merges an object's events that have the same reason, and keeps only the first note.
    recorders: Mutex<HashMap<String, (Instant, Recorder)>>,
}

impl Events {
    /// Creates a publisher that names the operator pod `pod` as the source of its events.
    pub fn new(client: Client, pod: String) -> Self {
        let reporter = Reporter { controller: "netsplit-operator".to_owned(), instance: Some(pod) };
        Self { client, reporter, recorders: Mutex::default() }
    }

    /// Publishes an event. A failure is logged, and otherwise ignored.
    pub async fn publish(&self, object: &ObjectReference, type_: EventType, reason: &str, mut note: String) {
        // The API server refuses a note of more than 1,024 bytes.
        note.truncate(note.floor_char_boundary(1_000));
        let recorder = self.recorder(&note);
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(note),
            action: "Reconcile".to_owned(),
            secondary: None,
        };
        if let Err(error) = recorder.publish(&event, object).await {
            tracing::warn!(%error, reason, "cannot publish an event");
        }
    }

    fn recorder(&self, note: &str) -> Recorder {
        let mut recorders = self.recorders.lock();
        recorders.retain(|_, (needed, _)| needed.elapsed() < SAME_EVENT_WITHIN);
        let new = || Recorder::new(self.client.clone(), self.reporter.clone());
        let (needed, recorder) = recorders.entry(note.to_owned()).or_insert_with(|| (Instant::now(), new()));
        *needed = Instant::now();
        recorder.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, sync::Arc};

    use http::{Method, Request, Response};
    use kube::client::Body;

    use super::*;

    #[tokio::test]
    async fn events_that_differ_only_in_their_note_are_separate() {
        let written: Arc<Mutex<Vec<Method>>> = Arc::default();
        let seen = Arc::clone(&written);
        // This mock API server accepts every request.
        let answer = move |request: Request<Body>| {
            seen.lock().push(request.method().clone());
            async { Ok::<_, Infallible>(Response::new(Body::from(br#"{"metadata":{"name":"e"}}"#.to_vec()))) }
        };
        let events = Events::new(Client::new(tower::service_fn(answer), "n"), "operator-0".to_owned());
        let object = ObjectReference { name: Some("net".to_owned()), ..ObjectReference::default() };
        for note in ["the Service was changed", "the ConfigMap was changed", "the Service was changed"] {
            events.publish(&object, EventType::Warning, "PutBack", note.to_owned()).await;
        }
        assert_eq!(*written.lock(), [Method::POST, Method::POST, Method::PATCH]);
    }
}
