//! The listener's control protocol, over a Unix stream socket.
//!
//! A request is one line. Its answer is a [`Status`] with one fact on each line, or the line `error WHY`, and
//! ends with an empty line. Durations in requests are in milliseconds.
//!
//! ```text
//! status
//! disk DELAY FULL FAIL_WRITES FAIL_SYNCS LEASE      for example: disk 200 false false false 30000
//! clock OFFSET LEASE
//! stall LEASE
//! power-loss [SEED]
//! settle
//! shutdown
//! ```
//!
//! Repeating a request renews its lease, and a lease of 0 ends the fault. A message that carries a file
//! descriptor hands over a seccomp filter, and has no answer. Its first byte is the [`Role`], and the
//! others are the name of the process.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fmt, io,
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use crate::{Cause, CauseKind, invalid, model::NameRules, points::Reports};

/// The longest lease, and the longest delay of a sync.
pub const MAX_DURATION: Duration = Duration::from_hours(1);
/// The largest offset, 50 years, keeps the shifted time after 1970.
pub const MAX_OFFSET_MS: u64 = 50 * 365 * 86_400_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features {
    pub disk: bool,
    pub clock: bool,
}

/// Numbers of calls in the node's folder since the listener started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// The process, or 0 if it has made a system call, or if there were too many processes to tell them apart.
    pub pid: u32,
    /// The true Unix time of its latest reading, to within 10 ms.
    pub at_ms: i64,
    pub offset_ms: i64,
}

/// Something that a power loss took back. Paths are relative to the node's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The bytes that differ, including a change of size. The path is the file's name before the power loss.
    Bytes {
        path: PathBuf,
        count: u64,
    },
    /// The same for a file that has lost pages because their sync had failed.
    FailedSync {
        path: PathBuf,
        count: u64,
    },
    Creation(PathBuf),
    Removal(PathBuf),
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub names: NameRules,
    pub torn_seed: Option<u64>,
    pub lost: Vec<Lost>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    pub failed_files: Vec<PathBuf>,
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

impl fmt::Display for NameRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Journal => "journal",
            Self::Strict => "strict",
        })
    }
}

impl FromStr for NameRules {
    type Err = &'static str;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        match word {
            "journal" => Ok(Self::Journal),
            "strict" => Ok(Self::Strict),
            _ => Err("expected journal or strict"),
        }
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sync_delay, full, fail_writes, fail_syncs } = self;
        write!(f, "{} {full} {fail_writes} {fail_syncs}", sync_delay.as_millis())
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => write!(f, "status"),
            Self::Disk { fault, lease } => write!(f, "disk {fault} {}", lease.as_millis()),
            Self::Clock { offset_ms, lease } => write!(f, "clock {offset_ms} {}", lease.as_millis()),
            Self::Stall { lease } => write!(f, "stall {}", lease.as_millis()),
            Self::PowerLoss { torn_seed: None } => write!(f, "power-loss"),
            Self::PowerLoss { torn_seed: Some(seed) } => write!(f, "power-loss {seed}"),
            Self::Settle => write!(f, "settle"),
            Self::Shutdown => write!(f, "shutdown"),
        }
    }
}

impl FromStr for Request {
    type Err = io::Error;

    fn from_str(line: &str) -> io::Result<Self> {
        Ok(match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["status"] => Self::Status,
            ["disk", delay, full, writes, syncs, lease] => {
                Self::Disk { fault: disk_fault([delay, full, writes, syncs])?, lease: duration(lease)? }
            }
            ["clock", offset, lease] => {
                let offset_ms: i64 = parse(offset)?;
                if offset_ms.unsigned_abs() > MAX_OFFSET_MS {
                    return Err(invalid(format!("the offset of {offset} ms exceeds the limit of 50 years")));
                }
                Self::Clock { offset_ms, lease: duration(lease)? }
            }
            ["stall", lease] => Self::Stall { lease: duration(lease)? },
            ["power-loss"] => Self::PowerLoss { torn_seed: None },
            ["power-loss", seed] => Self::PowerLoss { torn_seed: Some(parse(seed)?) },
            ["settle"] => Self::Settle,
            ["shutdown"] => Self::Shutdown,
            _ => return Err(invalid(format!("the request {line:?} is unknown or has the wrong arguments"))),
        })
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DiskCounts { writes, syncs, delayed, stalled, no_space, io_errors, failed_syncs } = self.counts;
        writeln!(f, "features {} {}", self.features.disk, self.features.clock)?;
        writeln!(f, "attached {}", self.attached)?;
        writeln!(f, "leases {} {}", self.disk_lease.as_millis(), self.clock_lease.as_millis())?;
        writeln!(f, "faults {} {} {}", self.fault, self.offset_ms, self.is_stalled)?;
        writeln!(f, "counts {writes} {syncs} {delayed} {stalled} {no_space} {io_errors} {failed_syncs}")?;
        for ClockReading { pid, at_ms, offset_ms } in &self.readings {
            writeln!(f, "reading {pid} {at_ms} {offset_ms}")?;
        }
        for call in &self.refused {
            writeln!(f, "refused {call}")?;
        }
        for call in &self.tolerated {
            writeln!(f, "tolerated {call}")?;
        }
        for path in &self.failed_files {
            writeln!(f, "failed {}", escape(path))?;
        }
        for cause in &self.causes {
            writeln!(f, "invalid {} {}", cause.kind.code(), escape(&cause.detail))?;
        }
        self.crash.fmt(f)?;
        let Some(loss) = &self.loss else { return Ok(()) };
        writeln!(f, "loss {}", loss.names)?;
        if let Some(seed) = loss.torn_seed {
            writeln!(f, "torn {seed}")?;
        }
        loss.lost.iter().try_for_each(|lost| match lost {
            Lost::Bytes { path, count } => writeln!(f, "bytes {} {count}", escape(path)),
            Lost::FailedSync { path, count } => writeln!(f, "failed-sync {} {count}", escape(path)),
            Lost::Creation(path) => writeln!(f, "creation {}", escape(path)),
            Lost::Removal(path) => writeln!(f, "removal {}", escape(path)),
            Lost::Rename { from, to } => writeln!(f, "rename {} {}", escape(from), escape(to)),
        })
    }
}

impl FromStr for Status {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let mut status = Self::default();
        for line in text.lines() {
            // An unknown line may be a cause of Invalid, so it is never skipped.
            let unknown = || invalid(format!("the listener's answer has the unknown line {line:?}"));
            match (&line.split(' ').collect::<Vec<_>>()[..], &mut status.loss) {
                (["error", why @ ..], _) => return Err(invalid(why.join(" "))),
                (["features", disk, clock], _) => {
                    status.features = Features { disk: parse(disk)?, clock: parse(clock)? };
                }
                (["attached", count], _) => status.attached = parse(count)?,
                (["leases", disk, clock], _) => {
                    status.disk_lease = Duration::from_millis(parse(disk)?);
                    status.clock_lease = Duration::from_millis(parse(clock)?);
                }
                (&["faults", delay, full, writes, syncs, offset, is_stalled], _) => {
                    status.fault = disk_fault([delay, full, writes, syncs])?;
                    status.offset_ms = parse(offset)?;
                    status.is_stalled = parse(is_stalled)?;
                }
                (["counts", writes, syncs, delayed, stalled, no_space, io_errors, failed_syncs], _) => {
                    status.counts = DiskCounts {
                        writes: parse(writes)?,
                        syncs: parse(syncs)?,
                        delayed: parse(delayed)?,
                        stalled: parse(stalled)?,
                        no_space: parse(no_space)?,
                        io_errors: parse(io_errors)?,
                        failed_syncs: parse(failed_syncs)?,
                    };
                }
                (["reading", pid, at, offset], _) => status.readings.push(ClockReading {
                    pid: parse(pid)?,
                    at_ms: parse(at)?,
                    offset_ms: parse(offset)?,
                }),
                (["refused", call], _) => status.refused.extend([(*call).to_owned()]),
                (["tolerated", call], _) => status.tolerated.extend([(*call).to_owned()]),
                (["failed", path], _) => status.failed_files.push(unescape(path)?),
                (["invalid", code, detail], _) => {
                    let kind = CauseKind::from_code(code);
                    status.causes.push(Cause::new(kind.ok_or_else(unknown)?, unescape(detail)?.display()));
                }
                (["loss", names], loss) => {
                    *loss = Some(Loss { names: parse(names)?, torn_seed: None, lost: Vec::new() });
                }
                (["torn", seed], Some(loss)) => loss.torn_seed = Some(parse(seed)?),
                (["bytes", path, count], Some(loss)) => {
                    loss.lost.push(Lost::Bytes { path: unescape(path)?, count: parse(count)? });
                }
                (["failed-sync", path, count], Some(loss)) => {
                    loss.lost.push(Lost::FailedSync { path: unescape(path)?, count: parse(count)? });
                }
                (["creation", path], Some(loss)) => loss.lost.push(Lost::Creation(unescape(path)?)),
                (["removal", path], Some(loss)) => loss.lost.push(Lost::Removal(unescape(path)?)),
                (["rename", from, to], Some(loss)) => {
                    loss.lost.push(Lost::Rename { from: unescape(from)?, to: unescape(to)? });
                }
                (words, _) if status.crash.read_line(words)? => {}
                _ => return Err(unknown()),
            }
        }
        Ok(status)
    }
}

pub(crate) fn parse<T: FromStr<Err: fmt::Display>>(word: &str) -> io::Result<T> {
    word.parse().map_err(|error| invalid(format!("{word:?} is not valid: {error}")))
}

fn disk_fault([delay, full, writes, syncs]: [&str; 4]) -> io::Result<DiskFault> {
    Ok(DiskFault {
        sync_delay: duration(delay)?,
        full: parse(full)?,
        fail_writes: parse(writes)?,
        fail_syncs: parse(syncs)?,
    })
}

fn duration(word: &str) -> io::Result<Duration> {
    let duration = Duration::from_millis(parse(word)?);
    if duration > MAX_DURATION {
        return Err(invalid(format!("{word} ms exceeds the limit of one hour")));
    }
    Ok(duration)
}

/// Percent-encodes the text, because a file's name can contain spaces, line breaks and invalid UTF-8.
pub(crate) fn escape(text: &impl AsRef<OsStr>) -> impl fmt::Display {
    fmt::from_fn(|f| {
        text.as_ref().as_bytes().iter().try_for_each(|&byte| {
            if byte.is_ascii_graphic() && byte != b'%' {
                write!(f, "{}", char::from(byte))
            } else {
                write!(f, "%{byte:02x}")
            }
        })
    })
}

pub(crate) fn unescape_text(word: &str) -> io::Result<String> {
    Ok(unescape(word)?.to_string_lossy().into_owned())
}

fn unescape(word: &str) -> io::Result<PathBuf> {
    let mut parts = word.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let byte = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.ok_or_else(|| invalid(format!("{word:?} is not percent-encoded")))?);
        bytes.extend(&part.as_bytes()[2..]);
    }
    Ok(OsString::from_vec(bytes).into())
}

#[cfg(test)]
mod tests {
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
                assert_eq!(request.to_string().parse::<Request>().unwrap(), request);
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
                failed_files: vec![path()],
                refused: ["io_setup".to_owned()].into(),
                tolerated: ["openat2".to_owned()].into(),
                causes: CauseKind::ALL.map(|kind| Cause::new(kind, path().display())).into(),
                loss: Some(Loss { names: NameRules::Strict, torn_seed, lost }),
            };
            assert_eq!(status.to_string().parse::<Status>().unwrap(), status);
        }
    }

    #[test]
    fn malformed_lines_are_errors() {
        for line in ["", "stall", "stall -1", "stall 3600001", "clock -9223372036854775808 1", "settle 1"] {
            assert!(line.parse::<Request>().is_err(), "{line}");
        }
        for line in ["invalid new-cause x", "invalid shared-file %f", "bytes f 1", "error no"] {
            assert!(line.parse::<Status>().is_err(), "{line}");
        }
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
