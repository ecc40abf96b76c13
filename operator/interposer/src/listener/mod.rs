//! The listener's event loop, which answers the node's system calls and the control socket.

mod call;
mod clock;
mod connection;
mod disk;
mod filter;
mod owner;

use std::{
    fs, io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{
            fs::FileTypeExt as _,
            net::{UnixListener, UnixStream},
        },
    },
    path::Path,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use nix::{
    errno::Errno,
    libc,
    poll::{PollFd, PollFlags, ppoll},
    sys::{
        resource::{Resource, getrlimit, setrlimit},
        stat::{Mode, umask},
    },
    time::ClockId,
};

pub use self::filter::check_kernel;
pub(crate) use self::filter::install_before_exec;
use self::{
    call::{Call, MemberId, Reply},
    clock::Clock,
    connection::Connection,
    disk::Disk,
    owner::Owner,
};
use crate::{
    Config, failed_to, fd_path, invalid,
    protocol::{Request, Role, Status},
};

const MAX_CONNECTIONS: usize = 128;
const MAX_FILTERS: usize = 1024;

/// Turns this process into the listener.
///
/// With [`Config::owner`], this returns the owner's exit code. Otherwise standard input must be a pipe from
/// the owner, and this returns once that pipe has closed and no attached process is left.
pub fn serve(config: &Config) -> io::Result<ExitCode> {
    let socket = fd_path::shortened(&config.socket, |path| bind(&path, config.is_container))
        .map_err(failed_to(format!("listen at {}", config.socket.display())))?;
    let mut node = Node {
        filters: Vec::new(),
        next_member: 0,
        disk: config.data.as_ref().map(|data| Disk::new(data, config)).transpose()?,
        clock: config.clock.then(Clock::new).transpose().map_err(failed_to("prepare the clock"))?,
    };
    let mut connections: Vec<Connection> = Vec::new();
    let mut owner = Some(Owner::new(config)?);
    let mut exit_code = ExitCode::SUCCESS;
    // The owner has started already, so the node does not inherit the raised limit.
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files)?;
    while owner.is_some() || !node.filters.is_empty() {
        let timeout = node.advance()?;
        let mut fds: Vec<_> =
            node.filters.iter().map(|filter| PollFd::new(filter.fd.as_fd(), PollFlags::POLLIN)).collect();
        fds.extend(connections.iter().map(Connection::poll_fd));
        fds.push(PollFd::new(socket.as_fd(), PollFlags::POLLIN));
        fds.extend(owner.iter().map(|owner| PollFd::new(owner.lifeline.as_fd(), PollFlags::empty())));
        match ppoll(&mut fds, timeout.map(Into::into), None) {
            Err(Errno::EINTR) => continue,
            result => result?,
        };
        let events: Vec<_> = fds.iter().map(|fd| fd.revents().unwrap_or(PollFlags::empty())).collect();
        let (filter_events, other_events) = events.split_at(node.filters.len());
        node.serve_filters(filter_events)?;
        let mut other_events = other_events.iter();
        let mut next_is_ready = || other_events.next().is_some_and(|events| !events.is_empty());
        connections.retain_mut(|connection| !next_is_ready() || connection.advance(&mut node));
        if next_is_ready() {
            if connections.len() == MAX_CONNECTIONS {
                // Abandoned connections must not lock the owner out.
                connections.remove(0);
            }
            connections.push(Connection::new(socket.accept().map_err(failed_to("accept a client"))?.0)?);
        }
        if next_is_ready()
            && let Some(exit) = owner.take().and_then(Owner::exit).transpose()?
        {
            // An exit that was not requested either ends a run, or is part of the testnet's start.
            if let Some(disk) = node.disk.as_mut().filter(|_| exit.was_requested) {
                disk.tracker.abandon().map_err(failed_to("record the unsynced changes"))?;
            }
            exit_code = exit.code;
            break;
        }
    }
    // The owner may have removed the whole folder.
    if config.socket.exists() {
        fs::remove_file(&config.socket)?;
    }
    Ok(exit_code)
}

fn bind(path: &Path, admits_group: bool) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket
        && UnixStream::connect(path).is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    {
        fs::remove_file(path)?;
    }
    let mask = umask(Mode::from_bits_truncate(if admits_group { 0o117 } else { 0o177 }));
    let socket = UnixListener::bind(path);
    umask(mask);
    socket
}

/// Returns the monotonic time. Unlike an `Instant`, it can be passed to other listeners.
fn now() -> Duration {
    ClockId::CLOCK_MONOTONIC.now().expect("Linux always has a monotonic clock").into()
}

/// The filter of one attached command.
struct Filter {
    fd: Arc<OwnedFd>,
    role: Role,
    member: MemberId,
    /// See [`Call::has_own_root`]. A command enters its image before it is attached, so one look is enough.
    has_own_root: Option<bool>,
}

impl Filter {
    fn receive(&mut self) -> io::Result<Option<Call>> {
        let Some(mut call) = Call::receive(&self.fd, self.role, self.member)? else { return Ok(None) };
        if self.has_own_root.is_none() {
            self.has_own_root = call.is_root(Path::new("/")).ok().map(|is_shared| !is_shared);
        }
        // The slower way to resolve paths is right for any root.
        call.has_own_root = self.has_own_root.unwrap_or(true);
        Ok(Some(call))
    }
}

struct Node {
    filters: Vec<Filter>,
    next_member: MemberId,
    disk: Option<Disk>,
    clock: Option<Clock>,
}

impl Node {
    fn attach(&mut self, filter: OwnedFd, role: Role, name: &str) -> io::Result<()> {
        if self.filters.len() == MAX_FILTERS {
            return Err(io::Error::other("too many commands are attached"));
        }
        // SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP is left off. It gathers all of a node's threads on the listener's processor.
        self.disk.iter_mut().for_each(|disk| disk.tracker.end_idle());
        let member = self.next_member;
        self.next_member += 1;
        if role != Role::Command {
            self.disk.iter_mut().for_each(|disk| disk.note_start(member, name));
        }
        if self.filters.iter().all(|filter| filter.role == Role::Command) {
            self.clock.iter().for_each(Clock::forget_programs);
        }
        self.filters.push(Filter { fd: Arc::new(filter), role, member, has_own_root: None });
        Ok(())
    }

    /// Does the work that is due, and returns the time until there is more.
    fn advance(&mut self) -> io::Result<Option<Duration>> {
        let disk = self.disk.as_mut().map(Disk::advance).transpose()?;
        let clock = self.clock.as_mut().map(Clock::advance).transpose()?.flatten();
        Ok(disk.into_iter().chain(clock).min())
    }

    fn serve_filters(&mut self, events: &[PollFlags]) -> io::Result<()> {
        for (index, events) in events.iter().enumerate().rev() {
            if events.contains(PollFlags::POLLHUP) {
                let gone = self.filters.remove(index);
                self.disk.iter_mut().for_each(|disk| disk.points.detach(gone.member));
                if self.filters.is_empty() {
                    self.disk.iter_mut().for_each(|disk| disk.tracker.begin_idle());
                }
            } else if events.contains(PollFlags::POLLIN)
                && let Some(call) = self.filters[index].receive()?
            {
                self.dispatch(call)?;
            }
        }
        Ok(())
    }

    fn dispatch(&mut self, call: Call) -> io::Result<()> {
        let clock = self.clock.as_mut().filter(|_| call.role != Role::Command);
        if let Err(error) = call.check_readable() {
            self.disk.iter_mut().for_each(|disk| disk.tracker.miss(&call, &error));
            if let Some(clock) = clock {
                clock.miss(&call, &error);
            }
            return call.reply(Reply::Continue);
        }
        match (call.number, clock, &mut self.disk) {
            (libc::SYS_execve | libc::SYS_execveat, Some(clock), _) => clock.on_exec(&call),
            (_, Some(clock), _) if Clock::handles(&call) => clock.on_call(&call),
            (_, _, Some(disk)) => disk.on_call(call),
            _ => call.reply(Reply::Continue),
        }
    }

    fn answer(&mut self, request: Request) -> io::Result<Status> {
        request.check()?;
        let mut status = Status { attached: self.filters.len(), ..Status::default() };
        // Before a power loss, each listener gets a request, and so informs the others in time.
        self.disk.iter_mut().for_each(|disk| disk.tracker.look_for_visitors());
        self.disk.iter_mut().for_each(|disk| disk.points.read_orders());
        let disk = self.disk.as_mut().ok_or_else(|| invalid("the listener was started without --data"));
        let clock =
            self.clock.as_mut().ok_or_else(|| invalid("the listener was started without --clock true"));
        match request {
            Request::Status => {}
            Request::Disk { fault, lease } => disk?.set_fault(fault, lease),
            Request::Clock { offset_ms, lease } => clock?.shift(offset_ms, lease),
            Request::Stall { lease } => disk?.faults.stall_until = now() + lease,
            Request::Settle => disk.map_or(Ok(()), |disk| disk.tracker.settle())?,
            Request::Shutdown => disk.into_iter().for_each(|disk| disk.points.begin_shutdown()),
            Request::PowerLoss { torn_seed } => {
                if status.attached == 0 {
                    status.loss = Some(disk?.power_loss(torn_seed, &mut status.causes));
                }
            }
        }
        self.disk.iter().for_each(|disk| disk.report(&mut status));
        self.clock.iter().for_each(|clock| clock.report(&mut status, request));
        Ok(status)
    }
}
