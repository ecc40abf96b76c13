//! The handle through which the other parts of a node reach the thread that owns consensus, the chain and the
//! log.

use std::time::Duration;

use netsplit_bft::RoundState;
use netsplit_chain::CheckedSnapshot;
use netsplit_proto::node as wire;
use tokio::sync::{mpsc, oneshot, watch};

/// The maximum number of requests that wait for the engine. Further status requests find the engine busy.
const MAX_CONTROL: usize = 64;

/// A request to the engine from another part of the node.
#[derive(Debug)]
pub enum Control {
    RoundState(oneshot::Sender<RoundState>),
    Details(oneshot::Sender<(RoundState, wire::Status)>),
    Restore(Box<CheckedSnapshot>, oneshot::Sender<()>),
    Stop,
}

/// A handle to the engine, which answers between two steps.
#[derive(Clone, Debug)]
pub struct EngineHandle {
    control: mpsc::Sender<Control>,
    /// The number of blocks by which a peer has proven to be ahead of this node.
    pub lag: watch::Receiver<u64>,
}

impl EngineHandle {
    /// Creates a handle, and the receiver from which the engine reads its requests.
    pub fn new(lag: watch::Receiver<u64>) -> (Self, mpsc::Receiver<Control>) {
        let (control, controls) = mpsc::channel(MAX_CONTROL);
        (Self { control, lag }, controls)
    }

    /// Returns the state of the current round, or `None` if the engine has stopped or is too busy to answer
    /// within a second.
    pub async fn round_state(&self) -> Option<RoundState> {
        self.ask(Control::RoundState).await
    }

    /// Returns the same as [`Self::round_state`], together with the engine's part of the node's status.
    pub async fn details(&self) -> Option<(RoundState, wire::Status)> {
        self.ask(Control::Details).await
    }

    async fn ask<T>(&self, question: fn(oneshot::Sender<T>) -> Control) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.control.try_send(question(reply)).ok()?;
        tokio::time::timeout(Duration::from_secs(1), answer).await.ok()?.ok()
    }

    /// Asks the engine to restore a snapshot, and waits until it has done so or has stopped.
    pub async fn restore(&self, snapshot: CheckedSnapshot) {
        let (reply, done) = oneshot::channel();
        if self.control.send(Control::Restore(Box::new(snapshot), reply)).await.is_ok() {
            done.await.ok();
        }
    }

    /// Asks the engine to stop, and does not wait for that.
    pub async fn stop(&self) {
        // The engine may have stopped already.
        self.control.send(Control::Stop).await.ok();
    }
}
