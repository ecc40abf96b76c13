//! Limits the memory that unread responses occupy. The node has to buffer whatever a client has not read yet,
//! so it sends only one large response at a time on each connection.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::{Request, Response};

/// A lock that the calls of one connection share, so that their large responses are sent one after another.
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

    /// Waits until the client has read the previous response, and returns the turn to send the next one.
    pub(crate) async fn next(&self) -> Turn {
        let permit = self.0.clone().acquire_owned().await.expect("the semaphore is never closed");
        Turn { _permit: Arc::new(permit) }
    }
}

/// The permission to send one large response. It is released when its last clone is dropped.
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

/// Attaches a response's [`Turn`] to the bytes of its body, so that the turn is released when the client has
/// read them.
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
