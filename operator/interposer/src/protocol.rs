//! The listener's control protocol, over a Unix stream socket.
//!
//! A [`Request`] and its [`Answer`] are one [frame] each.
//!
//! Repeating a request renews its lease, and a lease of 0 ends the fault. A message that carries a file
//! descriptor hands over a seccomp filter, and has no answer. Its first byte is the [`Role`], and the
//! others are the name of the process.

use std::{collections::BTreeSet, ffi::OsString, io, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{Cause, CauseKind, frame, invalid, model::NameRules, points::Reports};

/// The longest lease, and the longest delay of a sync.
pub const MAX_DURATION: Duration = Duration::from_hours(1);
/// The largest offset, 50 years, keeps the shifted time after 1970.
pub const MAX_OFFSET_MS: u64 = 50 * 365 * 86_400_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFault {
    pub sync_delay: Duration,
    /// Calls that need a new file or a new block fail with `ENOSPC`.
    pub full: bool,
    /// Writes and changes of size fail with `EIO`.
    pub fail_writes: bool,
    /// Syncs fail with `EIO`. A later sync saves their pages only if those were written again.
    pub fail_syncs: bool,
}

impl DiskFault {
    pub fn fails_calls(self) -> bool {
        self.full || self.fail_writes || self.fail_syncs
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    Status,
    Disk {
        fault: DiskFault,
        lease: Duration,
    },
    Clock {
        offset_ms: i64,
        lease: Duration,
    },
    /// Blocks all syncs until the power loss, or until the lease expires.
    Stall {
        lease: Duration,
    },
    /// Takes back what was not synced, or with a seed a random part of it. It does nothing while a process is
    /// attached.
    PowerLoss {
        torn_seed: Option<u64>,
    },
    /// Counts everything as synced. Send it when a process that is not attached has changed the folder.
    Settle,
    /// Announces SIGTERM, with which the [phase](crate::points::Phase) of the shutdown begins.
    Shutdown,
}

impl Request {
    /// Fails if a value exceeds its limit.
    pub fn check(self) -> io::Result<()> {
        let longest = match self {
            Self::Clock { offset_ms, .. } if offset_ms.unsigned_abs() > MAX_OFFSET_MS => {
                return Err(invalid(format!("the offset of {offset_ms} ms exceeds the limit of 50 years")));
            }
            Self::Disk { fault, lease } => lease.max(fault.sync_delay),
            Self::Clock { lease, .. } | Self::Stall { lease } => lease,
            Self::Status | Self::PowerLoss { .. } | Self::Settle | Self::Shutdown => Duration::ZERO,
        };
        if longest > MAX_DURATION {
            return Err(invalid(format!("{} ms exceeds the limit of one hour", longest.as_millis())));
        }
        Ok(())
    }
}

/// The status after a request, or the reason why the request was refused.
pub type Answer = Result<Status, String>;

/// What an attached command and its descendants are to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Node,
    /// All faults apply, but its readings of the clock prove nothing about the node.
    Sidecar,
    /// A user's script or command. Only a power loss applies, and its calls are not counted.
    Command,
}

impl TryFrom<u8> for Role {
    type Error = io::Error;

    fn try_from(byte: u8) -> io::Result<Self> {
        let role = [Self::Node, Self::Sidecar, Self::Command].into_iter().find(|role| *role as u8 == byte);
        role.ok_or_else(|| invalid(format!("the role {byte} is unknown")))
    }
}

/// The mechanisms that a listener was started with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features {
    pub disk: bool,
    pub clock: bool,
}

/// Numbers of calls in the node's folder since the listener started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskCounts {
    /// Writes and changes of size that were passed on to the kernel.
    pub writes: u64,
    /// Syncs that were passed on to the kernel.
    pub syncs: u64,
    pub delayed: u64,
    pub stalled: u64,
    pub no_space: u64,
    pub io_errors: u64,
    /// The part of `io_errors` that [`DiskFault::fail_syncs`] has caused.
    pub failed_syncs: u64,
}

/// Proof that a process, or a fork of it, has read the shifted clock during the latest clock fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    /// The process, or 0 if it has made a system call, or if there were too many processes to tell them apart.
    pub pid: u32,
    /// The true Unix time of its latest reading, to within 10 ms.
    pub at_ms: i64,
    pub offset_ms: i64,
}

/// Something that a power loss took back. Paths are relative to the node's folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lost {
    /// The bytes that differ, including a change of size. The path is the file's name before the power loss.
    Bytes {
        #[serde(with = "frame::path")]
        path: PathBuf,
        count: u64,
    },
    /// The same for a file that has lost pages because their sync had failed.
    FailedSync {
        #[serde(with = "frame::path")]
        path: PathBuf,
        count: u64,
    },
    Creation(#[serde(with = "frame::path")] PathBuf),
    Removal(#[serde(with = "frame::path")] PathBuf),
    Rename {
        #[serde(with = "frame::path")]
        from: PathBuf,
        #[serde(with = "frame::path")]
        to: PathBuf,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub names: NameRules,
    pub torn_seed: Option<u64>,
    pub lost: Vec<Lost>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub features: Features,
    /// The number of attached commands that still have a process, according to the kernel.
    pub attached: usize,
    /// The rest of the disk fault's lease, which is zero without a fault.
    pub disk_lease: Duration,
    pub clock_lease: Duration,
    /// The disk fault that is in force.
    pub fault: DiskFault,
    /// The offset that is in force.
    pub offset_ms: i64,
    /// Whether syncs are blocked, because the power is about to fail.
    pub is_stalled: bool,
    pub counts: DiskCounts,
    /// The first files for which the latest disk fault has failed a call.
    pub failed_files: Vec<OsString>,
    pub readings: Vec<ClockReading>,
    /// The system calls that were refused with `ENOSYS`.
    pub refused: BTreeSet<String>,
    /// The refused calls that the node has gone on without.
    pub tolerated: BTreeSet<String>,
    /// The run is Invalid unless this is empty. A cause that concerns one power loss is only in its answer.
    pub causes: Vec<Cause>,
    /// Only the answer to a power loss has this.
    pub loss: Option<Loss>,
    pub crash: Reports,
}

impl Status {
    /// Adds what another listener of the same node has observed. Faults, leases and readings stay as they are.
    pub fn merge(&mut self, other: Self) {
        let DiskCounts { writes, syncs, delayed, stalled, no_space, io_errors, failed_syncs } = other.counts;
        self.counts.writes += writes;
        self.counts.syncs += syncs;
        self.counts.delayed += delayed;
        self.counts.stalled += stalled;
        self.counts.no_space += no_space;
        self.counts.io_errors += io_errors;
        self.counts.failed_syncs += failed_syncs;
        self.attached += other.attached;
        self.failed_files.extend(other.failed_files);
        self.refused.extend(other.refused);
        self.tolerated.extend(other.tolerated);
        self.crash.merge(other.crash);
        for cause in other.causes {
            cause.add_to(&mut self.causes);
        }
        match &mut self.loss {
            Some(loss) => loss.lost.extend(other.loss.into_iter().flat_map(|loss| loss.lost)),
            None => self.loss = other.loss,
        }
    }

    /// Returns the reasons not to blame a node that has failed with the given last output.
    pub fn causes_after_failure(&self, output: &str) -> Vec<Cause> {
        let mut causes = self.causes.clone();
        let line_with = |code: &str, text: &str| {
            output.lines().rfind(|line| line.contains(code) || line.to_lowercase().contains(text))
        };
        let mentions_enosys = line_with("ENOSYS", "function not implemented").is_some();
        let needed = self.refused.iter().filter(|call| mentions_enosys || !self.tolerated.contains(*call));
        causes.extend(needed.map(|call| Cause::new(CauseKind::RefusedCall, call)));
        if let Some(line) = line_with("EINTR", "interrupted system call") {
            Cause::new(CauseKind::InterruptedCall, line).add_to(&mut causes);
        }
        causes
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt as _;

    use super::*;
    use crate::model::Random;

    #[test]
    fn requests_and_answers_survive_encoding() {
        for seed in 0..200 {
            let mut random = Random(seed);
            let lease = Duration::from_millis(random.below(3_600_001));
            let offset_ms = random.below(2000) as i64 - 1000;
            let torn_seed = random.coin().then_some(seed);
            let fault = DiskFault {
                sync_delay: Duration::from_millis(seed),
                full: random.coin(),
                fail_writes: random.coin(),
                fail_syncs: random.coin(),
            };
            for request in [
                Request::Disk { fault, lease },
                Request::Clock { offset_ms, lease },
                Request::Stall { lease },
                Request::PowerLoss { torn_seed },
            ] {
                assert_eq!(frame::from_bytes::<Request>(&frame::to_bytes(&request)).unwrap(), request);
                request.check().unwrap();
            }
            let mut path = || {
                PathBuf::from(OsString::from_vec((0..seed % 20).map(|_| random.below(256) as u8).collect()))
            };
            let lost = vec![
                Lost::Bytes { path: path(), count: seed },
                Lost::FailedSync { path: path(), count: seed },
                Lost::Creation(path()),
                Lost::Removal(path()),
                Lost::Rename { from: path(), to: path() },
            ];
            let status = Status {
                features: Features { disk: true, clock: false },
                attached: 2,
                disk_lease: lease,
                clock_lease: lease * 2,
                fault,
                offset_ms,
                is_stalled: true,
                crash: Reports::default(),
                counts: DiskCounts {
                    writes: 6,
                    syncs: 1,
                    delayed: 2,
                    stalled: 3,
                    no_space: 4,
                    io_errors: 7,
                    failed_syncs: 5,
                },
                readings: vec![ClockReading { pid: 7, at_ms: 8, offset_ms }],
                failed_files: vec![path().into()],
                refused: ["io_setup".to_owned()].into(),
                tolerated: ["openat2".to_owned()].into(),
                causes: CauseKind::ALL.map(|kind| Cause::new(kind, path().display())).into(),
                loss: Some(Loss { names: NameRules::Strict, torn_seed, lost }),
            };
            assert_eq!(frame::from_bytes::<Status>(&frame::to_bytes(&status)).unwrap(), status);
        }
    }

    #[test]
    fn values_beyond_their_limits_are_refused() {
        let (lease, too_long) = (MAX_DURATION, MAX_DURATION + Duration::from_millis(1));
        for request in [
            Request::Stall { lease: too_long },
            Request::Clock { offset_ms: 0, lease: too_long },
            Request::Clock { offset_ms: i64::MIN, lease },
            Request::Disk { fault: DiskFault::default(), lease: too_long },
            Request::Disk { fault: DiskFault { sync_delay: too_long, ..DiskFault::default() }, lease },
        ] {
            assert!(request.check().is_err(), "{request:?}");
        }
    }

    #[test]
    fn an_unknown_cause_is_never_skipped() {
        let mut bytes = frame::to_bytes(&Cause::new(CauseKind::ListenerDied, "x"));
        bytes[0] = CauseKind::ALL.len() as u8;
        frame::from_bytes::<Cause>(&bytes).unwrap_err();
    }

    #[test]
    fn a_failure_that_mentions_eintr_is_not_blamed_on_the_node() {
        assert_eq!(Status::default().causes_after_failure("reintroduced a bad block"), []);
        for line in ["write: Interrupted system call", "got EINTR"] {
            assert_eq!(
                Status::default().causes_after_failure(line),
                [Cause::new(CauseKind::InterruptedCall, line)]
            );
        }
    }
}
