//! Peer-to-peer file sharing. A file's id is the BLAKE3 hash of its bytes, and each piece is sent with the
//! Merkle path from that hash to the piece. The swarm accesses the disk itself, but gets the time and the
//! network from its host.
//!
//! Memory use grows with the size of a file by only one bit for each piece and peer.

mod bits;
mod credit;
mod fetch;
mod file;
mod pace;
mod peers;
mod search;
mod shelf;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use file::File;
pub use file::Progress;
use netsplit_core::{Hash, PublicKey};
use pace::Pacer;
use rand::{SeedableRng as _, rngs::SmallRng};
pub use shelf::{PIECE_BYTES, Upload};
use shelf::{Shelf, Stored};
pub use wire::{Body, Message};

/// The maximum number of files. Each file keeps two file descriptors open.
const MAX_FILES: usize = 128;

#[derive(Clone, Debug)]
pub struct Config {
    pub folder: PathBuf,
    pub disk_bytes: u64,
    /// The upload and download limits in bits per second, across all peers.
    pub upload: Option<u64>,
    pub download: Option<u64>,
    pub seed: u64,
}

/// The services that the swarm needs from the node that runs it.
pub trait Host {
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Duration;

    fn peers(&self) -> Vec<PublicKey>;

    /// Sends a message to a peer. The message may be dropped.
    fn send(&self, to: &PublicKey, message: Message);

    /// Reports that the peer has sent invalid data.
    fn blame(&self, peer: &PublicKey);
}

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("the file has {size} bytes, and there is room for {room}: remove files, or raise `files.disk`")]
    NoRoom { size: u64, room: u64 },
    #[error("the node has {MAX_FILES} files, the most allowed: remove one")]
    TooMany,
    #[error("the file does not have the {0} bytes that were announced")]
    OtherSize(u64),
    #[error("the node does not have file {0}")]
    Unknown(Hash),
    #[error("a piece is missing or was damaged, and is being fetched: try again")]
    NotWhole,
    #[error("the disk of the files has failed: {0}")]
    Disk(#[from] io::Error),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub choked: u64,
}

#[derive(Debug)]
pub struct Swarm<H> {
    pub host: H,
    pub counts: Counts,
    shelf: Shelf,
    files: BTreeMap<Hash, File>,
    sources: BTreeMap<PublicKey, fetch::Source>,
    /// The granted requests that are waiting for upload bandwidth.
    granted: VecDeque<(PublicKey, Hash, u32)>,
    credit: credit::Credit,
    searches: BTreeMap<u64, search::Trail>,
    upload: Pacer,
    download: Pacer,
    random: SmallRng,
}

/// Removes control characters from a file name and shortens it, because names are not verified and are shown
/// in terminals.
fn plain(name: &str) -> String {
    name.chars().filter(|letter| !letter.is_control()).take(100).collect()
}

impl<H: Host> Swarm<H> {
    /// Opens the swarm's folder, and reads and verifies all stored files.
    pub fn open(config: Config, host: H) -> io::Result<Self> {
        let shelf = Shelf { folder: config.folder, limit: config.disk_bytes };
        let mut files = BTreeMap::new();
        for (id, name) in shelf.load()? {
            let folder = shelf.folder_of(&id);
            let mut file = File::default();
            file.name = plain(&name);
            file.stored = folder.join("data").exists().then(|| Stored::open(&folder, &id)).transpose()?;
            file.verify()?;
            files.insert(id, file);
        }
        Ok(Self {
            host,
            counts: Counts::default(),
            shelf,
            files,
            sources: BTreeMap::new(),
            granted: VecDeque::new(),
            credit: credit::Credit::default(),
            searches: BTreeMap::new(),
            upload: Pacer::new(config.upload),
            download: Pacer::new(config.download),
            random: SmallRng::seed_from_u64(config.seed),
        })
    }

    pub fn list(&self) -> Vec<Progress> {
        self.files.iter().map(|(id, file)| file.progress(*id, self.host.now())).collect()
    }

    pub fn stored_bytes(&self) -> u64 {
        self.files.values().map(File::bytes).sum()
    }

    /// Starts a download, unless it has already started. The download continues until the file is complete or
    /// removed, even across a restart.
    pub fn fetch(&mut self, id: Hash) -> Result<Progress, FileError> {
        let is_new = !self.files.contains_key(&id);
        if is_new && self.files.len() >= MAX_FILES {
            return Err(FileError::TooMany);
        }
        let file = self.files.entry(id).or_default();
        if file.carried_until.take().is_some() || is_new {
            file.next_search = self.host.now() + search::AFTER_GREETING;
            self.shelf.name(&id, &file.name)?;
        }
        Ok(file.progress(id, self.host.now()))
    }

    pub fn upload(&self, size: u64) -> Result<Upload, FileError> {
        self.shelf.reserve(size)
    }

    /// Adds a file that a user has uploaded. `id` is the hash that [`Upload::finish`] returned.
    pub fn add(&mut self, id: Hash, name: &str, upload: &Upload) -> Result<Progress, FileError> {
        self.fetch(id)?;
        let file = self.files.entry(id).or_default();
        let stored = self.shelf.place(&id, upload)?;
        (0..stored.pieces()).for_each(|piece| file.have.set(piece, true));
        file.name = plain(name);
        file.stored = Some(stored);
        file.is_size_proven = true;
        file.problem = None;
        self.shelf.name(&id, &file.name)?;
        self.shelf.sync(&id)?;
        Ok(file.progress(id, self.host.now()))
    }

    /// Returns the verified bytes of a piece, or `None` if the piece is beyond the end of the file.
    pub fn read(&mut self, id: Hash, piece: u32) -> Result<Option<Vec<u8>>, FileError> {
        let file = self.files.get_mut(&id).ok_or(FileError::Unknown(id))?;
        let stored = file.stored.as_ref().ok_or(FileError::NotWhole)?;
        if piece >= stored.pieces() {
            return Ok(None);
        }
        let length = stored.length(piece);
        let mut proven = file.read(piece)?.ok_or(FileError::NotWhole)?;
        Ok(Some(proven.split_off(proven.len() - length as usize)))
    }

    pub fn remove(&mut self, id: Hash) -> Result<(), FileError> {
        for peer in self.files.remove(&id).ok_or(FileError::Unknown(id))?.peers.keys() {
            self.send(peer, id, Body::Gone);
        }
        // There may be room now.
        self.files.values_mut().for_each(|file| file.problem = None);
        Ok(self.shelf.remove(&id)?)
    }

    fn send(&self, to: &PublicKey, file: Hash, body: Body) {
        self.host.send(to, Message { file, body });
    }
}
