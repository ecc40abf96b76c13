//! Stores files on disk. Each file has a folder with its `name`, its `data` and the `tree` of its hashes.
//!
//! The set of downloaded pieces is not stored. Instead, the node verifies all pieces when it starts. A
//! download therefore never syncs to disk, and never makes the consensus log wait for such a sync.

use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use bao_tree::io::outboard::{EmptyOutboard, PreOrderOutboard};
use bao_tree::io::sync::{WriteAt, decode_ranges, encode_ranges_validated, outboard};
use bao_tree::io::{DecodeError, EncodeError};
use bao_tree::{BaoTree, BlockSize, ChunkNum, ChunkRanges};
use netsplit_core::Hash;
use tempfile::TempDir;
use tracing::warn;

use crate::FileError;

pub const PIECE_BYTES: u64 = 128 << 10;
const PIECE: BlockSize = BlockSize::from_chunk_log(7);
pub(crate) const MAX_PIECES: u32 = 1 << 19;
/// The maximum size of a file, which is 64 GiB.
const MAX_BYTES: u64 = MAX_PIECES as u64 * PIECE_BYTES;
/// The disk space that is kept free for the chain.
const KEPT_FREE: u64 = 256 << 20;

#[derive(Debug)]
pub(crate) struct Shelf {
    pub folder: PathBuf,
    pub limit: u64,
}

impl Shelf {
    pub fn folder_of(&self, id: &Hash) -> PathBuf {
        self.folder.join(id.to_string())
    }

    fn folders(&self) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(&self.folder)?.map(|entry| Ok(entry?.path())).collect()
    }

    /// Returns the ids and names of the stored files. Folders without a name are deleted, because they belong
    /// to interrupted uploads or to files that were only carried.
    pub fn load(&self) -> io::Result<Vec<(Hash, String)>> {
        fs::create_dir_all(&self.folder)?;
        let mut files = Vec::new();
        for folder in self.folders()?.into_iter().filter(|folder| folder.is_dir()) {
            match folder.file_name().and_then(|id| id.to_str()?.parse().ok()) {
                Some(id) if folder.join("name").try_exists()? => {
                    files.push((id, String::from_utf8_lossy(&fs::read(folder.join("name"))?).into_owned()));
                }
                _ => fs::remove_dir_all(folder)?,
            }
        }
        Ok(files)
    }

    pub fn name(&self, id: &Hash, name: &str) -> io::Result<()> {
        fs::create_dir_all(self.folder_of(id))?;
        fs::write(self.folder_of(id).join("name"), name)
    }

    pub fn remove(&self, id: &Hash) -> io::Result<()> {
        if self.folder_of(id).exists() { fs::remove_dir_all(self.folder_of(id)) } else { Ok(()) }
    }

    /// Checks that there is room for a file of `size` bytes, of which `present` bytes are already on the
    /// disk.
    fn check_room(&self, size: u64, present: u64) -> Result<(), FileError> {
        let used: u64 = self
            .folders()?
            .iter()
            .filter_map(|folder| Some(folder.join("data").metadata().ok()?.len()))
            .sum();
        let disk = nix::sys::statvfs::statvfs(&self.folder).map_err(io::Error::from)?;
        let free = (disk.blocks_available() * disk.fragment_size()).saturating_sub(KEPT_FREE);
        let room = (present + self.limit.saturating_sub(used).min(free)).min(MAX_BYTES);
        if size > room {
            return Err(FileError::NoRoom { size, room });
        }
        Ok(())
    }

    /// Allocates space for a file that a user adds.
    pub fn reserve(&self, size: u64) -> Result<Upload, FileError> {
        self.check_room(size, 0)?;
        let folder = TempDir::new_in(&self.folder)?;
        let data = File::create_new(folder.path().join("data"))?;
        allocate(&data, size)?;
        Ok(Upload { folder, data, size, written: 0 })
    }

    /// Allocates space for a download, and keeps any part of the file that is already on the disk.
    pub fn make_room(&self, id: &Hash, size: u64) -> Result<Stored, FileError> {
        let folder = self.folder_of(id);
        let path = folder.join("data");
        if path.try_exists()? {
            self.check_room(size, path.metadata()?.len())?;
            allocate(&File::options().write(true).open(path)?, size)?;
            Ok(Stored::open(&folder, id)?)
        } else {
            Ok(self.place(id, &self.reserve(size)?)?)
        }
    }

    pub fn place(&self, id: &Hash, upload: &Upload) -> io::Result<Stored> {
        let folder = self.folder_of(id);
        fs::create_dir_all(&folder)?;
        for part in ["tree", "data"].into_iter().filter(|part| upload.folder.path().join(part).exists()) {
            fs::rename(upload.folder.path().join(part), folder.join(part))?;
        }
        Stored::open(&folder, id)
    }

    /// Syncs the file's name and its folders. Together with [`Upload::finish`], this makes a file durable.
    pub fn sync(&self, id: &Hash) -> io::Result<()> {
        [&self.folder_of(id).join("name"), &self.folder_of(id), &self.folder]
            .into_iter()
            .try_for_each(|path| File::open(path)?.sync_all())
    }
}

/// Allocates all of a file's space at once, so that no later write finds the disk full.
fn allocate(data: &File, size: u64) -> io::Result<()> {
    if size > 0 {
        nix::fcntl::posix_fallocate(data, 0, size as i64)?;
    }
    data.set_len(size)
}

/// A file that a user is uploading. Its temporary folder is deleted when it is dropped.
#[derive(Debug)]
pub struct Upload {
    folder: TempDir,
    data: File,
    size: u64,
    written: u64,
}

impl Upload {
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), FileError> {
        /// The number of bytes between two syncs. One large sync would delay the syncs of the consensus log.
        const SYNC_EVERY: u64 = 8 << 20;
        self.written += bytes.len() as u64;
        if self.written > self.size {
            return Err(FileError::OtherSize(self.size));
        }
        self.data.write_all(bytes)?;
        if self.written % SYNC_EVERY < bytes.len() as u64 {
            self.data.sync_data()?;
        }
        Ok(())
    }

    /// Hashes the file and returns its id. The file is also synced to disk, because it may be the only copy.
    pub fn finish(&mut self) -> Result<Hash, FileError> {
        if self.written != self.size {
            return Err(FileError::OtherSize(self.size));
        }
        let mut stored = Stored::open(self.folder.path(), &Hash::ZERO)?;
        self.data.rewind()?;
        let id = outboard(&self.data, stored.tree.tree, &mut stored.tree)?;
        self.data.sync_all()?;
        stored.tree.data.sync_all()?;
        Ok(Hash::from_bytes(id.into()))
    }
}

#[derive(Debug)]
pub(crate) struct Stored {
    data: File,
    tree: PreOrderOutboard<File>,
}

fn pieces(size: u64) -> u64 {
    size.div_ceil(PIECE_BYTES).max(1)
}

fn chunks(piece: u64) -> ChunkRanges {
    ChunkRanges::from(ChunkNum(piece << PIECE.chunk_log())..ChunkNum((piece + 1) << PIECE.chunk_log()))
}

/// Returns whether `proven` proves that the file has `size` bytes. Only the last piece can prove this.
pub(crate) fn proves_size(id: &Hash, size: u64, proven: &[u8]) -> bool {
    struct Nowhere;
    impl WriteAt for Nowhere {
        fn write_at(&mut self, _: u64, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let tree = EmptyOutboard { tree: BaoTree::new(size, PIECE), root: (*id.as_bytes()).into() };
    pieces(size) <= MAX_PIECES.into()
        && decode_ranges(proven, &chunks(pieces(size) - 1), Nowhere, tree).is_ok()
}

impl Stored {
    pub fn open(folder: &Path, id: &Hash) -> io::Result<Self> {
        let data = File::options().read(true).write(true).open(folder.join("data"))?;
        let hashes =
            File::options().read(true).write(true).create(true).truncate(false).open(folder.join("tree"))?;
        let tree = BaoTree::new(data.metadata()?.len(), PIECE);
        // Never truncate the tree, because it may be the data that has the wrong size.
        hashes.set_len(tree.outboard_size().max(hashes.metadata()?.len()))?;
        Ok(Self { data, tree: PreOrderOutboard { root: (*id.as_bytes()).into(), tree, data: hashes } })
    }

    pub fn id(&self) -> Hash {
        Hash::from_bytes(self.tree.root.into())
    }

    pub fn size(&self) -> u64 {
        self.tree.tree.size()
    }

    pub fn pieces(&self) -> u32 {
        pieces(self.size()) as u32
    }

    pub fn length(&self, piece: u32) -> u64 {
        (self.size() - u64::from(piece) * PIECE_BYTES).min(PIECE_BYTES)
    }

    /// Returns the hashes on the path from the file's id down to the piece, followed by the piece's bytes.
    /// Returns `None` if the piece is missing or damaged.
    pub fn read(&self, piece: u32) -> io::Result<Option<Vec<u8>>> {
        let mut proven = Vec::with_capacity(PIECE_BYTES as usize + 2048);
        match encode_ranges_validated(&self.data, &self.tree, &chunks(piece.into()), &mut proven) {
            Err(EncodeError::Io(error)) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            verified => Ok(verified.is_ok().then_some(proven)),
        }
    }

    /// Returns the pieces that are missing or damaged, in ascending order.
    pub fn lacking(&self) -> io::Result<Vec<u32>> {
        let mut lacking = Vec::new();
        for piece in 0..self.pieces() {
            if self.read(piece)?.is_none() {
                lacking.push(piece);
            }
        }
        Ok(lacking)
    }

    /// Rebuilds the hash tree if all of the data is intact, and returns whether it was.
    pub fn mend_tree(&mut self) -> io::Result<bool> {
        let tree = self.tree.tree;
        let root = self.tree.root;
        self.data.rewind()?;
        if self.data.metadata()?.len() != self.size()
            || outboard(&self.data, tree, EmptyOutboard { tree, root })? != root
        {
            return Ok(false);
        }
        self.data.rewind()?;
        outboard(&self.data, tree, &mut self.tree)?;
        warn!(file = %self.id(), "the hashes of a file were damaged, and are written anew");
        Ok(true)
    }

    /// Verifies a piece and writes it. Returns false if `proven` is not this piece. Only verified data is
    /// written.
    pub fn write(&mut self, piece: u32, proven: &[u8]) -> io::Result<bool> {
        match decode_ranges(proven, &chunks(piece.into()), &mut self.data, &mut self.tree) {
            Err(DecodeError::Io(error)) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            verified => Ok(verified.is_ok()),
        }
    }
}
