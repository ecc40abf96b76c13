//! Controls the shim of the pod's node. The agent installs the shim into the folder that both containers
//! mount, and connects to its socket there.

use std::{
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use netsplit_backend::{ProcessFault, interposer::points::Orders};
use netsplit_links::pod::Version;
use netsplit_proto::agent::{CrashPoints, LinkTable};
use netsplit_shim_protocol::{
    Lease, MAX_LINE, Request, State, Status, cpu_wait, exits, files, interposition, processes, to_line,
    upgrade,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::UnixStream,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use crate::config::SHIM_PROGRAM;

/// The pause between connection attempts. It is short, since a new shim starts its node only after the first
/// command.
const CONNECT_PAUSE: Duration = Duration::from_millis(50);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which the shim is queried while the node is suspended or not running. `IDLE` applies
/// otherwise.
const BUSY: Duration = Duration::from_millis(100);
const IDLE: Duration = Duration::from_secs(1);
/// The mode of the shim's program, which the node's user must be able to run.
const PROGRAM_MODE: u32 = 0o755;

/// Copies the shim's program into the folder from which the node's container runs it. A shim that is already
/// running there is not affected.
pub fn install(program: &Path, folder: &Path) -> io::Result<()> {
    let new = folder.join(format!("{SHIM_PROGRAM}.new"));
    // The node can write here too, so a symbolic link that it left must not be followed.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut copy = fs::File::create_new(&new)?;
    io::copy(&mut fs::File::open(program)?, &mut copy)?;
    copy.set_permissions(fs::Permissions::from_mode(PROGRAM_MODE))?;
    drop(copy);
    fs::rename(new, folder.join(SHIM_PROGRAM))
}

/// The command for the shim, according to the newest table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Command {
    /// No table has been applied yet, so an existing suspension stays in force.
    Unknown,
    Free,
    Suspend {
        fault: ProcessFault,
        lease: Lease,
    },
}

impl Command {
    fn request(self) -> Request {
        match self {
            Self::Free => Request::Free,
            Self::Suspend { fault, lease } => match lease.remaining(Instant::now()) {
                // The suspension has expired, and must not begin again.
                left if left < Duration::from_millis(1) => Request::Status,
                left => Request::Suspend { fault, lease: left },
            },
            Self::Unknown => Request::Status,
        }
    }
}

/// The connection to the shim.
#[derive(Debug)]
pub(super) struct NodeShim {
    command: watch::Sender<Command>,
    seen: watch::Receiver<Option<Status>>,
    /// The version of the table that was applied last.
    applied: Option<Version>,
    /// The folder that both containers mount.
    folder: PathBuf,
    suspends_processes: bool,
    has_crash_points: bool,
    _task: AbortOnDropHandle<()>,
}

impl NodeShim {
    pub(super) fn follow(socket: PathBuf) -> Self {
        let (command, commands) = watch::channel(Command::Unknown);
        let (reported, seen) = watch::channel(None);
        let folder = socket.parent().unwrap_or(&socket).to_owned();
        let task = tokio::spawn(follow(socket, commands, reported));
        Self {
            command,
            seen,
            applied: None,
            folder,
            suspends_processes: false,
            has_crash_points: false,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Writes a table's upgrade, join, crash points and suspensions of individual processes to the files that
    /// the shim, the launcher and the listeners read. This must be called before [`Self::apply`], which may start the node.
    pub(super) fn instruct(
        &mut self,
        version: Version,
        LinkTable { upgrade, join, crash_points, .. }: &LinkTable,
        suspensions: Vec<(String, (ProcessFault, Duration))>,
    ) -> io::Result<()> {
        if self.applied.is_some_and(|applied| version <= applied) {
            return Ok(());
        }
        let now = SystemTime::now();
        let suspension = |(process, (fault, lease)): (String, (ProcessFault, Duration))| {
            processes::Suspension { process, fault, until: now + lease }
        };
        let suspensions: Vec<_> = suspensions.into_iter().map(suspension).collect();
        self.suspends_processes = !suspensions.is_empty();
        files::replace(&self.folder, upgrade::FILE, upgrade)?;
        // The table of a new operator has no offer, but the launcher may not have read the old one yet.
        if !join.is_empty() {
            netsplit_shim_protocol::join::offer(&self.folder, join)?;
        }
        if let Some(CrashPoints { orders, lease_ms }) = crash_points {
            let orders = Orders::decode(orders)?;
            self.has_crash_points = orders != Orders::default() && *lease_ms > 0;
            interposition::write_orders(&self.folder, &orders, Duration::from_millis(*lease_ms))?;
        }
        processes::write_suspensions(&self.folder, &suspensions)
    }

    /// Checks whether a fault suspends the node or one of its processes, or waits for one of its calls.
    pub(super) fn has_fault(&self) -> bool {
        self.suspends_processes
            || self.has_crash_points
            || self.status().is_some_and(|status| status.suspension.is_some())
    }

    /// Returns the launcher's report of the node's processes.
    pub(super) fn processes(&self) -> String {
        let read = processes::read_states(&self.folder);
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the node's processes"))
            .unwrap_or_default()
    }

    /// Returns the exits that the launcher has recorded. They survive a restart of the node's container.
    pub(super) fn exits(&self) -> String {
        let read = exits::read(&self.folder);
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the node's exits")).unwrap_or_default()
    }

    /// Returns the evidence of the pod's listeners. It survives a restart of the node's container.
    pub(super) fn interposer(&self) -> Vec<u8> {
        let read = interposition::read_evidence(&self.folder);
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the listeners' evidence"))
            .unwrap_or_default()
    }

    /// Returns how long the node has waited for a processor, if the shim measures that.
    pub(super) fn cpu_wait(&self) -> Option<cpu_wait::CpuWait> {
        let read = cpu_wait::read(&self.folder);
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the node's wait for a processor"))
            .unwrap_or_default()
    }

    /// Returns the resident memory of the node's processes, if the shim measures it.
    pub(super) fn resident_bytes(&self) -> Option<u64> {
        let read = cpu_wait::read_memory(&self.folder);
        read.inspect_err(|error| tracing::debug!(%error, "cannot read the node's memory")).unwrap_or_default()
    }

    /// Applies a table's suspension of the node, unless a newer table has been applied.
    pub(super) fn apply(&mut self, version: Version, suspension: Option<(ProcessFault, Duration)>) {
        if self.applied.is_some_and(|applied| version <= applied) {
            return;
        }
        self.applied = Some(version);
        self.command.send_replace(match suspension {
            None => Command::Free,
            Some((fault, lease)) => Command::Suspend { fault, lease: Lease::new(lease, Instant::now()) },
        });
    }

    /// Lets the node start if no table has been received.
    pub(super) fn give_up_waiting(&self) {
        self.command.send_if_modified(|command| {
            let is_changed = *command == Command::Unknown;
            if is_changed {
                *command = Command::Free;
            }
            is_changed
        });
    }

    /// Returns the latest status, or `None` while the shim does not answer.
    pub(super) fn status(&self) -> Option<Status> {
        *self.seen.borrow()
    }

    /// Waits until the node's status changes.
    pub(super) async fn changed(&mut self) {
        if self.seen.changed().await.is_err() {
            // The task has ended, so there are no more changes.
            std::future::pending::<()>().await;
        }
    }
}

async fn follow(
    socket: PathBuf,
    mut commands: watch::Receiver<Command>,
    reported: watch::Sender<Option<Status>>,
) {
    loop {
        // The socket does not exist before the node's container runs.
        if let Ok(stream) = UnixStream::connect(&socket).await {
            if let Err(error) = control(stream, &mut commands, &reported).await {
                tracing::debug!(%error, "the node shim is gone");
            }
            reported.send_replace(None);
        }
        sleep(CONNECT_PAUSE).await;
    }
}

/// Sends commands to one shim until it exits.
async fn control(
    stream: UnixStream,
    commands: &mut watch::Receiver<Command>,
    reported: &watch::Sender<Option<Status>>,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let command = *commands.borrow_and_update();
        let status = timeout(ANSWER_TIMEOUT, ask(&mut stream, command.request())).await??;
        let is_busy = matches!(command, Command::Suspend { .. })
            || status.suspension.is_some()
            || status.state != State::Running;
        reported.send_if_modified(|seen| {
            // The remaining time of a lease does not count as a change.
            let is_changed = seen.map(|seen| Status { left: status.left, ..seen }) != Some(status);
            *seen = Some(status);
            is_changed
        });
        tokio::select! {
            changed = commands.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(if is_busy { BUSY } else { IDLE }) => {}
            // The shim sends nothing but responses, so this is the end of its stream.
            _ = stream.fill_buf() => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

async fn ask(stream: &mut BufReader<UnixStream>, request: Request) -> io::Result<Status> {
    stream.write_all(&to_line(&request)).await?;
    let mut line = String::new();
    // The length is limited, since the node could listen on this socket in place of the shim.
    if stream.take(MAX_LINE as u64).read_line(&mut line).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Status::from_line(line.as_bytes())
}

#[cfg(test)]
mod tests;
