//! Limits unread answers: the node holds what a client has not read yet, so each connection is sent one
//! large answer at a time.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::{Request, Response};

/// Shared by the calls of one connection, whose large answers are sent in turns.
#[derive(Clone, Debug)]
pub struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl Turns {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or_default()
    }

    /// Waits until the client has read the answer before.
    pub(crate) async fn next(&self) -> Turn {
        let permit = self.0.clone().acquire_owned().await.expect("the semaphore is never closed");
        Turn { _permit: Arc::new(permit) }
    }
}

/// Ends with its last clone.
#[derive(Clone, Debug)]
pub(crate) struct Turn {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl Turn {
    pub(crate) fn answer<T>(self, message: T) -> Response<T> {
        let mut answer = Response::new(message);
        answer.extensions_mut().insert(self);
        answer
    }
}

/// Ties the turn of an answer to its bytes: it ends when the client has read them.
pub(crate) fn hold(mut answer: http::Response<Body>) -> http::Response<Body> {
    let Some(turn) = answer.extensions_mut().remove::<Turn>() else { return answer };
    let held = move |bytes| Bytes::from_owner(Held { bytes, _turn: turn.clone() });
    answer.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&held))))
}

struct Held {
    bytes: Bytes,
    _turn: Turn,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
