//! Translates the paths of a thread into paths that mean the same to the listener.
//!
//! The results lead through `/proc/TID`. The kernel resolves an absolute link on such a path against the listener's
//! root, which is wrong for a thread that has [its own](Call::has_own_root). For such a thread, this module follows
//! the links itself. `RESOLVE_IN_ROOT` cannot do that, because it cannot start at a current folder below the root,
//! and refuses links such as `/dev/stdout`.

use std::{
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    libc,
    sys::statfs::{PROC_SUPER_MAGIC, statfs},
};

use crate::listener::call::Call;

/// The number of links that the kernel follows in one path.
const MAX_LINKS: usize = 40;

/// Translates a call's path. Pass the result to [`follow`] if the call follows a link in the last component.
pub fn path_argument(call: &Call, folder_fd: u64, address: u64) -> io::Result<PathBuf> {
    let bytes = call.memory()?.path(address)?;
    let (start, rest) = split(call, folder_fd, Path::new(OsStr::from_bytes(&bytes)));
    if !call.has_own_root {
        return Ok(start.join(rest));
    }
    match rest.parent().zip(rest.file_name()) {
        Some((parent, last)) => Ok(walk(call, start, parent)?.join(last)),
        None => walk(call, start, rest),
    }
}

/// Returns a path whose last component the listener may let the kernel follow.
pub fn follow(call: &Call, path: PathBuf) -> io::Result<PathBuf> {
    match path.parent().zip(path.file_name()).filter(|_| call.has_own_root) {
        Some((parent, last)) => walk(call, parent.to_owned(), Path::new(last)),
        None => Ok(path),
    }
}

/// Translates a path of `/proc/TID/maps`, which contains no link.
pub fn of_mapping(call: &Call, path: &Path) -> PathBuf {
    match path.strip_prefix("/") {
        Ok(rest) if call.has_own_root => call.proc("root").join(rest),
        _ => path.to_owned(),
    }
}

/// Returns the folder at which a path starts, and the rest of the path.
fn split<'a>(call: &Call, folder_fd: u64, given: &'a Path) -> (PathBuf, &'a Path) {
    for (prefix, entry) in [("/proc/self", ""), ("/proc/thread-self", ""), ("/dev/fd", "fd"), ("/", "root")] {
        if let Ok(rest) = given.strip_prefix(prefix) {
            return (call.proc(entry), rest);
        }
    }
    match folder_fd as i32 {
        libc::AT_FDCWD => (call.proc("cwd"), given),
        fd => (call.proc(format_args!("fd/{fd}")), given),
    }
}

/// Appends `path` to `place`, and replaces each link on the way with its target. A component that cannot be
/// inspected is appended as it is, so the caller gets the same error for the result as the thread does.
fn walk(call: &Call, mut place: PathBuf, path: &Path) -> io::Result<PathBuf> {
    let mut pending: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
    let mut links = 0;
    while let Some(part) = pending.pop() {
        if part == "/" {
            place = call.proc("root");
            continue;
        }
        if part == ".." && call.is_root(&place).unwrap_or(false) {
            continue;
        }
        match fs::read_link(place.join(&part)) {
            Err(_) => place.push(part),
            // Only `self` depends on who follows it. The links to a process's files need not have a path at all.
            Ok(_) if statfs(&place).is_ok_and(|found| found.filesystem_type() == PROC_SUPER_MAGIC) => {
                place =
                    if part == "self" || part == "thread-self" { call.proc("") } else { place.join(part) };
            }
            Ok(_) if links == MAX_LINKS => return Err(Errno::ELOOP.into()),
            Ok(target) => {
                links += 1;
                pending.extend(target.iter().rev().map(OsStr::to_owned));
            }
        }
    }
    Ok(place)
}
