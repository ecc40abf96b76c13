//! Keeps deleted files, and applies the model's result to the node's folder.

use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::files::{Folder, existing, id_of};
use crate::{
    failed_to,
    fd_path::link_to,
    model::{Contents as _, NameChange, Restore, Undo},
    protocol::Lost,
};

/// A folder with hard links to the files that were deleted or replaced.
pub struct Stash {
    folder: PathBuf,
    count: u64,
}

/// A link in the stash. Dropping it removes the link.
pub struct Kept(PathBuf);

impl Stash {
    pub fn new(folder: PathBuf) -> io::Result<Self> {
        existing(fs::remove_dir_all(&folder))?;
        fs::create_dir(&folder)?;
        Ok(Self { folder, count: 0 })
    }

    pub fn keep(&mut self, path: &Path) -> io::Result<Kept> {
        self.count += 1;
        let link = self.folder.join(self.count.to_string());
        fs::hard_link(path, &link)?;
        Ok(Kept(link))
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        if let Err(error) = existing(fs::remove_file(&self.0)) {
            eprintln!("failed to remove {}: {error}", self.0.display());
        }
    }
}

/// Stops at the first error, because each change of names relies on the later ones having been undone.
pub fn apply(undo: Undo<Rc<File>, Kept>, folder: &Folder, lost: &mut Vec<Lost>) -> io::Result<()> {
    for restore in undo.files {
        let path = fs::read_link(link_to(&restore.file))?;
        let count = restore_contents(&restore).map_err(failed_to(format!("restore {}", path.display())))?;
        if count > 0 {
            // The kernel appends this to a name that was removed.
            let name =
                path.to_str().and_then(|text| text.strip_suffix(" (deleted)")).map_or(&*path, Path::new);
            let path = folder.relative(name);
            lost.push(if restore.has_failed_sync {
                Lost::FailedSync { path, count }
            } else {
                Lost::Bytes { path, count }
            });
        }
    }
    for change in undo.names {
        lost.extend(
            restore_name(&change, folder).map_err(failed_to(format!("restore {}", change.path.display())))?,
        );
    }
    Ok(())
}

/// Returns the number of bytes that have changed.
fn restore_contents(restore: &Restore<Rc<File>>) -> io::Result<u64> {
    let writer = reopen_for_writing(&restore.file)?;
    let mut count = writer.metadata()?.len().abs_diff(restore.size);
    for (offset, durable) in restore.patches() {
        let present =
            restore.file.bytes(offset, durable.len()).ok_or_else(|| io::Error::other("it cannot be read"))?;
        if present != durable {
            count +=
                present.iter().zip(&durable).filter(|(present, durable)| present != durable).count() as u64;
            writer.write_all_at(&durable, offset)?;
        }
    }
    if count > 0 {
        writer.set_len(restore.size)?;
    }
    Ok(count)
}

fn reopen_for_writing(file: &File) -> io::Result<File> {
    let open = || File::options().write(true).open(link_to(file));
    match open() {
        // Keys are often written to files that are read-only from the start.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let mode = file.metadata()?.mode();
            file.set_permissions(Permissions::from_mode(mode | 0o200))?;
            let writer = open();
            file.set_permissions(Permissions::from_mode(mode))?;
            writer
        }
        result => result,
    }
}

/// Undoes the change if the folder shows that its call has succeeded.
fn restore_name(change: &NameChange<Kept>, folder: &Folder) -> io::Result<Option<Lost>> {
    let file_at = |path: &Path| existing(fs::symlink_metadata(path).map(|metadata| id_of(&metadata)));
    let name = folder.relative(&change.path);
    let lost = match (&change.from, &change.replaced, file_at(&change.path)?) {
        (Some((from, moved)), _, Some(present)) if present == *moved && file_at(from)?.is_none() => {
            fs::rename(&change.path, from)?;
            Lost::Rename { from: folder.relative(from), to: name }
        }
        (None, None, Some(_)) => {
            fs::remove_file(&change.path)?;
            Lost::Creation(name)
        }
        (None, Some(_), None) => Lost::Removal(name),
        _ => return Ok(None),
    };
    if let Some(kept) = &change.replaced {
        fs::rename(&kept.0, &change.path)?;
    }
    Ok(Some(lost))
}
