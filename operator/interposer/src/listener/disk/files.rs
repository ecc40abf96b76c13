//! Finds the files that a call's descriptors and paths refer to.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    ops::Range,
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    rc::Rc,
};

use nix::{errno::Errno, libc};

use super::space;
use crate::{
    fd_path::{link_to, open_path},
    listener::call::Call,
    model::{Contents, FileId},
};

/// The node's folder, without the state folder if that lies in it. Both paths are canonical.
pub struct Folder {
    pub data: PathBuf,
    pub state: PathBuf,
}

/// An existing regular file or folder.
pub struct Target {
    /// A path in `/proc` that opens the file even if it is renamed meanwhile.
    pub link: PathBuf,
    pub path: PathBuf,
    pub metadata: Metadata,
    pub is_inside: bool,
    /// The listener's own descriptor, if `link` refers to one.
    _handle: Option<File>,
}

/// An entry of a folder, which need not exist.
pub struct Name {
    pub path: PathBuf,
    pub parent: FileId,
    pub metadata: Option<Metadata>,
    pub is_inside: bool,
}

impl Folder {
    pub fn contains(&self, path: &Path) -> bool {
        path.starts_with(&self.data) && !path.starts_with(&self.state)
    }

    pub fn relative(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.data).unwrap_or(path).to_owned()
    }

    pub fn by_descriptor(&self, call: &Call, fd: u64) -> io::Result<Option<Target>> {
        self.target(call.proc(format_args!("fd/{}", fd as i32)), None)
    }

    pub fn by_path(&self, path: &Path) -> io::Result<Option<Target>> {
        let Some(handle) = reachable(open_path(path))? else { return Ok(None) };
        self.target(link_to(&handle), Some(handle))
    }

    /// Resolves all but the last component of the path.
    pub fn name(&self, path: &Path) -> io::Result<Option<Name>> {
        let Some((parent, last)) = path.parent().zip(path.file_name()) else { return Ok(None) };
        let Some(parent) = self.by_path(parent)? else { return Ok(None) };
        let path = parent.path.join(last);
        Ok(Some(Name {
            parent: id_of(&parent.metadata),
            metadata: reachable(fs::symlink_metadata(parent.link.join(last)))?,
            is_inside: self.contains(&path),
            path,
        }))
    }

    fn target(&self, link: PathBuf, handle: Option<File>) -> io::Result<Option<Target>> {
        let metadata = fs::metadata(&link)?;
        if !metadata.is_file() && !metadata.is_dir() {
            return Ok(None);
        }
        let path = fs::read_link(&link)?;
        Ok(Some(Target { is_inside: self.contains(&path), link, path, metadata, _handle: handle }))
    }
}

/// Turns the errors that the node also gets for a path into `None`.
fn reachable<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.as_ref().map_err(io::Error::raw_os_error) {
        Err(Some(libc::ENOENT | libc::ENOTDIR | libc::EACCES | libc::ELOOP | libc::ENAMETOOLONG)) => Ok(None),
        _ => result.map(Some),
    }
}

pub fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Opens the file behind a link in `/proc` by its name, if that name leads the listener to the same file.
///
/// A descriptor that was opened through a container's mount forgets most of its path when the container ends, as
/// in an upgrade of its image.
pub fn open_by_name(link: &Path, id: FileId) -> Option<File> {
    let file = open_path(&fs::read_link(link).ok()?).ok()?;
    file.metadata().is_ok_and(|metadata| id_of(&metadata) == id).then_some(file)
}

pub fn id_of(metadata: &Metadata) -> FileId {
    FileId { device: metadata.dev(), inode: metadata.ino() }
}

pub fn is_deleted(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
}

/// Returns the kernel's `struct statfs` for the file, with `f_bfree` and `f_bavail` set to zero.
#[allow(unsafe_code, reason = "nix does not expose the bytes of the structure")]
pub fn statfs_without_space(path: &Path) -> io::Result<[u8; size_of::<libc::statfs>()]> {
    let file = open_path(path)?;
    let mut bytes = [0; size_of::<libc::statfs>()];
    // SAFETY: The buffer has the size of the structure, and the kernel needs no alignment.
    Errno::result(unsafe { libc::syscall(libc::SYS_fstatfs, file.as_raw_fd(), bytes.as_mut_ptr()) })?;
    bytes[std::mem::offset_of!(libc::statfs, f_bfree)..std::mem::offset_of!(libc::statfs, f_files)].fill(0);
    Ok(bytes)
}

impl Contents for Rc<File> {
    fn size(&self) -> Option<u64> {
        self.metadata().ok().map(|metadata| metadata.len())
    }

    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length];
        let mut filled = 0;
        while filled < bytes.len() {
            match self.read_at(&mut bytes[filled..], offset + filled as u64).ok()? {
                0 => bytes.truncate(filled),
                count => filled += count,
            }
        }
        Some(bytes)
    }

    fn data(&self) -> Option<Vec<Range<u64>>> {
        space::data(self).ok()
    }
}
