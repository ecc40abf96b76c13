//! Makes calls to the sandbox. Each call has an id, which its answer repeats. A call is cancelled when its
//! caller drops it.

use std::{
    collections::HashMap,
    io,
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use netsplit_backend::{BackendError, rpc::Channel};
use netsplit_links::frame::{self, Assembly};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::wire::{Failure, FromSandbox, Request, Response, ToSandbox};

/// The maximum number of calls that may wait for an answer at the same time.
const MAX_CALLS: usize = 4_096;

#[derive(Debug)]
pub(super) struct Client {
    channel: Channel,
    calls: Mutex<Calls>,
    next_id: AtomicU64,
    /// A description of the sandbox's exit, or `None` while it is running.
    gone: watch::Receiver<Option<String>>,
}

#[derive(Debug, Default)]
struct Calls {
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    closed: bool,
}

type Answer = (Result<Response, Failure>, Vec<OwnedFd>);

pub(super) fn io_error(what: impl Into<String>) -> impl FnOnce(io::Error) -> BackendError {
    let what = what.into();
    move |source| BackendError::Io { what, source }
}

impl Client {
    pub(super) fn new(channel: Channel, gone: watch::Receiver<Option<String>>) -> Self {
        Self { channel, calls: Mutex::default(), next_id: AtomicU64::new(1), gone }
    }

    /// Returns a receiver that gets a description of the sandbox's exit.
    pub(super) fn gone(&self) -> watch::Receiver<Option<String>> {
        self.gone.clone()
    }

    /// Passes answers to their callers until the sandbox is gone.
    pub(super) async fn read(self: Arc<Self>, mut assembly: Assembly) {
        while let Ok(Some(frame)) = self.channel.receive(&mut assembly).await {
            let Ok(FromSandbox { id, result }) = frame::decode(&frame.bytes) else { break };
            let waiting = self.calls.lock().waiting.remove(&id);
            if let Some(waiting) = waiting {
                // If the caller has cancelled the call, the descriptors are closed when the answer is
                // dropped.
                drop(waiting.send((result, frame.fds)));
            }
        }
        let mut calls = self.calls.lock();
        calls.closed = true;
        calls.waiting.clear();
    }

    pub(super) async fn call(
        self: &Arc<Self>,
        request: Request,
        fds: Vec<OwnedFd>,
    ) -> Result<(Response, Vec<OwnedFd>), BackendError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        {
            let mut calls = self.calls.lock();
            if calls.closed {
                return Err(self.lost());
            }
            if calls.waiting.len() >= MAX_CALLS {
                return Err(BackendError::Failed(format!("{MAX_CALLS} calls are waiting already")));
            }
            calls.waiting.insert(id, answer);
        }
        let mut guard = CancelGuard { client: Arc::clone(self), id, armed: true };
        let bytes = frame::encode(&ToSandbox::Call { id, request })
            .map_err(|error| BackendError::Failed(format!("cannot write the request: {error}")))?;
        let client = Arc::clone(self);
        // A separate task sends the request, so that a cancelled call cannot send half a message.
        tokio::spawn(async move { client.channel.send(&bytes, &fds).await })
            .await
            .map_err(|error| {
                BackendError::Failed(format!("the task that sends the request failed: {error}"))
            })?
            .map_err(|error| match error.kind() {
                io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => self.lost(),
                _ => io_error("write to the sandbox")(error),
            })?;
        let answered = answered.await;
        guard.armed = false;
        let (result, fds) = answered.map_err(|_| self.lost())?;
        Ok((result.map_err(failure)?, fds))
    }

    fn lost(&self) -> BackendError {
        let reason = self.gone.borrow().clone();
        BackendError::Gone(reason.unwrap_or_else(|| "the sandbox closed its socket".to_owned()))
    }
}

/// Cancels the call in the sandbox when the caller drops it.
struct CancelGuard {
    client: Arc<Client>,
    id: u64,
    armed: bool,
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        if !self.armed || self.client.calls.lock().waiting.remove(&self.id).is_none() {
            return;
        }
        let (client, id) = (Arc::clone(&self.client), self.id);
        // If there is no runtime, the backend is being dropped, which ends the call as well.
        if let (Ok(runtime), Ok(bytes)) =
            (tokio::runtime::Handle::try_current(), frame::encode(&ToSandbox::Cancel { id }))
        {
            runtime.spawn(async move { client.channel.send(&bytes, &[]).await });
        }
    }
}

fn failure(failure: Failure) -> BackendError {
    match failure {
        Failure::UnknownNode(node) => BackendError::UnknownNode(node),
        Failure::Invalid(sentence) => BackendError::Invalid(sentence),
        Failure::Failed(sentence) => BackendError::Failed(sentence),
        Failure::Connect(errno) => {
            BackendError::Io { what: "connect".to_owned(), source: io::Error::from_raw_os_error(errno) }
        }
    }
}

pub(super) fn unexpected(response: &Response) -> BackendError {
    BackendError::Failed(format!("the sandbox sent an unexpected answer: {response:?}"))
}
