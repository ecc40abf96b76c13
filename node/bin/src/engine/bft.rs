//! BFT consensus, in which a fixed or elected set of validators votes on each block.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use netsplit_bft::{Application, Engine, Fatal, Input, LogStorage, Message, Output, RoundState};
use netsplit_chain::CheckedSnapshot;
use netsplit_net::{Class, NetEvent, NetHandle};
use netsplit_proto::node as wire;
use netsplit_store::Store;
use tracing::{debug, info, warn};

use super::stall::StallLog;
use super::{Consensus, Stimulus};
use crate::engine::application::ChainApplication;
use crate::engine::inbox::Inbox;
use netsplit_node_runtime::metrics::Metrics;

/// The number of upcoming heights whose proposers are listed in the node's status.
const FORESEEN: u64 = 64;

pub(crate) struct Bft<S, L> {
    engine: Engine<ChainApplication<S>, L>,
    net: NetHandle,
    metrics: Arc<Metrics>,
    start: Instant,
    /// The time at which the round entered its current step.
    step_entered: Instant,
    /// The last message that was sent, with its encoding. It is cached because most messages go to several
    /// peers.
    encoded: Option<(Message, Bytes)>,
    stalls: StallLog,
}

impl<S: Store, L: LogStorage> Consensus for Bft<S, L> {
    fn handle(&mut self, event: Stimulus, inbox: &mut Inbox) -> Result<(), Fatal> {
        let outputs = match event {
            Stimulus::Boot => self.engine.boot(self.start.elapsed())?,
            Stimulus::Net(event) => self.receive(event)?,
            Stimulus::Timer(id) => self.step(Input::Timer(id))?,
            Stimulus::Tick => {
                for peer in self.net.connected() {
                    if self.engine.has_served(&peer) {
                        self.net.commend(&peer);
                    }
                    self.engine.note_round_trip(&peer, self.net.round_trip(&peer));
                }
                let (height, ..) = self.engine.position();
                if self.stalls.is_due(height, Instant::now()) {
                    self.stalls.write(&self.engine.round_state(), &self.engine.missing_votes());
                }
                self.step(Input::Tick)?
            }
            Stimulus::Restore(snapshot) => self.restore(*snapshot)?,
        };
        self.perform(outputs, inbox);
        inbox.retain_timers(|timer| self.engine.awaits(timer));
        Ok(())
    }

    fn state(&self) -> RoundState {
        self.engine.round_state()
    }

    fn details(&self) -> wire::Status {
        let (height, ..) = self.engine.position();
        let set = self.engine.app().chain.validators(height);
        wire::Status {
            validators: set
                .iter()
                .map(|one| wire::Validator {
                    address: one.address.to_string(),
                    power: one.power,
                    signed_height: Some(self.engine.signed_height(&one.address)),
                })
                .collect(),
            proposers: (height..height + FORESEEN)
                .map(|height| set.proposer_index(height, 0) as u32)
                .collect(),
            ..wire::Status::default()
        }
    }

    fn lag(&self) -> u64 {
        self.engine.lag()
    }
}

impl<S: Store, L: LogStorage> Bft<S, L> {
    pub(crate) fn new(engine: Engine<ChainApplication<S>, L>, net: NetHandle, stalls: StallLog) -> Self {
        let start = Instant::now();
        Self {
            metrics: engine.app().metrics.clone(),
            engine,
            net,
            start,
            step_entered: start,
            encoded: None,
            stalls,
        }
    }

    fn restore(&mut self, snapshot: CheckedSnapshot) -> Result<Vec<Output>, Fatal> {
        let commit = snapshot.last_block().1.clone();
        // Value sync may have caught up while the snapshot was being fetched.
        if commit.height <= self.engine.app().height() + 1 {
            return Ok(Vec::new());
        }
        let validators = self.engine.app_mut().restore(snapshot)?;
        info!(height = commit.height, "snapshot restored");
        self.engine.skip_to(self.start.elapsed(), commit, validators)
    }

    fn receive(&mut self, event: NetEvent) -> Result<Vec<Output>, Fatal> {
        match event {
            NetEvent::PeerUp(peer) => {
                let outputs = self.step(Input::PeerUp(peer));
                self.engine.note_round_trip(&peer, self.net.round_trip(&peer));
                outputs
            }
            NetEvent::PeerDown(peer) => self.step(Input::PeerDown(peer)),
            NetEvent::Frame(frame) => match Message::from_bytes(&frame.bytes) {
                Ok(message) => {
                    self.metrics.messages.with_label_values(&[message.kind()]).inc();
                    self.step(Input::Received { from: frame.peer, message })
                }
                Err(error) => {
                    self.metrics.malformed.inc();
                    debug!(peer = %frame.peer, %error, "frame dropped");
                    Ok(Vec::new())
                }
            },
        }
    }

    fn step(&mut self, input: Input) -> Result<Vec<Output>, Fatal> {
        let start = Instant::now();
        let before @ (.., step) = self.engine.position();
        let outputs = self.engine.step(start - self.start, input)?;
        if self.engine.position() != before {
            let lasted = start - std::mem::replace(&mut self.step_entered, start);
            self.metrics.round_step.with_label_values(&[step]).observe(lasted.as_secs_f64());
        }
        Ok(outputs)
    }

    fn perform(&mut self, outputs: Vec<Output>, inbox: &mut Inbox) {
        for output in outputs {
            match output {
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
                Output::SetTimer { id, after } => inbox.set_timer(id, after),
                Output::Decided { height, id, time_ms } => debug!(height, %id, time_ms, "final"),
                Output::Misbehaved { peer, reason } => {
                    self.metrics.misbehaved(reason);
                    self.net.ban(&peer);
                }
                Output::Evidence(evidence) => {
                    self.metrics.evidence.inc();
                    warn!(?evidence, "a validator signed twice");
                    self.engine.app_mut().evidence.insert(evidence.first.validator, evidence);
                }
            }
        }
        // Clear the cache, so that a block part does not stay in memory until the next message.
        self.encoded = None;
    }
}
