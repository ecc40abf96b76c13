//! Writes files into a container's layer before any process runs in it.

use std::{
    env,
    fs::{self, File},
    io::{self, ErrorKind, Read},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, chroot},
    path::{Path, PathBuf},
};

use nix::libc::O_NONBLOCK;

use super::{Layout, cannot, layer::set_mode, mounts, on_thread};
use crate::home;

/// Opens the host's side of [`Layout::files`], while the host's paths are still reachable.
pub(super) fn open_sources(files: &[(PathBuf, PathBuf)]) -> io::Result<Vec<File>> {
    let open = |path: &Path| {
        // A named pipe would block without this flag.
        let file = File::options().read(true).custom_flags(O_NONBLOCK).open(path)?;
        if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("it is not a regular file")) }
    };
    files.iter().map(|(_, path)| open(path).map_err(cannot(format!("read {}", path.display())))).collect()
}

/// Copies the files into the overlay at `root`, and sets the user's home. Returns the paths of the copies, without
/// links.
///
/// Nothing else may be mounted there yet. After the `chroot`, no link of the image can then lead out of the overlay,
/// not even through `/proc`.
pub(super) fn add(root: &Path, layout: &Layout, sources: &[File]) -> io::Result<Vec<PathBuf>> {
    on_thread(|| {
        chroot(root).and_then(|()| env::set_current_dir("/")).map_err(cannot("enter the image"))?;
        let mut copies = Vec::new();
        for ((path, name), source) in layout.files.iter().zip(sources) {
            let copy = replace(path, source, source.metadata()?.mode(), &layout.folder);
            copies.push(copy.map_err(cannot(format!(
                "copy {} to {} in the image",
                name.display(),
                path.display()
            )))?);
        }
        if layout.has_own_home {
            set_home(layout).map_err(cannot(format!("give the node its own {}", home::USERS)))?;
        }
        Ok(copies)
    })
}

fn set_home(layout: &Layout) -> io::Result<()> {
    let users = Path::new(home::USERS);
    if users.is_file()
        && let Some(changed) = home::changed_users(layout.user.0, &layout.folder)?
    {
        replace(users, changed.as_bytes(), 0o644, &layout.folder)?;
    }
    Ok(())
}

/// Replaces the last component of the path. If that is a link, as most programs of BusyBox are, its target stays
/// as it is. Returns the path without links.
fn replace(path: &Path, mut contents: impl Read, mode: u32, folder: &Path) -> io::Result<PathBuf> {
    let (parent, name) = (path.parent().zip(path.file_name()).filter(|_| path.is_absolute()))
        .ok_or_else(|| io::Error::other("that is not the absolute path of a file"))?;
    create_folders(parent)?;
    let path = parent.canonicalize()?.join(name);
    if let Some(point) = mounts::points(folder).into_iter().find(|point| path.starts_with(point)) {
        return Err(io::Error::other(format!("it would be hidden by the mount at {}", point.display())));
    }
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        removed => removed?,
    }
    io::copy(&mut contents, &mut File::create_new(&path)?)?;
    set_mode(&path, mode & 0o777).map(|()| path)
}

/// Works like [`fs::create_dir_all`], and also creates the missing targets of links. The kernel reports a cycle.
fn create_folders(path: &Path) -> io::Result<()> {
    match (fs::metadata(path), path.parent()) {
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
            create_folders(parent)?;
            match fs::read_link(path) {
                Ok(target) => create_folders(&parent.join(target)),
                Err(_) => fs::create_dir_all(path),
            }
        }
        (found, _) => found.map(drop),
    }
}
