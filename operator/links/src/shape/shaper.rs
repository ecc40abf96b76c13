//! The shaping thread and the handle to it.
//!
//! One thread owns queues, rules and links: it admits arriving packets, releases those that are due, and
//! renews the gate. The [`Shaper`] sends it the whole desired state; the thread restores the base when a
//! fault's lease expires.

use std::{
    io::{Read as _, Write as _},
    net::IpAddr,
    os::unix::net::UnixStream,
    sync::mpsc::{self, Receiver, SyncSender},
    thread::JoinHandle,
    time::Duration,
};

use serde::{Deserialize, Serialize};

use super::{
    link::Counters, probe_receiver::ProbeReceiver, queue::QueueError, state::LinkState, table::LinkTable,
    worker::Worker,
};
use crate::{
    family::Family,
    kernel::Answers,
    model::{LinkSet, PeerPorts},
    netlink::NetlinkError,
};

/// The default time for which packets are still queued after the thread has last renewed the gate.
pub const DEFAULT_GATE: Duration = Duration::from_secs(2);
/// The time after which a thread that has not answered is considered to hang.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const COMMANDS: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum ShapeError {
    #[error(transparent)]
    Queue(#[from] QueueError),
    #[error("cannot {what}")]
    Rules {
        what: &'static str,
        #[source]
        source: NetlinkError,
    },
    #[error("cannot start the shaping thread")]
    Thread(#[source] std::io::Error),
    #[error("the link from {from} to {to} {problem}")]
    Link { from: IpAddr, to: IpAddr, problem: &'static str },
    #[error("the shaping thread {0}")]
    Gone(String),
}

#[derive(Debug, Clone, Copy)]
pub struct ShapeOptions {
    pub ports: PeerPorts,
    /// The family of all links.
    pub family: Family,
    /// The time for which packets are still queued after the thread has last renewed the gate. Values below
    /// 100 ms are raised to that.
    pub gate: Duration,
    /// The number of the first of the 64 queues that the shaper uses in this network namespace.
    pub first_queue: u16,
    /// The kernel features to assume instead of the detected ones.
    pub kernel: Option<Answers>,
}

impl Default for ShapeOptions {
    fn default() -> Self {
        Self {
            ports: PeerPorts::default(),
            family: Family::default(),
            gate: DEFAULT_GATE,
            first_queue: 100,
            kernel: None,
        }
    }
}

/// The counters of one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    pub from: IpAddr,
    pub to: IpAddr,
    pub number: u32,
    pub state: LinkState,
    pub counters: Counters,
    /// How late the latest probes were released, in microseconds. This is the delay that a busy machine adds.
    pub late_us: i64,
}

/// The counters of all links, and problems of the emulation itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
pub struct ShapeReport {
    pub links: Vec<LinkReport>,
    /// The number of packets that are queued now.
    #[serde(rename = "held")]
    pub queued: usize,
    /// The number of packets lost because a queue was full.
    pub queue_losses: u64,
    /// The number of packets lost because the receive buffer was full.
    pub buffer_losses: u64,
    /// The number of packets dropped at the limit for queued packets, either of a link without a rate or of a
    /// kernel queue that several links share.
    pub excess: u64,
    /// The number of verdicts that the kernel refused.
    pub failures: u64,
    /// How often the thread renewed the gate too late, so that packets passed unshaped.
    pub lapses: u64,
    /// The number of probes that arrived but were not counted.
    pub missed: u64,
    /// The longest time for which the gate had expired, in milliseconds.
    pub longest_lapse_ms: u64,
    /// Whether the faults' lease has expired, so that the links are back in their base state.
    pub lease_ended: bool,
    /// Whether all rules are in the kernel.
    pub rules_intact: bool,
    /// Whether the kernel accepted the thread's request for a real-time priority or a short time slice.
    pub in_time: bool,
    /// Whether the kernel can duplicate packets.
    pub can_duplicate: bool,
    /// Descriptions of any other problems.
    pub problems: Vec<String>,
}

impl ShapeReport {
    /// Returns the problems of the emulation itself, one sentence each.
    pub fn faults(&self) -> Vec<String> {
        let mut faults = self.problems.clone();
        let mut count = |count: u64, what: &str| {
            if count > 0 {
                faults.push(format!("{count} {what}"));
            }
        };
        count(self.queue_losses, "packets were lost by a full packet queue of the link agent");
        count(self.buffer_losses, "packets were lost by a full receive buffer of the link agent");
        count(self.excess, "packets were lost: the link agent cannot queue any more");
        count(self.failures, "packet decisions of the link agent were refused by the kernel");
        count(self.missed, "probes arrived faster than the link agent could count them");
        if self.lapses > 0 {
            faults.push(format!(
                "the link agent stalled {} times: packets passed unshaped for up to {} ms",
                self.lapses, self.longest_lapse_ms
            ));
        }
        if !self.rules_intact {
            faults.push("some of the link agent's rules are missing from the kernel".to_owned());
        }
        faults
    }
}

#[derive(Debug)]
pub(super) enum Command {
    Set(LinkTable),
    Renew(Duration),
    Cut(Vec<LinkSet>),
    Report,
}

#[derive(Debug)]
pub(super) enum Answer {
    Done,
    Report(Box<ShapeReport>),
}

pub(super) type PendingCommand = (Command, SyncSender<Result<Answer, ShapeError>>);

/// Shapes the links of the network namespace in which it is started. Dropping it ends the thread and removes
/// the rules.
#[derive(Debug)]
pub struct Shaper {
    commands: Option<SyncSender<PendingCommand>>,
    wake: UnixStream,
    thread: Option<JoinHandle<Result<(), ShapeError>>>,
}

impl Shaper {
    pub fn start(options: ShapeOptions) -> Result<Self, ShapeError> {
        Self::start_with(options, None)
    }

    /// Starts the shaping thread. If there is a probe receiver, the thread also reads its probes, and reports
    /// how long each one was delayed.
    pub fn start_with(
        options: ShapeOptions,
        probe_receiver: Option<ProbeReceiver>,
    ) -> Result<Self, ShapeError> {
        let (wake, woken) = UnixStream::pair().map_err(ShapeError::Thread)?;
        wake.set_nonblocking(true).map_err(ShapeError::Thread)?;
        woken.set_nonblocking(true).map_err(ShapeError::Thread)?;
        let (commands, queue) = mpsc::sync_channel(COMMANDS);
        let (ready, opened) = mpsc::sync_channel(1);
        let work = move || match Worker::open(options, probe_receiver) {
            Ok(mut worker) => {
                // If this fails, the handle is gone, and `run` ends at once.
                ready.send(Ok(())).ok();
                worker.run(&Inbox { queue, woken })
            }
            Err(error) => {
                ready.send(Err(error)).ok();
                Ok(())
            }
        };
        let builder = std::thread::Builder::new().name("shaper".to_owned());
        let thread = builder.spawn(work).map_err(ShapeError::Thread)?;
        opened.recv().map_err(|_| ShapeError::Gone("has ended".to_owned()))??;
        Ok(Self { commands: Some(commands), wake, thread: Some(thread) })
    }

    /// Shapes exactly the links of this table. A link keeps its counters and its place in its random
    /// sequence.
    pub fn set(&self, table: LinkTable) -> Result<(), ShapeError> {
        self.send(Command::Set(table)).map(drop)
    }

    /// Renews the faults for `lease`, counted from now. Faults that have expired stay expired.
    pub fn renew(&self, lease: Duration) -> Result<(), ShapeError> {
        self.send(Command::Renew(lease)).map(drop)
    }

    /// Records the current cuts, so that the queued packets of a cut link are dropped. The kernel applies the
    /// cuts themselves, so change them there first.
    pub fn cut(&self, link_sets: Vec<LinkSet>) -> Result<(), ShapeError> {
        self.send(Command::Cut(link_sets)).map(drop)
    }

    pub fn report(&self) -> Result<ShapeReport, ShapeError> {
        match self.send(Command::Report)? {
            Answer::Report(report) => Ok(*report),
            Answer::Done => Err(ShapeError::Gone("gave the wrong answer".to_owned())),
        }
    }

    fn send(&self, command: Command) -> Result<Answer, ShapeError> {
        let gone = || ShapeError::Gone("has ended".to_owned());
        let (reply, answer) = mpsc::sync_channel(1);
        self.commands.as_ref().ok_or_else(gone)?.try_send((command, reply)).map_err(|_| gone())?;
        self.wake_thread();
        match answer.recv_timeout(ANSWER_TIMEOUT) {
            Ok(answer) => answer,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                Err(ShapeError::Gone(format!("did not answer within {} s", ANSWER_TIMEOUT.as_secs())))
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => Err(gone()),
        }
    }

    fn wake_thread(&self) {
        // If the socket is full, the thread wakes anyway. If it is closed, the thread has ended, and gives no
        // answer.
        (&self.wake).write_all(&[0]).ok();
    }
}

impl Drop for Shaper {
    fn drop(&mut self) {
        self.commands = None;
        self.wake_thread();
        if let Some(thread) = self.thread.take()
            && let Ok(Err(error)) = thread.join()
        {
            tracing::error!(%error, "the shaping thread ended");
        }
    }
}

/// The thread's end of the handle.
#[derive(Debug)]
pub(super) struct Inbox {
    queue: Receiver<PendingCommand>,
    pub(super) woken: UnixStream,
}

impl Inbox {
    /// Returns the next command if there is one, or an error if the handle is gone.
    pub(super) fn next(&self) -> Result<Option<PendingCommand>, mpsc::TryRecvError> {
        match self.queue.try_recv() {
            Ok(order) => Ok(Some(order)),
            Err(mpsc::TryRecvError::Empty) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the bytes that have woken the thread.
    pub(super) fn clear_wakes(&self) {
        let mut bytes = [0; 64];
        while (&self.woken).read(&mut bytes).is_ok_and(|length| length == bytes.len()) {}
    }
}
