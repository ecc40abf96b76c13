//! Watches the listeners of one node for its parent, which is the sandbox or the shim, and writes the evidence.
//! It also has the requests that a launcher sends to all of them.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use netsplit_interposer::{
    Cause, CauseKind, Client, frame,
    points::{self, Reports},
    protocol::{Request, Status},
};
use netsplit_shim_protocol::{
    files,
    interposition::{
        EVIDENCE_FILE, Evidence, UNSUPPORTED_EXTENSION, client, files_with, own_listener, read_evidence,
        socket, sockets,
    },
    launch::MAIN_PROCESS,
    node_log::say,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval while crash points are armed, because a node waits at its point until that is reported.
const ARMED_INTERVAL: Duration = Duration::from_millis(50);
/// The file with the last status of the node's own listener, if that was ended on purpose.
const CLOSED_FILE: &str = "interposer-closed";

/// The watch ends when the last clone is dropped. All methods except [`Self::lost`] can block.
#[derive(Clone, Debug)]
pub struct Listeners {
    shared: Arc<Shared>,
    _handle: Arc<()>,
}

#[derive(Debug)]
struct Shared {
    records: PathBuf,
    handles: Weak<()>,
    lost: OnceLock<Cause>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    evidence: Evidence,
    /// What the predecessors of the node's own listener have observed.
    inherited: Status,
    /// The same, together with the present listener. Those of sidecars outlive it.
    own: Status,
    /// The listeners that answered the latest check.
    clients: Vec<Client>,
    /// When each sidecar's listener among them created its socket.
    sidecars: BTreeMap<PathBuf, SystemTime>,
    has_write_failed: bool,
}

impl Listeners {
    /// Starts a thread that checks the listeners. If one stops or dies, it calls `on_lost`, which has to kill
    /// the node.
    pub fn watch(records: &Path, on_lost: impl FnOnce(Cause) + Send + 'static) -> io::Result<Self> {
        let handle = Arc::new(());
        let shared = Arc::new(Shared {
            records: records.to_owned(),
            handles: Arc::downgrade(&handle),
            lost: OnceLock::new(),
            state: Mutex::new(State::resume(records)?),
        });
        shared.check();
        let listeners = Self { shared: Arc::clone(&shared), _handle: handle };
        thread::Builder::new().name("listeners".to_owned()).spawn(move || {
            while shared.handles.strong_count() > 0 {
                if let Some(cause) = shared.lost.get() {
                    return on_lost(cause.clone());
                }
                let is_armed = !shared.state().evidence.status.crash.points.is_empty();
                thread::sleep(if is_armed { ARMED_INTERVAL } else { CHECK_INTERVAL });
                shared.check();
            }
        })?;
        Ok(listeners)
    }

    pub fn lost(&self) -> Option<Cause> {
        self.shared.lost.get().cloned()
    }

    /// Updates the evidence. Call this after the node has exited, and before you report that.
    pub fn check_exit(&self) {
        self.shared.check();
    }

    /// Cuts the node's power, and writes the result or the failure into the evidence.
    ///
    /// `kill` is always called, and must return only when the launcher is gone. Until this returns, the node
    /// must neither start nor be reported as down.
    pub fn power_off(&self, torn_seed: Option<u64>, kill: impl FnOnce()) {
        self.shared.check();
        let clients = self.shared.state().clients.clone();
        if clients.is_empty() {
            return kill();
        }
        let answer = netsplit_interposer::power_off(&clients, torn_seed, kill).unwrap_or_else(|error| {
            Status { causes: vec![Cause::new(CauseKind::UndoFailed, error)], ..Status::default() }
        });
        self.shared.state().evidence.add_power_loss(answer);
        self.shared.check();
    }

    /// Ends the watch before the node's own listener is ended on purpose. The next watch of the folder then
    /// continues the evidence.
    pub fn close(&self) {
        self.shared.check();
        if self.lost().is_none()
            && let Err(error) = self.shared.state().close(&self.shared.records)
        {
            say(&format!("cannot record the end of the seccomp listener: {error}"));
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check(&self) {
        let mut state = self.state();
        if state.evidence.is_closed || self.lost.get().is_some() {
            return;
        }
        let lost = state.update(&self.records).err();
        // The folder may belong to another watch by now.
        if self.handles.strong_count() == 0 {
            return;
        }
        state.evidence.status.causes.extend(lost.clone());
        let written = files::replace_bytes(&self.records, EVIDENCE_FILE, &state.evidence.encode());
        if !std::mem::replace(&mut state.has_write_failed, written.is_err())
            && let Err(error) = written
        {
            say(&format!("cannot record the status of the seccomp listener: {error}"));
        }
        if let Some(cause) = lost {
            state.clients.clear();
            self.lost.get_or_init(|| cause);
        }
    }
}

impl State {
    fn resume(records: &Path) -> io::Result<Self> {
        let closed = files::read_bytes(records, CLOSED_FILE)?;
        let earlier = Evidence::decode(&read_evidence(records)?).filter(|earlier| earlier.is_closed);
        let (evidence, inherited) = earlier.zip(frame::from_bytes(&closed).ok()).unwrap_or_else(|| {
            let instance = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
            (Evidence { instance, ..Evidence::default() }, Status::default())
        });
        Ok(Self { evidence: Evidence { is_closed: false, ..evidence }, inherited, ..Self::default() })
    }

    fn close(&mut self, records: &Path) -> io::Result<()> {
        self.evidence.is_closed = true;
        let inherited = Status { attached: 0, crash: Reports::default(), ..self.own.clone() };
        files::replace_bytes(records, CLOSED_FILE, &frame::to_bytes(&inherited))?;
        files::replace_bytes(records, EVIDENCE_FILE, &self.evidence.encode())
    }

    fn update(&mut self, records: &Path) -> Result<(), Cause> {
        let unreachable = |error: io::Error| {
            Cause::new(CauseKind::ListenerDied, format!("cannot read {}: {error}", records.display()))
        };
        let refusal = files_with(records, UNSUPPORTED_EXTENSION).map_err(unreachable)?.pop();
        self.evidence.unsupported = refusal.and_then(|file| fs::read_to_string(file).ok());
        let known = std::mem::take(&mut self.sidecars);
        self.clients.clear();
        let mut status = Status::default();
        if self.evidence.unsupported.is_none() {
            let own = client(socket(records, MAIN_PROCESS));
            status = own.check()?;
            status.merge(self.inherited.clone());
            self.own = status.clone();
            for socket in
                sockets(records).map_err(unreachable)?.into_iter().filter(|other| *other != own.socket)
            {
                let before = known.get(&socket).copied();
                status.merge(self.ask_sidecar(socket, before)?);
            }
            self.clients.push(own);
        }
        status.loss = self.evidence.status.loss.take();
        self.evidence.status = status;
        self.evidence.checks += 1;
        Ok(())
    }

    /// Returns an empty status if the sidecar's container was stopped, which removes the socket, or if the socket
    /// has never answered, and so is left over from an earlier container.
    fn ask_sidecar(&mut self, socket: PathBuf, before: Option<SystemTime>) -> Result<Status, Cause> {
        let client = client(socket);
        let answer = client.check();
        let Ok(created) = client.socket.metadata().and_then(|file| file.modified()) else {
            return Ok(Status::default());
        };
        if before.is_some_and(|before| before != created) {
            return Err(Cause::new(CauseKind::ListenerDied, format!("{} is new", client.socket.display())));
        }
        match answer {
            Err(cause) if cause.kind == CauseKind::ListenerDied && before.is_none() => Ok(Status::default()),
            answer => {
                self.sidecars.insert(client.socket.clone(), created);
                self.clients.push(client);
                answer
            }
        }
    }
}

/// Makes all listeners count the node's folder as synced. The launcher calls this whenever it changes the
/// folder, and at no other time: a power loss must still take back what was written before a kill.
pub(crate) fn settle() -> io::Result<()> {
    tell_all(Request::Settle)
}

/// Tells the listeners of a node that has had crash points that SIGTERM comes next.
pub(crate) fn announce_shutdown() {
    if own_listener().is_some_and(|own| own.socket.with_file_name(points::FILE).exists())
        && let Err(error) = tell_all(Request::Shutdown)
    {
        say(&format!("cannot announce the shutdown to the seccomp listener: {error}"));
    }
}

fn tell_all(request: Request) -> io::Result<()> {
    let own = own_listener();
    let Some(records) = own.as_ref().and_then(|own| own.socket.parent()) else { return Ok(()) };
    sockets(records)?.into_iter().try_for_each(|socket| match client(socket).request(request) {
        // The undo log has ended with its listener.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(()),
        answer => answer.map(drop),
    })
}
