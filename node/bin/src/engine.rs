//! The thread that owns consensus, chain and log.
//!
//! One input at a time, in the order that the inbox gives. The engine's clock is monotonic and starts with
//! the thread.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netsplit_bft::{Application, Engine, Fatal, Input, LogStorage, Message, Output, RoundState};
use netsplit_net::{Class, Frame, NetEvent, NetHandle, PeerKind};
use netsplit_store::{CheckedSnapshot, Store};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{debug, error, info, warn};

use crate::application::ChainApplication;
use crate::inbox::{Control, Event, Inbox};
use crate::metrics::Metrics;
use crate::proofs::wire::is_proof;

/// Requests of status that may wait; more find the engine busy.
const MAX_CONTROL: usize = 64;
/// A step that takes longer is logged: rounds are about to time out.
const SLOW_STEP: Duration = Duration::from_millis(500);

/// A handle to the engine, which answers between two steps.
#[derive(Clone, Debug)]
pub(crate) struct EngineHandle {
    control: mpsc::Sender<Control>,
    /// See [`Engine::lag`].
    pub lag: watch::Receiver<u64>,
}

impl EngineHandle {
    /// `None` when the engine has stopped or is too busy to answer within a second.
    pub(crate) async fn round_state(&self) -> Option<RoundState> {
        let (reply, answer) = oneshot::channel();
        self.control.try_send(Control::RoundState(reply)).ok()?;
        tokio::time::timeout(Duration::from_secs(1), answer).await.ok()?.ok()
    }

    /// Returns when it is done, or the engine has stopped.
    pub(crate) async fn restore(&self, snapshot: CheckedSnapshot) {
        let (reply, done) = oneshot::channel();
        if self.control.send(Control::Restore(Box::new(snapshot), reply)).await.is_ok() {
            done.await.ok();
        }
    }

    pub(crate) async fn stop(&self) {
        // The engine may have stopped already.
        self.control.send(Control::Stop).await.ok();
    }
}

/// The running thread.
pub(crate) struct EngineThread {
    pub handle: EngineHandle,
    /// Resolves when the thread ends: cleanly, or with what stopped it.
    pub ended: oneshot::Receiver<Result<(), Fatal>>,
    pub thread: JoinHandle<()>,
}

/// What connects the engine's thread to the network and the metrics.
pub(crate) struct Links {
    pub consensus: mpsc::Receiver<NetEvent>,
    pub bulk: mpsc::Receiver<NetEvent>,
    /// For the frames of `bulk` that are not the engine's.
    pub proofs: mpsc::Sender<Frame>,
    pub net: NetHandle,
    pub metrics: Arc<Metrics>,
}

/// Boots the engine on a thread of its own.
pub(crate) fn spawn<S, L>(
    make: impl FnOnce() -> Engine<ChainApplication<S>, L> + Send + 'static,
    links: Links,
    runtime: Handle,
) -> std::io::Result<EngineThread>
where
    S: Store + 'static,
    L: LogStorage + 'static,
{
    let (control, controls) = mpsc::channel(MAX_CONTROL);
    let lag = watch::Sender::new(0);
    let handle = EngineHandle { control, lag: lag.subscribe() };
    let (end, ended) = oneshot::channel();
    let thread = std::thread::Builder::new().name("engine".into()).spawn(move || {
        let Links { consensus, bulk, proofs, net, metrics } = links;
        let inbox = Inbox::new(controls, consensus, bulk, runtime);
        let (engine, start) = (make(), Instant::now());
        let mut driver =
            Driver { engine, proofs, lag, inbox, net, metrics, start, step_entered: start, encoded: None };
        let result = driver.run();
        if let Err(fatal) = &result {
            error!(error = %crate::application::chain_of(fatal), "consensus stopped");
        }
        drop(driver);
        // Without a receiver the process is ending anyway.
        end.send(result).ok();
    })?;
    Ok(EngineThread { handle, ended, thread })
}

struct Driver<S, L> {
    engine: Engine<ChainApplication<S>, L>,
    proofs: mpsc::Sender<Frame>,
    lag: watch::Sender<u64>,
    inbox: Inbox,
    net: NetHandle,
    metrics: Arc<Metrics>,
    start: Instant,
    /// When the round entered its current step.
    step_entered: Instant,
    /// The last message sent: most go to several neighbours.
    encoded: Option<(Message, Bytes)>,
}

impl<S: Store, L: LogStorage> Driver<S, L> {
    fn run(&mut self) -> Result<(), Fatal> {
        let outputs = self.engine.boot(Duration::ZERO)?;
        self.perform(outputs);
        info!(
            height = self.engine.app().height(),
            boot_ms = self.start.elapsed().as_millis(),
            "consensus runs"
        );
        loop {
            match self.inbox.next() {
                // Peers come and go with their consensus connection, not with this one.
                Event::Bulk(NetEvent::PeerUp(_) | NetEvent::PeerDown(_)) => {}
                Event::Bulk(NetEvent::Frame(frame)) if is_proof(&frame.bytes) => {
                    if let Err(error) = self.proofs.try_send(frame) {
                        debug!(%error, "frame of proofs dropped");
                    }
                }
                Event::Consensus(event) | Event::Bulk(event) => self.receive(event)?,
                Event::Timer(id) => self.step(Input::Timer(id))?,
                Event::Tick => {
                    // Round trips change.
                    for peer in self.net.connected() {
                        if self.engine.has_served(&peer) {
                            self.net.commend(&peer);
                        }
                        self.engine.note_round_trip(&peer, self.net.round_trip(&peer));
                    }
                    self.step(Input::Tick)?;
                }
                Event::Control(Control::RoundState(reply)) => {
                    // The caller may be gone.
                    reply.send(self.engine.round_state()).ok();
                }
                Event::Control(Control::Restore(snapshot, _done)) => self.restore(*snapshot)?,
                Event::Control(Control::Stop) | Event::Closed => {
                    info!(height = self.engine.app().height(), "consensus stops");
                    return self.engine.app_mut().sync();
                }
            }
        }
    }

    fn restore(&mut self, snapshot: CheckedSnapshot) -> Result<(), Fatal> {
        let commit = snapshot.last_block().1.clone();
        // Value sync may have been quicker.
        if commit.height > self.engine.app().height() + 1 {
            let validators = self.engine.app_mut().restore(snapshot)?;
            info!(height = commit.height, "snapshot restored");
            let outputs = self.engine.skip_to(self.start.elapsed(), commit, validators)?;
            self.perform(outputs);
        }
        Ok(())
    }

    fn receive(&mut self, event: NetEvent) -> Result<(), Fatal> {
        match event {
            NetEvent::PeerUp(peer) if self.net.kind(&peer) == Some(PeerKind::Light) => Ok(()),
            NetEvent::PeerUp(peer) => {
                self.step(Input::PeerUp(peer))?;
                self.engine.note_round_trip(&peer, self.net.round_trip(&peer));
                Ok(())
            }
            NetEvent::PeerDown(peer) => {
                self.metrics.sessions_lost.inc();
                self.step(Input::PeerDown(peer))
            }
            NetEvent::Frame(frame) => match Message::from_bytes(&frame.bytes) {
                Ok(message) => {
                    self.metrics.messages.with_label_values(&[message.kind()]).inc();
                    self.step(Input::Received { from: frame.peer, message })
                }
                Err(error) => {
                    self.metrics.malformed.inc();
                    debug!(peer = %frame.peer, %error, "frame dropped");
                    Ok(())
                }
            },
        }
    }

    fn step(&mut self, input: Input) -> Result<(), Fatal> {
        let start = Instant::now();
        let before @ (.., step) = self.engine.position();
        let outputs = self.engine.step(start - self.start, input)?;
        if self.engine.position() != before {
            let lasted = start - std::mem::replace(&mut self.step_entered, start);
            self.metrics.round_step.with_label_values(&[step]).observe(lasted.as_secs_f64());
        }
        let took = start.elapsed();
        self.metrics.step.observe(took.as_secs_f64());
        if took > SLOW_STEP {
            warn!(ms = took.as_millis(), "a step of consensus took long");
        }
        self.perform(outputs);
        Ok(())
    }

    fn perform(&mut self, outputs: Vec<Output>) {
        let lag = self.engine.lag();
        self.lag.send_if_modified(|known| std::mem::replace(known, lag) != lag);
        for output in outputs {
            match output {
                Output::Send { to, message: Message::Mute { .. } }
                    if self.net.kind(&to) == Some(PeerKind::Version1) => {}
                Output::Send { to, message } => {
                    if matches!(message, Message::SyncRequest { .. }) {
                        self.metrics.sync_requests.inc();
                    }
                    let class = if message.is_bulk() { Class::Bulk } else { Class::Consensus };
                    let bytes = match &self.encoded {
                        Some((last, bytes)) if *last == message => bytes.clone(),
                        _ => {
                            let bytes = message.to_bytes();
                            self.encoded = Some((message, bytes.clone()));
                            bytes
                        }
                    };
                    if let Err(error) = self.net.send(&to, class, bytes) {
                        self.metrics.dropped(class);
                        debug!(peer = %to, class = class.name(), %error, "message dropped");
                    }
                }
                Output::SetTimer { id, after } => self.inbox.set_timer(id, after),
                Output::Decided { height, id, time_ms } => debug!(height, %id, time_ms, "final"),
                Output::Misbehaved { peer, reason } => {
                    self.metrics.misbehaved(reason);
                    self.net.ban(&peer);
                }
                Output::Evidence(evidence) => {
                    self.metrics.evidence.inc();
                    warn!(?evidence, "a validator signed twice");
                }
            }
        }
        // Do not hold a block's part in memory until the next message.
        self.encoded = None;
    }
}
