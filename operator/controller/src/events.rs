//! Events about objects, for people.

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

/// An event that is repeated within this time is counted, not published anew.
const SAME_EVENT_WITHIN: Duration = Duration::from_mins(6);

pub struct Events {
    client: Client,
    reporter: Reporter,
    /// By note, and when each was last used. A recorder merges the events of one object that have one reason,
    /// and keeps the first note only: each note needs its own recorder.
    recorders: Mutex<HashMap<String, (Instant, Recorder)>>,
}

impl Events {
    /// `pod` is the operator that reports.
    pub fn new(client: Client, pod: String) -> Self {
        let reporter = Reporter { controller: "netsplit-operator".to_owned(), instance: Some(pod) };
        Self { client, reporter, recorders: Mutex::default() }
    }

    /// A failure is only logged.
    pub async fn tell(&self, object: &ObjectReference, type_: EventType, reason: &str, note: String) {
        let note = if note.len() > 1_000 { note.chars().take(900).collect() } else { note };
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
        // An API server that accepts everything.
        let answer = move |request: Request<Body>| {
            seen.lock().push(request.method().clone());
            async { Ok::<_, Infallible>(Response::new(Body::from(br#"{"metadata":{"name":"e"}}"#.to_vec()))) }
        };
        let events = Events::new(Client::new(tower::service_fn(answer), "n"), "operator-0".to_owned());
        let object = ObjectReference { name: Some("net".to_owned()), ..ObjectReference::default() };
        for note in ["the Service was changed", "the ConfigMap was changed", "the Service was changed"] {
            events.tell(&object, EventType::Warning, "PutBack", note.to_owned()).await;
        }
        assert_eq!(*written.lock(), [Method::POST, Method::POST, Method::PATCH]);
    }
}
