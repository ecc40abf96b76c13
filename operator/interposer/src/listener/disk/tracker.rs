//! Feeds the model with the node's operations.
//!
//! The kernel executes a call some time after the listener's reply, and does not report when. The tracker
//! therefore remembers the calls that may be *in flight*. It cannot order two such calls on the same file or
//! name, and counts them as durable instead.

mod mapped;

use std::{
    collections::BTreeMap,
    fmt::Display,
    fs::{self, File, Metadata},
    io,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use nix::libc;

use self::mapped::Mapped;
use super::{
    abandoned::Abandoned,
    decode::{Change, Operation, reads_names},
    files::{Folder, Name, Target, id_of, is_deleted, open_by_name},
    outside::OutsideFiles,
    peers::{Peers, Scope},
    unattached::{Snapshot, Visitors},
    undo::{self, Kept, Stash},
};
use crate::{
    Cause, CauseKind, Config,
    fd_path::link_to,
    invalid,
    listener::{call::Call, now},
    model::{FileId, Gap, MAX_FILES, Model, NameChange, WRITE_BACK_AGE},
    outside_paths,
    protocol::{Loss, Role},
};

type FileModel = Model<Rc<File>, Kept>;

struct InFlight {
    call: Call,
    /// The file whose present contents must not be taken as its durable ones.
    file: Option<FileId>,
    /// Whether the call makes what it writes durable, so that no old page of the file may be saved meanwhile.
    is_sync: bool,
    paths: Vec<PathBuf>,
}

pub struct Tracker {
    pub folder: Folder,
    /// The causes that outlast a power loss.
    pub causes: Vec<Cause>,
    model: FileModel,
    stash: Stash,
    peers: Peers,
    /// The time before the present call was decoded. A later sync by another listener may have outdated what
    /// the decoding saw, so it has to cover the call's entry in the journal.
    begun_at: Duration,
    /// Each thread has at most one entry.
    in_flight: Vec<InFlight>,
    mapped: BTreeMap<FileId, Mapped>,
    /// The latest unrecorded change of each kind. It matters only to a power loss that could have lost it.
    gaps: Vec<(Duration, Cause)>,
    pub outside: OutsideFiles,
    abandoned: Abandoned,
    visitors: Option<Visitors>,
    /// The latest time at which a visitor may have run.
    visited_at: Duration,
    /// What the undo log covered when the last attached process exited. It is empty while one runs.
    idle: Snapshot,
    /// Whether any call has come from a process with its own root.
    has_containers: bool,
}

impl Tracker {
    pub fn new(data: &Path, config: &Config) -> io::Result<Self> {
        fs::create_dir_all(&config.state)?;
        let folder = Folder { data: data.canonicalize()?, state: config.state.canonicalize()? };
        // Two volumes of a pod can be on one device. A link to a folder always fails, but the kernel compares
        // the mounts first.
        let is_other_mount = fs::hard_link(&folder.data, folder.state.join("link"))
            .is_err_and(|error| error.kind() == io::ErrorKind::CrossesDevices);
        if folder.data.starts_with(&folder.state) || is_other_mount {
            return Err(invalid(
                "the state folder must be on the same mount as the data, and must not contain it",
            ));
        }
        if fs::read_link("/proc/self")? != Path::new(&std::process::id().to_string()) {
            return Err(invalid("/proc must belong to the listener's PID namespace"));
        }
        let mut model = Model::new(config.limits);
        model.set_rules(config.names);
        let visitors = config.is_container.then(Visitors::watch).transpose();
        let blindness = visitors.as_ref().err().map(|error| {
            Cause::new(
                CauseKind::UnseenSyncs,
                format!("inotify: {error}; raise fs.inotify.max_user_instances"),
            )
        });
        Ok(Self {
            peers: Peers::join(&folder.state, &config.name)?,
            stash: Stash::new(folder.state.join(format!("{}.kept", config.name)))?,
            folder,
            causes: blindness.into_iter().collect(),
            model,
            begun_at: now(),
            in_flight: Vec::new(),
            mapped: BTreeMap::new(),
            gaps: Vec::new(),
            outside: OutsideFiles::default(),
            visitors: visitors.unwrap_or_default(),
            visited_at: Duration::ZERO,
            abandoned: Abandoned::next_to(&config.socket),
            idle: Snapshot::default(),
            has_containers: false,
        })
    }

    fn unsynced_paths(&self) -> impl Iterator<Item = PathBuf> {
        let files = self.model.files().flat_map(|file| fs::read_link(link_to(file)));
        files.chain(self.model.names().cloned())
    }

    /// Tells later listeners if the undo log ends while a power loss could still take something back.
    pub fn abandon(&mut self) -> io::Result<()> {
        self.sweep();
        self.adopt_syncs_of_peers()?;
        self.unsynced_paths().next().map_or(Ok(()), |path| self.abandoned.record(&path))
    }

    /// Notes that no attached process is left.
    pub fn begin_idle(&mut self) {
        self.idle = Snapshot::of(self.unsynced_paths());
    }

    /// Counts everything as synced if a file of the undo log was edited while the node was down.
    pub fn end_idle(&mut self) {
        if std::mem::take(&mut self.idle).is_outdated() {
            self.model.keep_all();
        }
    }

    pub fn look_for_visitors(&mut self) {
        let Some(visitors) = &mut self.visitors else { return };
        let noted = visitors.look().and_then(|is_visited| {
            if is_visited {
                self.visited_at = now();
                self.peers.publish_sync(Scope::Unknown)?;
            }
            Ok(())
        });
        if let Err(error) = noted {
            Cause::new(CauseKind::UnseenSyncs, format!("other processes: {error}")).add_to(&mut self.causes);
        }
    }

    /// Forgets calls that have returned. This must precede the decoding, whose result they could outdate.
    pub fn begin(&mut self, call: &Call) {
        self.begun_at = now();
        self.has_containers |= call.has_own_root;
        self.in_flight.retain(|other| {
            other.call.thread != call.thread && !(reads_names(call) && other.call.has_returned())
        });
    }

    /// Notes a call that could not be interpreted, and may have been a sync.
    pub fn miss(&mut self, call: &Call, error: &io::Error) {
        if call.is_waiting() {
            Cause::new(CauseKind::UnseenSyncs, format!("thread {}: {error}", call.thread))
                .add_to(&mut self.causes);
        }
    }

    pub fn record(&mut self, call: &Call, operation: Operation) -> io::Result<()> {
        match operation {
            Operation::File(file, change) => self.change_file(call, &file, change),
            Operation::SyncAll { .. } => self.sync_all(),
            Operation::Create(name) => self.change_name(call, None, &name, name.metadata.is_none()),
            Operation::Remove(name) => self.change_name(call, None, &name, name.metadata.is_some()),
            Operation::Rename(from, to) => {
                if !to.is_inside && call.role != Role::Command {
                    self.outside.note_new_contents(&to.path, now());
                }
                self.change_name(call, Some(&from), &to, from.metadata.is_some())
            }
            Operation::Irreversible { names, .. } if names.iter().any(|name| name.is_inside) => {
                self.add_in_flight(call, None, names.into_iter().map(|name| name.path).collect());
                self.commit_journal()
            }
            _ => Ok(()),
        }
    }

    /// Notes a sync that a disk fault has failed. A node cannot learn of the failure of `sync`, which so loses nothing.
    pub fn fail_sync(&mut self, call: &Call, operation: &Operation) {
        let is_failed = |id: FileId| match operation {
            Operation::File(file, Change::Sync) => id == id_of(&file.metadata),
            _ => call.number == libc::SYS_syncfs,
        };
        // The node may store into a page of a mapping again, without any change that the listener could see.
        let failed =
            self.model.tracked_files().filter(|(id, _)| is_failed(*id) && !self.mapped.contains_key(id));
        for (id, file) in failed.map(|(id, file)| (id, Rc::clone(file))).collect::<Vec<_>>() {
            self.announce(id, &link_to(&file), |model| model.fail_sync(id, now()));
        }
    }

    pub fn settle(&mut self) -> io::Result<()> {
        self.model.keep_all();
        self.sync_all()?;
        self.peers.release(|id, _| !self.model.covers(id))
    }

    /// Releases deleted files, and what Linux would have written back by now.
    pub fn sweep(&mut self) {
        let expired = now().saturating_sub(WRITE_BACK_AGE);
        self.in_flight.retain(|other| !other.call.has_returned());
        self.mapped.retain(|_, mapped| !is_deleted(&mapped.file));
        self.model.discard(|file| is_deleted(file));
        self.model.sync_until(expired);
        self.gaps.retain(|(at, _)| *at > expired);
        self.outside.sweep(expired);
        if let Err(error) = self.peers.release(|_, file| is_deleted(file)) {
            Cause::new(CauseKind::UntrackedFile, format!("a deleted file: {error}")).add_to(&mut self.causes);
        }
        self.copy_all_mapped();
    }

    /// Takes back what was not synced. No attached process may be left. `causes` gets the causes that concern
    /// only this power loss.
    pub fn power_loss(&mut self, torn_seed: Option<u64>, causes: &mut Vec<Cause>) -> Loss {
        self.in_flight.clear();
        self.mapped.clear();
        self.end_idle();
        self.sweep();
        causes.extend(self.gaps.drain(..).map(|(_, cause)| cause).chain(self.abandoned.take()));
        if let Some(path) = self.outside.at_risk(&self.folder) {
            Cause::new(CauseKind::UntrackedFile, outside_paths::describe(&path)).add_to(causes);
        }
        if let Err(error) = self.adopt_syncs_of_peers() {
            Cause::new(CauseKind::UnseenSyncs, format!("another container: {error}"))
                .add_to(&mut self.causes);
        }
        if self.model.oldest_change().is_some_and(|at| at <= self.visited_at) {
            let detail = "end `kubectl exec` and `netsplit exec` in the node's pod 30 s before a power loss";
            causes.push(Cause::new(CauseKind::UnattachedProcess, detail));
            self.model.keep_all();
        }
        if self
            .causes
            .iter()
            .any(|cause| matches!(cause.kind, CauseKind::UnseenSyncs | CauseKind::SharedFile))
        {
            self.model.keep_all();
        }
        let mut lost = Vec::new();
        let result = undo::apply(self.model.power_loss(torn_seed), &self.folder, &mut lost);
        if let Err(error) = result.and_then(|()| self.peers.release(|_, _| true)) {
            Cause::new(CauseKind::UndoFailed, error).add_to(causes);
        }
        Loss { names: self.model.rules(), torn_seed, lost }
    }

    fn adopt_syncs_of_peers(&mut self) -> io::Result<()> {
        self.model.sync_until(self.peers.last_sync(Scope::Everything)?);
        self.model.commit_journal_until(self.peers.last_sync(Scope::Journal)?);
        self.visited_at = self.visited_at.max(self.peers.last_sync(Scope::Unknown)?);
        Ok(())
    }

    fn sync_all(&mut self) -> io::Result<()> {
        self.model.sync_until(Duration::MAX);
        self.gaps.clear();
        self.outside.note_sync(..);
        self.copy_all_mapped();
        self.peers.publish_sync(Scope::Everything)
    }

    /// Applies to files outside of the folder too, because they can have a second name inside it.
    fn sync(&mut self, file: &Target, range: Option<Range<u64>>) -> io::Result<()> {
        let id = id_of(&file.metadata);
        match range.filter(|_| !self.has_race(id)) {
            Some(range) => {
                let synced = self.model.sync_range(id, &file.path, range);
                self.note_error(id, &file.link, synced);
            }
            None => self.model.sync(id, Some(&file.path)),
        }
        self.outside.note_sync(id..=id);
        if file.metadata.is_file() && file.metadata.nlink() > 1 {
            // The file may have been created under its other name.
            self.model.commit_journal();
        }
        self.copy_mapped(id);
        self.peers.publish_sync(Scope::Journal)
    }

    fn commit_journal(&mut self) -> io::Result<()> {
        self.model.commit_journal();
        self.peers.publish_sync(Scope::Journal)
    }

    fn change_file(&mut self, call: &Call, file: &Target, change: Change) -> io::Result<()> {
        let id = id_of(&file.metadata);
        let is_named_file = file.metadata.is_file() && file.metadata.nlink() > 0;
        let is_ours = self.model.covers(id) || (file.is_inside && is_named_file);
        if is_ours {
            self.claim(id, &file.link, &file.path)?;
        } else if is_named_file && call.role != Role::Command {
            self.outside.record(file, &change, now())?;
        }
        match change {
            Change::Sync => self.sync(file, None)?,
            Change::SyncRange(range) => self.sync(file, Some(range))?,
            Change::SyncedWrite(range) if !self.mapped.contains_key(&id) && !self.has_race(id) => {
                // Another thread may have appended since the call was decoded, so that this append lands later.
                let end = if range.end > file.metadata.len() { u64::MAX } else { range.end };
                self.sync(file, Some(range.start..end))?;
                self.add_sync_in_flight(call, id);
            }
            // The new contents of a mapped file cannot be copied before the call has returned.
            Change::SyncedWrite(_) | Change::Rearrange => {
                self.add_sync_in_flight(call, id);
                self.model.keep(id);
                self.sync(file, None)?;
            }
            _ if !is_ours => {}
            Change::Write(range) => self.announce(id, &file.link, |model| model.write(id, range)),
            Change::Allocate(_, size) if size <= file.metadata.len() => {}
            Change::Resize(_) if reads_names(call) && self.is_contended(&file.path) => {
                // It is unknown which file the path will refer to.
                self.add_in_flight(call, Some(id), vec![file.path.clone()]);
                self.model.keep(id);
                self.sync_all()?;
            }
            Change::Resize(size) | Change::Allocate(_, size) => {
                self.announce(id, &file.link, |model| model.resize(id, size, now()));
                self.add_in_flight(
                    call,
                    Some(id),
                    reads_names(call).then(|| file.path.clone()).into_iter().collect(),
                );
            }
            Change::Map => self.map(file)?,
        }
        Ok(())
    }

    /// Tracks the file behind a link in `/proc`, and tells the model of a change to it.
    fn announce(&mut self, id: FileId, link: &Path, change: impl FnOnce(&mut FileModel) -> Result<(), Gap>) {
        let announced = self.track(id, link).and_then(|()| change(&mut self.model));
        self.note_error(id, link, announced);
    }

    fn note_error(&mut self, id: FileId, link: &Path, result: Result<(), Gap>) {
        let Err(gap) = result else { return };
        // If the link is gone, the thread was killed before it could make the change.
        let Ok(path) = fs::read_link(link) else { return };
        let has_most_files = self.model.has_most_files();
        self.model.keep(id);
        match gap {
            Gap::Full if has_most_files => {
                let why = format!("{MAX_FILES} other files have unsynced changes, which is the limit");
                self.note_gap(CauseKind::UndoLogFull, &path, &why);
            }
            Gap::Full => self.note_gap(CauseKind::UndoLogFull, &path, "no room for its old contents"),
            Gap::Unreadable => {
                self.note_gap(CauseKind::UntrackedFile, &path, "its old contents cannot be read");
            }
        }
    }

    /// Returns whether a call in flight may change what the model would now take as the file's durable contents.
    fn has_race(&mut self, id: FileId) -> bool {
        let is_tracked = self.model.is_tracked(id);
        let races = |other: &InFlight| other.file == Some(id) && (other.is_sync || !is_tracked);
        self.in_flight.retain(|other| !races(other) || !other.call.has_returned());
        self.in_flight.iter().any(races)
    }

    fn track(&mut self, id: FileId, link: &Path) -> Result<(), Gap> {
        if self.has_race(id) {
            self.model.sync(id, None);
            return Ok(());
        }
        if self.model.is_tracked(id) {
            return Ok(());
        }
        let own = self.open_on_own_mount(id, link).map(|file| (link_to(&file), file));
        let link = own.as_ref().map_or(link, |(link, _)| link);
        // A descriptor for writing would keep the node from executing the file (ETXTBSY).
        let file =
            File::open(link).ok().filter(|file| file.metadata().is_ok_and(|metadata| id_of(&metadata) == id));
        self.model.track(id, Rc::new(file.ok_or(Gap::Unreadable)?), now())
    }

    /// Returns `None` if the link itself is as good, or is the only way to the file.
    fn open_on_own_mount(&self, id: FileId, link: &Path) -> Option<File> {
        self.has_containers.then(|| open_by_name(link, id)).flatten()
    }

    /// Records a creation, removal or rename. `has_effect` says whether it would change the present folder.
    fn change_name(
        &mut self,
        call: &Call,
        from: Option<&Name>,
        to: &Name,
        has_effect: bool,
    ) -> io::Result<()> {
        let names = || from.into_iter().chain([to]);
        if !names().any(|name| name.is_inside) {
            return Ok(());
        }
        let is_contended = names().any(|name| self.is_contended(&name.path));
        self.add_in_flight(call, None, names().map(|name| name.path.clone()).collect());
        if !has_effect {
            return if is_contended { self.commit_journal() } else { Ok(()) };
        }
        let mut concerns: Vec<_> = names().map(|name| name.parent).collect();
        for name in names() {
            if let Some(id) = name.metadata.as_ref().filter(|file| file.is_file()).map(id_of) {
                self.claim(id, &name.path, &name.path)?;
                concerns.push(id);
            }
        }
        if is_contended || !names().all(is_reversible) {
            return self.commit_journal();
        }
        let replaced = match to.metadata.as_ref().map(|_| self.stash.keep(&to.path)).transpose() {
            Ok(replaced) => replaced,
            Err(error) => {
                self.note_gap(CauseKind::UntrackedFile, &to.path, error);
                return self.commit_journal();
            }
        };
        let change = NameChange {
            path: to.path.clone(),
            from: from.and_then(|from| Some((from.path.clone(), id_of(from.metadata.as_ref()?)))),
            replaced,
            replaced_bytes: to.metadata.as_ref().map_or(0, |file| file.blocks() * 512),
            concerns,
        };
        if self.model.change_name(change, self.begun_at).is_err() {
            self.note_gap(CauseKind::UndoLogFull, &to.path, "no room for its creation, removal or rename");
        }
        Ok(())
    }

    fn is_contended(&self, path: &Path) -> bool {
        self.in_flight.iter().flat_map(|other| &other.paths).any(|other| path.starts_with(other))
    }

    fn add_in_flight(&mut self, call: &Call, file: Option<FileId>, paths: Vec<PathBuf>) {
        self.in_flight.push(InFlight { call: call.clone(), file, is_sync: false, paths });
    }

    fn add_sync_in_flight(&mut self, call: &Call, file: FileId) {
        self.in_flight.push(InFlight {
            call: call.clone(),
            file: Some(file),
            is_sync: true,
            paths: Vec::new(),
        });
    }

    /// Claims the file that `link` opens, and that messages call `path`.
    fn claim(&mut self, id: FileId, link: &Path, path: &Path) -> io::Result<()> {
        if self.peers.claim_count() >= 2 * MAX_FILES {
            self.peers.release(|id, _| !self.model.covers(id))?;
        }
        if !self.peers.claim(id, link)? {
            Cause::new(CauseKind::SharedFile, self.folder.relative(path).display()).add_to(&mut self.causes);
            // This keeps the other listener from taking back what our processes sync.
            self.peers.publish_sync(Scope::Everything)?;
        }
        Ok(())
    }

    fn note_gap(&mut self, kind: CauseKind, path: &Path, why: impl Display) {
        self.gaps.retain(|(_, cause)| cause.kind != kind);
        self.gaps.push((now(), Cause::new(kind, format!("{}: {why}", self.folder.relative(path).display()))));
    }
}

fn is_reversible(name: &Name) -> bool {
    // In another mount namespace, the same path can lead to another folder than it does for the listener.
    let parent = name.path.parent().and_then(|parent| parent.metadata().ok());
    name.is_inside
        && name.metadata.as_ref().is_none_or(Metadata::is_file)
        && parent.is_some_and(|parent| id_of(&parent) == name.parent)
}
