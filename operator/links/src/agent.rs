//! The link agent on one machine: a process with a single event loop.
//!
//! The agent runs in the hub namespace. It receives requests from its supervisor over a [`crate::frame`]
//! socket, answers them in order, and exits when that socket is closed. It never renews a lease by itself, so
//! a cut expires when the supervisor stops renewing it.
//!
//! If the agent is restarted, the supervisor sends the nodes and the desired cuts again. The new agent's
//! first transaction replaces the table that the earlier agent left in the kernel.

use std::{
    io,
    net::IpAddr,
    os::fd::{AsFd, OwnedFd},
    time::{Duration, Instant},
};

use netsplit_host::error_chain;
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};
use serde::{Deserialize, Serialize};

use crate::{
    cuts::{CutError, CutTable, Renewal},
    emulator::{Emulator, LinksEvidence},
    family::Family,
    frame::{self, Frame},
    model::{Cut, CutEvidence, PeerPorts},
    probe::{ProbeError, Prober},
    shape::{LinkUpdate, ShapeError, ShapeOptions, system},
    track::random,
    tracker::Tracker,
};

/// A request from the supervisor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    /// Adds nodes to probe from. Their network namespaces are attached as descriptors, in the same order.
    AddNodes {
        addresses: Vec<IpAddr>,
    },
    /// Replaces the set of desired cuts. The lease of each listed cut is renewed.
    SetCuts {
        cuts: Vec<Cut>,
    },
    /// Sets the desired state of the shaped links.
    SetLinks {
        update: LinkUpdate,
    },
    /// Renews the lease of the faulted links, counted from now.
    RenewLinks {
        lease: Duration,
    },
    Evidence,
    Links,
}

/// The agent's answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Response {
    Done,
    Evidence(Vec<CutEvidence>),
    Links(LinksEvidence),
    /// The request failed and nothing was changed. The text gives the reason.
    Failed(String),
}

#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error("the link agent lost the connection to its supervisor")]
    Socket(#[source] io::Error),
    #[error("the link agent received a malformed request from its supervisor")]
    Request(#[source] io::Error),
    #[error(transparent)]
    Cut(#[from] CutError),
    #[error(transparent)]
    Probe(#[from] ProbeError),
    #[error(transparent)]
    Shape(#[from] ShapeError),
}

/// The agent's configuration.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Options {
    pub ports: PeerPorts,
    pub family: Family,
    /// The renewal method to use instead of the detected one.
    pub renewal: Option<Renewal>,
}

/// The interval at which the agent inspects the kernel's rules without being asked.
pub(crate) const INSPECTION: Duration = Duration::from_millis(500);

/// Serves requests until the other end of `control` is closed.
pub fn run(control: &OwnedFd, options: Options) -> Result<(), AgentError> {
    // This thread probes N * N links at the very time when N nodes reconnect. The CPU share of a single node
    // is too small for that.
    if let Err(error) = system::raise_cpu_share() {
        tracing::debug!(%error, "the agent keeps the priority of the nodes");
    }
    let mut agent = Agent {
        family: options.family,
        table: CutTable::open(options.ports, options.family, options.renewal)?,
        prober: Prober::new(options.ports)?,
        tracker: Tracker::default(),
        emulator: Emulator::new(
            ShapeOptions { ports: options.ports, family: options.family, ..ShapeOptions::default() },
            random().map_err(ProbeError::Random)?,
        )
        .map_err(ProbeError::Readable)?,
    };
    let mut inspected = Instant::now();
    loop {
        let wakes = [agent.prober.wake_after(), agent.emulator.wake_after(), Some(INSPECTION)];
        let wait = wakes.into_iter().flatten().min().unwrap_or(INSPECTION);
        let has_request = Agent::wait(control, wait).map_err(AgentError::Socket)?;
        agent.prober.receive()?;
        agent.emulator.receive().map_err(ProbeError::Readable)?;
        // Expire leases before handling a request. If this process was stopped for a while, a pending request
        // must not renew leases that have expired meanwhile.
        agent.tracker.expire(&mut agent.prober, Instant::now());
        agent.emulator.expire(Instant::now())?;
        if has_request {
            let Some(frame) = frame::receive(control).map_err(AgentError::Socket)? else { return Ok(()) };
            let response = agent.answer(frame)?;
            let bytes = frame::encode(&response).map_err(AgentError::Request)?;
            match frame::send(control.as_fd(), &bytes, &[]) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                result => result.map_err(AgentError::Socket)?,
            }
        }
        agent.prober.send_due();
        agent.emulator.send_due();
        if inspected.elapsed() >= INSPECTION {
            inspected = Instant::now();
            agent.inspect();
        }
    }
}

struct Agent {
    family: Family,
    table: CutTable,
    prober: Prober,
    tracker: Tracker,
    emulator: Emulator,
}

impl Agent {
    /// Waits for a request or the timeout, and returns whether there is a request.
    ///
    /// Probes do not wake the agent. They are either only counted or carry the kernel's arrival timestamp, so
    /// they can be read later in a batch.
    fn wait(control: &OwnedFd, wait: Duration) -> io::Result<bool> {
        let mut fds = [PollFd::new(control.as_fd(), PollFlags::POLLIN)];
        let timeout = PollTimeout::try_from(wait).unwrap_or(PollTimeout::MAX);
        match poll(&mut fds, timeout) {
            Ok(_) => Ok(fds[0].any().unwrap_or(true)),
            Err(Errno::EINTR) => Ok(false),
            Err(errno) => Err(errno.into()),
        }
    }

    fn answer(&mut self, frame: Frame) -> Result<Response, AgentError> {
        let request = frame::decode(&frame.bytes).map_err(AgentError::Request)?;
        let done = match request {
            Request::AddNodes { addresses } => self.add_nodes(&addresses, frame.fds),
            Request::SetCuts { cuts } => self.set_cuts(&cuts),
            Request::SetLinks { update } => self.emulator.update(update).map_err(|error| error_chain(&error)),
            Request::RenewLinks { lease } => self.emulator.renew(lease).map_err(|error| error_chain(&error)),
            Request::Evidence => {
                self.inspect();
                return Ok(Response::Evidence(self.tracker.evidence(&self.prober, Instant::now())));
            }
            Request::Links => {
                let evidence = self.emulator.evidence();
                return Ok(
                    evidence.map_or_else(|error| Response::Failed(error_chain(&error)), Response::Links)
                );
            }
        };
        Ok(done.map_or_else(Response::Failed, |()| Response::Done))
    }

    fn add_nodes(&mut self, addresses: &[IpAddr], namespaces: Vec<OwnedFd>) -> Result<(), String> {
        if addresses.len() != namespaces.len() {
            return Err(format!("got {} addresses but {} namespaces", addresses.len(), namespaces.len()));
        }
        if let Some(address) = self.family.find_foreign(addresses) {
            return Err(format!("cannot add a node at {address}: this testnet uses {}", self.family));
        }
        for (address, namespace) in addresses.iter().zip(namespaces) {
            let own = namespace.try_clone().map_err(|error| format!("cannot share a namespace: {error}"))?;
            self.prober.add_node(*address, namespace).map_err(|error| error_chain(&error))?;
            self.emulator
                .add_node(*address, own)
                .map_err(|error| format!("cannot open a timed probe's socket at {address}: {error}"))?;
        }
        Ok(())
    }

    fn set_cuts(&mut self, cuts: &[Cut]) -> Result<(), String> {
        // Reads the counters of cuts that are about to end.
        self.inspect();
        let changed = self.table.set(cuts).map_err(|error| error_chain(&error))?;
        self.tracker.changed(&mut self.prober, cuts, &changed, Instant::now());
        // This follows the kernel's cuts: queued packets may still leave, but no new ones arrive.
        self.emulator.cut(cuts, Instant::now()).map_err(|error| error_chain(&error))
    }

    fn inspect(&mut self) {
        match self.table.observe() {
            Ok(observed) => self.tracker.observed(&mut self.prober, &observed, Instant::now()),
            Err(error) => self.tracker.unobserved(&error_chain(&error)),
        }
    }
}
