//! Applies the entries of a layer to the files of the layers below it.
//!
//! The caller owns all files. Extended attributes, setuid and setgid bits, devices and named pipes are dropped.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, SFlag};
use nix::unistd::{linkat, symlinkat};
use sha2::{Digest as _, Sha256};
use tar::{Entry, EntryType};

use super::root::{Folder, Root, Walk, clean};
use super::{CHUNK, HeaderGuard, invalid};
use crate::error::{Context, printable};
use crate::{Error, Limits};

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// The root file system while it is being built.
pub(super) struct Tree {
    root: Root,
    limits: Limits,
    files: u64,
    bytes: u64,
    /// The real paths that the current layer has written, and their parents. A whiteout spares them, so it
    /// has the same effect before and after the other entries of its layer.
    written: Paths,
    /// Devices and pipes, to which a hard link may refer.
    skipped: Paths,
    buffer: Vec<u8>,
}

impl Tree {
    pub(super) fn new(folder: &Path, limits: Limits) -> Result<Self, Error> {
        fs::set_permissions(folder, Permissions::from_mode(0o755)).cannot("set the mode of", folder)?;
        let root = Root::open(folder).cannot("open", folder)?;
        let (written, skipped) = Default::default();
        Ok(Self { root, limits, files: 0, bytes: 0, written, skipped, buffer: vec![0; CHUNK] })
    }

    pub(super) fn apply(&mut self, tar: impl Read, what: &str) -> Result<(), Error> {
        let broken = |error| invalid(what, &error);
        self.written = Paths::default();
        let guard = HeaderGuard::default();
        let mut archive = tar::Archive::new(guard.wrap(tar));
        let mut entries = archive.entries().map_err(broken)?;
        while let Some(mut entry) = guard.next(&mut entries).map_err(broken)? {
            // A sparse file is larger than its share of the stream, so the stream's limit does not cover it.
            self.bytes = self.bytes.saturating_add(entry.size());
            self.limits.check_bytes("the unpacked image", self.bytes)?;
            let path = clean(&entry.path().map_err(broken)?);
            self.apply_entry(&path, &mut entry).map_err(|source| {
                let path = printable(&path.to_string_lossy());
                if is_fault_of_image(&source) {
                    invalid(&format!("/{path} in {what}"), &source)
                } else {
                    Error::Io { action: format!("unpack /{path} into the image cache"), source }
                }
            })?;
            io::copy(&mut entry, &mut io::sink()).map_err(broken)?;
            self.files += 1;
            self.limits.check_files(self.files)?;
        }
        Ok(())
    }

    fn apply_entry(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        // An entry for the root itself is ignored.
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        // AUFS has left its own folders, such as `.wh..wh.plnk`, in old images.
        if kind.is_pax_global_extensions() || parent.iter().any(|name| name.as_bytes().starts_with(WHITEOUT))
        {
            return Ok(());
        }
        // Only the name counts, because a whiteout may be stored as a hard link to another one.
        if name.as_bytes().starts_with(WHITEOUT) {
            return self.white_out(parent, name.as_bytes());
        }
        let folder = self.root.folder(parent, Walk::Create(&mut self.files))?.ok_or(Errno::ENOTDIR)?;
        let real = folder.path.join(name);
        self.written.insert_with_parents(&real);
        // Old archives mark a folder only by a slash.
        if kind.is_dir() || kind.is_file() && entry.path_bytes().ends_with(b"/") {
            if folder.kind(name)? != Some(SFlag::S_IFDIR) {
                self.root.remove(&folder, name)?;
            }
            return folder.create_folder(name, entry.header().mode()?);
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        if kind.is_hard_link() {
            return self.hard_link(&folder, name, &clean(&target));
        }
        // Writing into the old file would follow a symbolic link, or change the file's other names.
        self.root.remove(&folder, name)?;
        match kind {
            EntryType::Symlink => Ok(symlinkat(&target, &folder.fd, name)?),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                self.write(&folder, name, entry)
            }
            EntryType::Char | EntryType::Block | EntryType::Fifo => {
                self.skipped.insert(&real);
                Ok(())
            }
            _ => Err(io::Error::other("its type is unknown")),
        }
    }

    fn write(&mut self, folder: &Folder, name: &OsStr, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        // The `tar` crate would return the map of such a file as a part of its content.
        let mut records = entry.pax_extensions()?.into_iter().flatten();
        if records.any(|record| record.is_ok_and(|record| record.key_bytes().starts_with(b"GNU.sparse."))) {
            return Err(io::Error::other("sparse files in the PAX format are not supported"));
        }
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let mut file = File::from(openat(&folder.fd, name, flags, Mode::S_IRUSR | Mode::S_IWUSR)?);
        let mut left = entry.size();
        while left > 0 {
            let length = left.min(CHUNK as u64) as usize;
            entry.read_exact(&mut self.buffer[..length])?;
            file.write_all(&self.buffer[..length])?;
            left -= length as u64;
        }
        file.set_permissions(Permissions::from_mode(entry.header().mode()? & 0o777 | 0o600))?;
        // Python's bytecode and Java's class archives are only used if the times of their sources match.
        let seconds = Duration::from_secs(entry.header().mtime().unwrap_or(0));
        file.set_modified(SystemTime::UNIX_EPOCH.checked_add(seconds).unwrap_or(SystemTime::UNIX_EPOCH))
    }

    fn hard_link(&mut self, folder: &Folder, name: &OsStr, target: &Path) -> io::Result<()> {
        let missing = || io::Error::other(format!("it links to /{}, which is not a file", target.display()));
        let (parent, target_name) = target.parent().zip(target.file_name()).ok_or_else(missing)?;
        let source = self.root.folder(parent, Walk::Find(&|_| true))?.ok_or_else(missing)?;
        let (real, real_target) = (folder.path.join(name), source.path.join(target_name));
        if real == real_target {
            return Ok(());
        }
        self.root.remove(folder, name)?;
        match source.kind(target_name)? {
            None if self.skipped.contains(&real_target) => {
                self.skipped.insert(&real);
                Ok(())
            }
            None | Some(SFlag::S_IFDIR) => Err(missing()),
            // Without `AT_SYMLINK_FOLLOW`, a symbolic link is linked itself, and not its target.
            Some(_) => Ok(linkat(&source.fd, target_name, &folder.fd, name, AtFlags::empty())?),
        }
    }

    fn white_out(&mut self, parent: &Path, name: &[u8]) -> io::Result<()> {
        let target = &name[WHITEOUT.len()..];
        if matches!(target, b"" | b"." | b"..") {
            return Err(io::Error::other("a whiteout must name a file"));
        }
        // If this layer has replaced a folder with a link, the whiteout refers to the folder, which is gone.
        let is_older = |link: &Path| !self.written.contains(link);
        let Some(folder) = self.root.folder(parent, Walk::Find(&is_older))? else { return Ok(()) };
        self.written.insert_with_parents(&folder.path);
        if name == OPAQUE {
            self.remove_older_children(&folder)
        } else {
            self.remove_older(&folder, OsStr::from_bytes(target))
        }
    }

    fn remove_older(&self, folder: &Folder, name: &OsStr) -> io::Result<()> {
        if !self.written.contains(&folder.path.join(name)) {
            self.root.remove(folder, name)
        } else if folder.kind(name)? == Some(SFlag::S_IFDIR) {
            self.remove_older_children(&self.root.child(folder, name)?)
        } else {
            Ok(())
        }
    }

    fn remove_older_children(&self, folder: &Folder) -> io::Result<()> {
        self.root.names_in(folder)?.iter().try_for_each(|name| self.remove_older(folder, name))
    }
}

/// Tells a malformed entry from a problem of this machine, such as a full disk.
fn is_fault_of_image(error: &io::Error) -> bool {
    error.raw_os_error().map(Errno::from_raw).is_none_or(|errno| {
        matches!(errno, Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP | Errno::ENAMETOOLONG | Errno::EINVAL)
    })
}

/// A set of paths. It stores their digests, so that long paths cannot exhaust the memory.
#[derive(Default)]
struct Paths(HashSet<[u8; 32]>);

impl Paths {
    fn key(path: &Path) -> [u8; 32] {
        Sha256::digest(path.as_os_str().as_bytes()).into()
    }

    fn contains(&self, path: &Path) -> bool {
        self.0.contains(&Self::key(path))
    }

    fn insert(&mut self, path: &Path) -> bool {
        self.0.insert(Self::key(path))
    }

    fn insert_with_parents(&mut self, path: &Path) {
        for path in path.ancestors() {
            if !self.insert(path) {
                break;
            }
        }
    }
}

/// Adds up the sizes of the files below a folder. A hard-linked file counts once.
pub(super) fn size_of_files(folder: &Path, seen: &mut HashSet<u64>) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            bytes += size_of_files(&entry.path(), seen)?;
        } else if metadata.is_file() && (metadata.nlink() == 1 || seen.insert(metadata.ino())) {
            bytes += metadata.len();
        }
    }
    Ok(bytes)
}
