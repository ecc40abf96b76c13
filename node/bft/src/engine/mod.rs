//! The engine: one step takes an input, runs the core until it has no more effects, makes the log durable,
//! and only then returns what may leave the node.

mod bodies;
mod boot;
mod decide;
mod effects;
mod follow;
mod receive;
mod round_state;
mod status;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fmt;
use std::time::Duration;

use malachitebft_core_consensus::r#gen::{CoResult, Gen};
use malachitebft_core_consensus::{Input as CoreInput, Params, Resume, State, handle};
use malachitebft_core_types::{
    NilOrVal, ThresholdParams, Timeout, ValuePayload, VoteExtensionPolicy, VoteType,
};
use netsplit_core::{Address, Commit, Domain, Hash, Height, SecretKey, ValidatorSet};

pub use self::round_state::RoundState;
pub use self::status::MissingVotes;
use crate::bodies::Bodies;
use crate::certificates::Checker;
use crate::context::{Addr, At, Ctx, Members};
use crate::gossip::{Gossip, Peer};
use crate::guard::Guard;
use crate::io::{Input, Output, PeerId};
use crate::message::limits;
use crate::mutes::Mutes;
use crate::pool::Pool;
use crate::search::Searches;
use crate::slowdown::Slowdown;
use crate::sync::Sync;
use crate::timers::{Purpose, Timers};
use crate::wal::Log;
use crate::{Application, EngineConfig, Fatal, LogStorage};

type Core = State<Ctx>;

/// The consensus engine of one node. It consists of Malachite's core, the core's host, the application and
/// the log.
pub struct Engine<A, L> {
    core: Core,
    host: Host<A, L>,
    /// Whether the engine refuses inputs. It is set while an input is handled, so an error leaves it set for
    /// good.
    stopped: bool,
    booted: bool,
}

/// All of the engine's state except the core. The core's effects are performed on it.
struct Host<A, L> {
    config: EngineConfig,
    address: Address,
    app: A,
    log: Log<L>,
    members: Members,
    /// The validators of the next height, once this one is decided.
    next_members: Option<Members>,
    last_commit: Commit,
    /// See [`Engine::signed_height`]. Only verified signatures of validators add an entry.
    signed_heights: BTreeMap<Address, Height>,
    /// The height of the highest block that a neighbour has proven to be final by sending its commit.
    proven_height: Height,
    /// The time at which the last height was decided by votes or by a pushed decision. It is `None` after
    /// value sync and after a start.
    decided_at: Option<Duration>,
    /// The time at which the last height was decided by any means, including value sync.
    advanced_at: Option<Duration>,
    now: Duration,
    timers: Timers,
    /// Inputs for the core that arose while it was busy.
    queue: VecDeque<CoreInput<Ctx>>,
    outputs: Vec<Output>,
    gossip: Gossip,
    mutes: Mutes,
    searches: Searches,
    slowdown: Slowdown,
    /// The validators of `last_commit`; `None` after a start or a snapshot.
    last_members: Option<Members>,
    /// Whether this step sends a message that this node signed, in which case the log must be synced first.
    must_sync: bool,
    pool: Pool,
    bodies: Bodies,
    sync: Sync,
    guard: Guard,
    /// The hashes of the records being replayed. The core asks to log these again, and only new records must
    /// be written.
    replaying: Option<HashSet<Hash>>,
    /// The height and round for which the core is waiting for a block to propose.
    build: Option<(Height, u32)>,
    /// The time at which this node saw the proposal of the previous block.
    previous_proposal: Option<Duration>,
    /// Whether the certificate that is being fed to the core has already been checked.
    certificate_checked: bool,
    /// The height and round that the core has just entered. The round's proposals may have arrived earlier.
    round_started: Option<(Height, u32)>,
}

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Creates an engine without changing the log or the application. Call [`Self::boot`] to start it.
    pub fn new(config: EngineConfig, app: A, log: L) -> Self {
        // A full node needs an address that no validator has.
        let unused =
            || SecretKey::from_seed(*Hash::of(Domain::Seed, b"a node without a validator key").as_bytes());
        let address = config.validator_key.clone().unwrap_or_else(unused).public();
        let members = Members::new(config.validators.clone());
        let core = new_core(address, app.height() + 1, members.clone());
        let last_commit = Commit::genesis(config.chain_id);
        let gossip = Gossip::new(config.mutations.no_reexchange);
        let host = Host {
            address,
            app,
            log: Log::new(log, config.chain_id),
            members,
            next_members: None,
            last_commit,
            signed_heights: BTreeMap::new(),
            proven_height: 0,
            decided_at: None,
            advanced_at: None,
            now: Duration::ZERO,
            timers: Timers::default(),
            queue: VecDeque::new(),
            outputs: Vec::new(),
            gossip,
            mutes: Mutes::new(config.validator_key.is_none() && !config.takes_all_votes),
            searches: Searches::default(),
            slowdown: Slowdown::new(config.block_time),
            last_members: None,
            must_sync: false,
            pool: Pool::default(),
            bodies: Bodies::default(),
            sync: Sync::new(config.seed),
            guard: Guard::default(),
            replaying: None,
            build: None,
            previous_proposal: None,
            certificate_checked: false,
            round_started: None,
            config,
        };
        Self { core, host, stopped: false, booted: false }
    }

    /// Starts the engine, or restarts it from the log. Call this once, before any [`Self::step`].
    pub fn boot(&mut self, now: Duration) -> Result<Vec<Output>, Fatal> {
        self.begin(now)?;
        self.replay()?;
        self.booted = true;
        self.settle()
    }

    /// Handles one input. The outputs must be performed in order. Everything that they reveal is already
    /// durable.
    pub fn step(&mut self, now: Duration, input: Input) -> Result<Vec<Output>, Fatal> {
        self.begin(now)?;
        if !self.booted {
            return Err(Fatal::Stopped);
        }
        match input {
            Input::PeerUp(peer) => {
                self.host.peer_gone(&peer);
                self.host.gossip.up(peer, now);
                self.send_status(peer, true);
                self.host.send_mutes();
            }
            Input::PeerDown(peer) => self.host.peer_gone(&peer),
            Input::Received { from, message } => self.receive(from, message)?,
            Input::Timer(id) => {
                if let Some(purpose) = self.host.timers.take(id) {
                    self.elapsed(purpose)?;
                }
            }
            Input::Tick => self.host.gossip.tick(),
        }
        self.settle()
    }

    /// Continues after the application has durably restored a snapshot. `commit` is the commit that decided
    /// the snapshot's block.
    pub fn skip_to(
        &mut self,
        now: Duration,
        commit: Commit,
        next: ValidatorSet,
    ) -> Result<Vec<Output>, Fatal> {
        self.begin(now)?;
        let (host, height) = (&mut self.host, commit.height + 1);
        host.log.rotate(height)?;
        host.last_members = None;
        (host.last_commit, host.next_members, host.decided_at) = (commit, Some(Members::new(next)), None);
        self.start_height(height)?;
        self.settle()
    }

    /// Returns the number of blocks by which a neighbour has proven to be ahead of this node.
    pub fn lag(&self) -> u64 {
        (self.host.proven_height + 1).saturating_sub(self.height())
    }

    /// Sets the measured round-trip time to a neighbour. It is added to the time that the neighbour's answers
    /// may take.
    pub fn note_round_trip(&mut self, peer: &PeerId, round_trip: Duration) {
        if let Some(peer) = self.host.gossip.get_mut(peer) {
            peer.round_trip = round_trip;
        }
    }

    /// Returns whether a neighbour has delivered a valid vote or a decided block in its current session.
    pub fn has_served(&self, peer: &PeerId) -> bool {
        self.host.gossip.get(peer).is_some_and(|peer| peer.has_served)
    }

    /// Returns whether the timer is still pending. A timer that was cancelled or replaced has no effect when
    /// it fires.
    pub fn awaits(&self, timer: crate::TimerId) -> bool {
        self.host.timers.is_pending(timer)
    }

    pub fn app(&self) -> &A {
        &self.host.app
    }

    pub fn app_mut(&mut self) -> &mut A {
        &mut self.host.app
    }

    /// Returns the log's storage, for tests and metrics.
    pub fn log_storage(&self) -> &L {
        self.host.log.storage()
    }

    fn height(&self) -> Height {
        self.core.height().0
    }

    fn begin(&mut self, now: Duration) -> Result<(), Fatal> {
        if std::mem::replace(&mut self.stopped, true) {
            return Err(Fatal::Stopped);
        }
        self.host.now = self.host.now.max(now);
        Ok(())
    }

    fn elapsed(&mut self, purpose: Purpose) -> Result<(), Fatal> {
        match purpose {
            Purpose::Core(timeout) => self.host.queue.push_back(CoreInput::TimeoutElapsed(timeout)),
            Purpose::Build(height, round) => self.propose(height, round)?,
            Purpose::Status => {
                self.send_status_if_late();
                self.request_blocks();
            }
            Purpose::Body(height, id) => self.host.body_overdue(height, id),
            Purpose::Sync => {
                self.host.sync.expire(self.host.now);
                self.request_blocks();
            }
            Purpose::Continue => {}
        }
        Ok(())
    }

    /// Runs until nothing is left to do, makes it durable, and returns the outputs.
    fn settle(&mut self) -> Result<Vec<Output>, Fatal> {
        let height = self.height();
        let mut synced_blocks = 0;
        loop {
            while let Some(input) = self.host.queue.pop_front() {
                self.feed(input)?;
            }
            if let Some((height, round)) = self.host.round_started.take() {
                self.seek_round(height, round);
                continue;
            }
            if self.accept_refused()? || self.end_hopeless_wait() {
                continue;
            }
            if self.host.sync.is_ready(self.height()) {
                if synced_blocks == decide::SYNCED_PER_STEP {
                    self.host.set_timer(Purpose::Continue, Duration::ZERO);
                    break;
                }
                synced_blocks += 1;
                self.apply_synced()?;
                continue;
            }
            break;
        }
        if self.host.must_sync {
            self.host.log.sync()?;
            self.host.must_sync = false;
        }
        let mut outputs = std::mem::take(&mut self.host.outputs);
        self.host.gossip.release(&mut outputs);
        // Prune only after the release, because the step's last messages may belong to the height that it has
        // ended.
        if self.height() > height {
            self.host.gossip.prune(self.height());
        }
        self.stopped = false;
        Ok(outputs)
    }

    fn feed(&mut self, input: CoreInput<Ctx>) -> Result<(), Fatal> {
        match input {
            CoreInput::StartHeight(height, ..) => self.start_height(height.0),
            input => self.run(input),
        }
    }

    /// Runs the core on one input.
    ///
    /// The core's own macro for this resumes with `Continue` when an effect fails, so a vote would be
    /// published although its log entry was not synced. This function drives the generator manually instead.
    /// An error drops the generator halfway, and `stopped` ensures that the core's state is never used again.
    fn run(&mut self, input: CoreInput<Ctx>) -> Result<(), Fatal> {
        let (core, host) = (&mut self.core, &mut self.host);
        let mut generator = Gen::new(|co| handle(co, core, &(), input));
        let mut result = generator.resume_with(Resume::Start);
        loop {
            match result {
                CoResult::Yielded(effect) => {
                    let answer = host.perform(effect)?;
                    result = generator.resume_with(answer);
                }
                CoResult::Complete(Ok(())) => return Ok(()),
                CoResult::Complete(Err(error)) => return Err(Fatal::Consensus(error.to_string())),
            }
        }
    }

    /// Ends the wait for votes that can no longer change the result, because even all missing votes together
    /// would not give any block a quorum. Returns whether it ended a wait. After a partition, this lets both
    /// halves reach the next round at the speed of the network, without waiting for their timeouts.
    fn end_hopeless_wait(&mut self) -> bool {
        let round = self.core.driver.round();
        let Some(votes) = self.core.driver.votes().per_round(round) else { return false };
        let set = &self.host.members.set;
        for (kind, timeout) in
            [(VoteType::Prevote, Timeout::prevote(round)), (VoteType::Precommit, Timeout::precommit(round))]
        {
            if !self.host.timers.is_set(Purpose::Core(timeout)) {
                continue;
            }
            let missing = set.total_power() - votes.votes().weight_sum(kind).min(set.total_power());
            let best = votes
                .received_votes()
                .iter()
                .filter(|vote| vote.kind == kind)
                .filter_map(|vote| match &vote.ballot {
                    NilOrVal::Nil => None,
                    block @ NilOrVal::Val(_) => Some(votes.votes().get_weight(kind, block)),
                })
                .max()
                .unwrap_or(0);
            if best + missing < set.quorum() {
                self.host.timers.cancel(Purpose::Core(timeout));
                self.host.queue.push_back(CoreInput::TimeoutElapsed(timeout));
                return true;
            }
        }
        false
    }
}

impl<A: Application, L: LogStorage> Host<A, L> {
    fn set_timer(&mut self, purpose: Purpose, after: Duration) {
        self.timers.set(purpose, after, &mut self.outputs);
    }

    /// Returns the shortest round-trip time within which this node reaches enough neighbours to form a quorum
    /// with them. If they cannot form one, it returns that of the farthest neighbouring validator. A single
    /// distant validator adds nothing, because the others decide without it.
    fn reach(&self) -> Duration {
        let set = &self.members.set;
        let power = |address: &Address| set.get(address).map_or(0, |validator| validator.power);
        let neighbour = |peer: &Peer| Some((peer.round_trip, power(&peer.validator?)));
        let mut neighbours: Vec<_> = self.gossip.iter().filter_map(|(_, peer)| neighbour(peer)).collect();
        neighbours.sort_unstable();
        let (mut reached, mut farthest) = (power(&self.address), Duration::ZERO);
        for (round_trip, power) in neighbours.into_iter().filter(|(_, power)| *power > 0) {
            if reached >= set.quorum() {
                break;
            }
            reached += power;
            farthest = round_trip;
        }
        farthest
    }

    /// Returns how long an answer to a sync request may take.
    fn sync_timeout(&self) -> Duration {
        let farthest = self.gossip.iter().map(|(_, peer)| peer.round_trip).max().unwrap_or_default();
        self.config.timeouts.sync + farthest
    }

    fn checker(&self) -> Checker<'_> {
        Checker {
            chain_id: &self.config.chain_id,
            set: &self.members.set,
            verifier: &*self.config.verifier,
            pool: &self.pool,
        }
    }

    /// Returns whether the validators of the current height have signed the commit.
    fn is_proof(&self, commit: &Commit) -> bool {
        self.config.mutations.no_certificate_check || self.checker().commit(commit).is_ok()
    }

    fn blame(&mut self, peer: PeerId, reason: crate::Misbehaviour) {
        tracing::warn!(%peer, reason = reason.label(), "peer misbehaved");
        self.outputs.push(Output::Misbehaved { peer, reason });
    }

    fn peer_gone(&mut self, peer: &PeerId) {
        self.gossip.down(peer);
        self.bodies.gone(peer);
        self.sync.gone(peer);
        self.mutes.gone(peer, self.app.height() + 1);
        self.send_mutes();
    }

    fn send_mutes(&mut self) {
        for (peer, mute) in self.mutes.take_news(&self.gossip, self.app.height() + 1) {
            self.gossip.direct(peer, mute);
        }
    }

    /// Returns the input that starts a height. `target_time` stays `None`, because the core would otherwise
    /// read the real clock. The proposer enforces the block interval instead.
    fn start_input(&self, height: Height) -> CoreInput<Ctx> {
        CoreInput::StartHeight(At(height), self.members.clone(), false, None, VoteExtensionPolicy::Disabled)
    }
}

/// Creates the core. It uses `ProposalAndParts`, because with `ProposalOnly` the core treats every proposal
/// as valid without a check.
fn new_core(address: Address, height: Height, members: Members) -> Core {
    let params = Params {
        address: Addr(address),
        threshold_params: ThresholdParams::default(),
        value_payload: ValuePayload::ProposalAndParts,
        enabled: true,
    };
    // Messages of later heights wait in this crate's own pools, so the core's queue stays empty.
    State::new(Ctx, At(height), members, params, 2, 2 * limits::VALIDATORS)
}

impl<A, L> fmt::Debug for Engine<A, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("height", &self.core.height().0)
            .field("round", &self.core.round().as_i64())
            .field("config", &self.host.config)
            .finish_non_exhaustive()
    }
}
