//! The thread that owns the consensus engine, the chain and the consensus log.
//!
//! It handles one input at a time, in the order that the inbox defines. The engine's clock is monotonic and
//! starts with the thread.

pub(crate) mod application;
pub(crate) mod bft;
mod inbox;
pub(crate) mod pow;
pub(crate) mod settings;
pub(crate) mod stall;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use netsplit_bft::{Fatal, RoundState, TimerId};
use netsplit_chain::CheckedSnapshot;
use netsplit_net::{Frame, NetEvent, NetHandle, PeerKind};
use netsplit_proto::node as wire;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{debug, error, info, warn};

use self::inbox::{Event, Inbox};
use netsplit_node_runtime::engine::{Control, EngineHandle};
use netsplit_node_runtime::metrics::Metrics;
use netsplit_node_sync::wire::is_proof;

/// The duration above which a step is logged as slow, because such steps bring rounds close to their
/// timeouts.
const SLOW_STEP: Duration = Duration::from_millis(500);

/// The running thread.
pub(crate) struct EngineThread {
    pub handle: EngineHandle,
    /// Resolves when the thread exits, either with `Ok` or with the error that stopped it.
    pub ended: oneshot::Receiver<Result<(), Fatal>>,
    pub thread: JoinHandle<()>,
}

/// The channels and handles that connect the engine's thread to the network and the metrics.
pub(crate) struct Links {
    pub consensus: mpsc::Receiver<NetEvent>,
    pub bulk: mpsc::Receiver<NetEvent>,
    /// The channel to which frames from `bulk` are forwarded if they belong to the proof protocol and not to
    /// the engine.
    pub proofs: mpsc::Sender<Frame>,
    pub net: NetHandle,
    pub metrics: Arc<Metrics>,
}

/// A consensus algorithm, which decides the chain's blocks. All algorithms share the ledger, the store, the
/// mempool, the relay and the API.
pub(crate) trait Consensus {
    fn handle(&mut self, event: Stimulus, inbox: &mut Inbox) -> Result<(), Fatal>;

    fn state(&self) -> RoundState;

    /// Returns the algorithm's own fields of the node's status, in addition to those in [`Self::state`].
    fn details(&self) -> wire::Status;

    /// Returns the number of blocks by which a peer has proven to be ahead of this node.
    fn lag(&self) -> u64 {
        0
    }
}

pub(crate) enum Stimulus {
    Boot,
    Net(NetEvent),
    Timer(TimerId),
    /// The tick that occurs once a second.
    Tick,
    Restore(Box<CheckedSnapshot>),
}

/// Starts the consensus algorithm on a dedicated thread.
pub(crate) fn spawn<C: Consensus>(
    make: impl FnOnce() -> Result<C, Fatal> + Send + 'static,
    links: Links,
) -> std::io::Result<EngineThread> {
    let (end, ended) = oneshot::channel();
    let (lag, lags) = watch::channel(0);
    let (handle, controls) = EngineHandle::new(lags);
    let Links { consensus, bulk, proofs, net, metrics } = links;
    let thread = std::thread::Builder::new().name("engine".into()).spawn(move || {
        let mut driver = Driver { inbox: Inbox::new(controls, consensus, bulk), proofs, net, metrics, lag };
        let result = make().and_then(|consensus| driver.run(consensus));
        if let Err(fatal) = &result {
            error!(error = %netsplit_core::error_chain(fatal), "consensus stopped");
        }
        // If the receiver is gone, the process is exiting anyway.
        end.send(result).ok();
    })?;
    Ok(EngineThread { handle, ended, thread })
}

struct Driver {
    inbox: Inbox,
    proofs: mpsc::Sender<Frame>,
    net: NetHandle,
    metrics: Arc<Metrics>,
    lag: watch::Sender<u64>,
}

impl Driver {
    fn run(&mut self, mut consensus: impl Consensus) -> Result<(), Fatal> {
        let start = Instant::now();
        consensus.handle(Stimulus::Boot, &mut self.inbox)?;
        info!(height = consensus.state().height - 1, boot_ms = start.elapsed().as_millis(), "consensus runs");
        loop {
            match self.inbox.next() {
                // Only the consensus connection determines whether a peer is up or down.
                Event::Bulk(NetEvent::PeerUp(_) | NetEvent::PeerDown(_)) => {}
                Event::Consensus(NetEvent::PeerUp(peer)) if self.net.kind(&peer) == Some(PeerKind::Light) => {
                }
                Event::Bulk(NetEvent::Frame(frame)) if is_proof(&frame.bytes) => {
                    if let Err(error) = self.proofs.try_send(frame) {
                        debug!(%error, "frame of proofs dropped");
                    }
                }
                Event::Consensus(event) | Event::Bulk(event) => {
                    self.metrics.sessions_lost.inc_by(matches!(event, NetEvent::PeerDown(_)).into());
                    self.step(&mut consensus, Stimulus::Net(event))?;
                }
                Event::Timer(id) => self.step(&mut consensus, Stimulus::Timer(id))?,
                Event::Tick => self.step(&mut consensus, Stimulus::Tick)?,
                // The caller may be gone.
                Event::Control(Control::RoundState(reply)) => {
                    reply.send(consensus.state()).ok();
                }
                Event::Control(Control::Details(reply)) => {
                    reply.send((consensus.state(), consensus.details())).ok();
                }
                Event::Control(Control::Restore(snapshot, _done)) => {
                    self.step(&mut consensus, Stimulus::Restore(snapshot))?;
                }
                Event::Control(Control::Stop) | Event::Closed => {
                    info!(height = consensus.state().height - 1, "consensus stops");
                    return Ok(());
                }
            }
        }
    }

    fn step(&mut self, consensus: &mut impl Consensus, event: Stimulus) -> Result<(), Fatal> {
        let start = Instant::now();
        consensus.handle(event, &mut self.inbox)?;
        let took = start.elapsed();
        let lag = consensus.lag();
        self.metrics.step.observe(took.as_secs_f64());
        if took > SLOW_STEP {
            warn!(ms = took.as_millis(), "a step of consensus took long");
        }
        self.lag.send_if_modified(|known| std::mem::replace(known, lag) != lag);
        Ok(())
    }
}
