//! Names an operation in the terms of crash points.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use nix::libc;

use super::{
    decode::{Change, Operation},
    files::{Folder, Name, Target},
};
use crate::{
    listener::call::Call,
    points::{CallKind, DiskCall},
};

impl Operation {
    /// Returns whether the operation may change the node's folder, or make a change durable.
    pub fn touches_folder(&self) -> bool {
        match self {
            Self::File(file, _) => file.is_inside,
            Self::SyncAll { is_inside } => *is_inside,
            Self::Create(name) | Self::Remove(name) => name.is_inside,
            Self::Rename(from, to) => from.is_inside || to.is_inside,
            Self::Irreversible { names, .. } => names.iter().any(|name| name.is_inside),
            Self::FreeSpace { .. } | Self::Refused(_) | Self::Other => false,
        }
    }

    /// Returns `None` for a call that changes nothing, such as the removal of a missing file.
    pub fn describe(&self, call: &Call, folder: &Folder, process: &str) -> Option<DiskCall> {
        let is_new = |name: &Name| name.metadata.is_none();
        let (kind, path, to): (_, &Path, _) = match self {
            Self::File(file, change) => (kind_of_change(file, change)?, &file.path, None),
            Self::SyncAll { .. } => (CallKind::Sync, &folder.data, None),
            Self::Create(name) if is_new(name) => (CallKind::Create, &name.path, None),
            Self::Remove(name) if can_remove(call, name) => (CallKind::Remove, &name.path, None),
            Self::Rename(from, to) if !is_new(from) => (CallKind::Rename, &from.path, Some(&to.path)),
            Self::Irreversible { names, .. } => match (call.number, names.as_slice()) {
                (libc::SYS_renameat2, [from, to]) => (CallKind::Rename, &from.path, Some(&to.path)),
                (libc::SYS_mkdir | libc::SYS_mkdirat, [name]) if is_new(name) => {
                    (CallKind::Mkdir, &name.path, None)
                }
                (libc::SYS_rename | libc::SYS_renameat | libc::SYS_renameat2, _) => return None,
                (_, [name]) if is_new(name) => (CallKind::Create, &name.path, None),
                _ => return None,
            },
            _ => return None,
        };
        let relative = |path: &Path| {
            let path = folder.relative(path).to_string_lossy().into_owned();
            if path.is_empty() { ".".to_owned() } else { path }
        };
        Some(DiskCall {
            process: process.to_owned(),
            kind,
            path: relative(path),
            to: to.map(|to| relative(to)),
        })
    }
}

fn kind_of_change(file: &Target, change: &Change) -> Option<CallKind> {
    let size = file.metadata.len();
    let (kind, has_effect) = match change {
        Change::Write(range) | Change::SyncedWrite(range) => (CallKind::Write, !range.is_empty()),
        Change::Sync | Change::SyncRange(_) => (CallKind::Sync, true),
        Change::Resize(new) => (CallKind::Truncate, *new != size),
        Change::Allocate(_, least) => (CallKind::Truncate, *least > size),
        Change::Rearrange => (CallKind::Truncate, true),
        Change::Map => return None,
    };
    // No later process sees a file without a name.
    (has_effect && file.metadata.nlink() > 0).then_some(kind)
}

/// Go tries both `unlink` and `rmdir` on any name, and also on a folder that is not empty.
fn can_remove(call: &Call, name: &Name) -> bool {
    let is_rmdir = call.number == libc::SYS_rmdir
        || (call.number == libc::SYS_unlinkat && call.args[2] as i32 & libc::AT_REMOVEDIR != 0);
    let is_empty = || fs::read_dir(&name.path).is_ok_and(|mut entries| entries.next().is_none());
    name.metadata.as_ref().is_some_and(|found| found.is_dir() == is_rmdir && (!is_rmdir || is_empty()))
}
