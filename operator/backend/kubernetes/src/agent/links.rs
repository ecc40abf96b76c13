//! The thread that owns the kernel's rules and the probes.

use std::io;

use netsplit_backend::rpc::Caller;
use netsplit_host::error_chain;
use netsplit_links::{
    frame,
    pod::{self, PodAgent, Request, Response},
};
use tokio::sync::oneshot;

/// Sends requests to the thread, one at a time.
#[derive(Debug)]
pub(super) struct Links(Caller);

#[derive(Debug)]
pub(super) enum StartError {
    /// The kernel or the container does not allow links to be cut, and the message says why.
    Unable(String),
    Thread(io::Error),
}

impl Links {
    /// Starts the thread. If links can be cut but not shaped here, this also returns the reason.
    pub(super) async fn start(options: pod::Options) -> Result<(Self, Option<String>), StartError> {
        let (ours, theirs) = frame::pair().map_err(StartError::Thread)?;
        let (opened, open) = oneshot::channel();
        let work = move || match PodAgent::open(options) {
            Ok(agent) => {
                drop(opened.send(Ok(agent.cannot_shape().map(str::to_owned))));
                // After an error, the other end notices that the socket is closed.
                if let Err(error) = agent.run(&theirs) {
                    tracing::error!(error = error_chain(&error), "the link agent's thread ends");
                }
            }
            Err(error) => drop(opened.send(Err(error_chain(&error)))),
        };
        std::thread::Builder::new().name("links".to_owned()).spawn(work).map_err(StartError::Thread)?;
        let cannot_shape = match open.await {
            Ok(Ok(cannot_shape)) => cannot_shape,
            Ok(Err(why)) => return Err(StartError::Unable(why)),
            Err(_) => return Err(StartError::Unable("its thread ended at once".to_owned())),
        };
        let caller = Caller::new(ours).map_err(StartError::Thread)?;
        Ok((Self(caller), cannot_shape))
    }

    /// Sends a request to the thread; an error means that the thread has ended.
    pub(super) async fn ask(&mut self, request: &Request) -> Result<Response, String> {
        self.0.ask(request, &[]).await
    }
}
