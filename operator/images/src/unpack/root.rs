//! Resolves an image's paths inside its root, as if the root were `/`.
//!
//! Symbolic links are followed here and not by the kernel, because whiteouts need the real path of each file,
//! and because the missing target of a link must be created. Every folder is then opened by its real path
//! with `openat2`, which refuses links and stays inside the root even if this code is wrong.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat2, readlinkat};
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, fstatat, mkdirat};
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::limits::DEPTH;

/// The kernel follows as many links in one path.
const LINKS: usize = 40;

/// Makes a path relative, and removes `.` and `..` from it. As in `/`, a `..` at the top has no effect.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => cleaned.push(name),
            Component::ParentDir => _ = cleaned.pop(),
            _ => {}
        }
    }
    cleaned
}

pub(crate) struct Root {
    path: PathBuf,
    fd: OwnedFd,
}

/// An open folder in the image.
pub(super) struct Folder {
    pub(super) fd: OwnedFd,
    /// The path from the root, without links.
    pub(super) path: PathBuf,
}

/// How [`Root::folder`] treats the folders on the way.
pub(super) enum Walk<'a> {
    /// Creates missing folders, and counts them.
    Create(&'a mut u64),
    /// Creates nothing, and only follows the links whose real paths the function accepts.
    Find(&'a dyn Fn(&Path) -> bool),
}

impl Root {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), fd: File::open(path)?.into() })
    }

    /// Opens a file of an unpacked image, which has no pipes or devices.
    pub(crate) fn read(&self, path: &Path) -> io::Result<File> {
        let how =
            OpenHow::new().flags(OFlag::O_RDONLY | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
        loop {
            match openat2(&self.fd, path, how) {
                // A rename or a mount anywhere on the machine interrupts the resolution of `..`.
                Err(Errno::EAGAIN) => {}
                Err(Errno::ENOTDIR) => return Err(Errno::ENOENT.into()),
                other => return Ok(other?.into()),
            }
        }
    }

    fn real_folder(&self, path: &Path) -> Result<Folder, Errno> {
        let how = OpenHow::new()
            .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_SYMLINKS);
        if path.components().count() > DEPTH {
            return Err(Errno::ENAMETOOLONG);
        }
        Ok(Folder { fd: openat2(&self.fd, &Path::new(".").join(path), how)?, path: path.to_owned() })
    }

    /// Opens the folder at a [cleaned](clean) path. Returns `None` if the path does not lead to a folder.
    pub(super) fn folder(&self, path: &Path, mut walk: Walk<'_>) -> io::Result<Option<Folder>> {
        match self.real_folder(path) {
            Err(Errno::ENOENT | Errno::ELOOP | Errno::ENOTDIR) => {}
            other => return Ok(Some(other?)),
        }
        let reversed = |path: &Path| path.iter().rev().map(OsStr::to_owned).collect::<Vec<_>>();
        let mut pending = reversed(path);
        let mut current = self.real_folder(Path::new(""))?;
        let mut links = 0;
        while let Some(name) = pending.pop() {
            // This also handles `/`, `.` and `..`, which come from the text of a link.
            let next = clean(&current.path.join(&name));
            if Path::new(&name).file_name().is_some() {
                match (current.kind(&name)?, &mut walk) {
                    (Some(SFlag::S_IFDIR), _) => {}
                    (Some(SFlag::S_IFLNK), Walk::Find(follows)) if !follows(&next) => return Ok(None),
                    (Some(SFlag::S_IFLNK), _) => {
                        links += 1;
                        if links > LINKS {
                            return Err(Errno::ELOOP.into());
                        }
                        pending.extend(reversed(Path::new(&readlinkat(&current.fd, name.as_os_str())?)));
                        continue;
                    }
                    (None, Walk::Create(count)) => {
                        **count += 1;
                        current.create_folder(&name, 0o755)?;
                    }
                    _ => return Ok(None),
                }
            }
            current = self.real_folder(&next)?;
        }
        Ok(Some(current))
    }

    pub(super) fn child(&self, folder: &Folder, name: &OsStr) -> io::Result<Folder> {
        Ok(self.real_folder(&folder.path.join(name))?)
    }

    pub(super) fn names_in(&self, folder: &Folder) -> io::Result<Vec<OsString>> {
        fs::read_dir(self.path.join(&folder.path))?.map(|entry| Ok(entry?.file_name())).collect()
    }

    /// Removes whatever has this name, without following a link.
    pub(super) fn remove(&self, folder: &Folder, name: &OsStr) -> io::Result<()> {
        match unlinkat(&folder.fd, name, UnlinkatFlags::NoRemoveDir) {
            Err(Errno::ENOENT) => Ok(()),
            Err(Errno::EISDIR) => fs::remove_dir_all(self.path.join(&folder.path).join(name)),
            other => Ok(other?),
        }
    }
}

impl Folder {
    /// Returns the type of a file, without following a link.
    pub(super) fn kind(&self, name: &OsStr) -> io::Result<Option<SFlag>> {
        match fstatat(&self.fd, name, AtFlags::AT_SYMLINK_NOFOLLOW) {
            Err(Errno::ENOENT) => Ok(None),
            other => Ok(Some(SFlag::from_bits_truncate(other?.st_mode) & SFlag::S_IFMT)),
        }
    }

    /// Creates a folder unless it exists, and sets its mode. The name must not be that of a link or a file.
    pub(super) fn create_folder(&self, name: &OsStr, mode: u32) -> io::Result<()> {
        if self.kind(name)? != Some(SFlag::S_IFDIR) {
            mkdirat(&self.fd, name, Mode::S_IRWXU)?;
        }
        // The owner keeps full access, so that later layers can be applied and the cache can be removed.
        let mode = Mode::from_bits_truncate(mode & 0o1777 | 0o700);
        Ok(fchmodat(&self.fd, name, mode, FchmodatFlags::FollowSymlink)?)
    }
}
