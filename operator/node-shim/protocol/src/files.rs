//! Reads and replaces the files in a folder that a backend shares with a node.

use std::{
    fs,
    io::{self, ErrorKind, Read as _, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use nix::fcntl::OFlag;

/// The maximum number of bytes read from a file. The largest file is that of the [exits](crate::exits).
pub const MAX_BYTES: u64 = 64 << 10;

/// Replaces a file atomically, and lets every user read it. The node can write to the folder, so symbolic
/// links are not followed.
pub fn replace(folder: &Path, name: &str, text: &str) -> io::Result<()> {
    replace_bytes(folder, name, text.as_bytes())
}

pub fn replace_bytes(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    if read_bytes(folder, name).is_ok_and(|there| there == bytes) {
        return Ok(());
    }
    let new = folder.join(format!("{name}.new"));
    match fs::remove_file(&new) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = fs::File::create_new(&new)?;
    file.set_permissions(fs::Permissions::from_mode(0o644))?;
    file.write_all(bytes)?;
    fs::rename(new, folder.join(name))
}

/// Reads a file in the folder. A missing file counts as empty.
pub fn read(folder: &Path, name: &str) -> io::Result<String> {
    String::from_utf8(read_bytes(folder, name)?)
        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

pub fn read_bytes(folder: &Path, name: &str) -> io::Result<Vec<u8>> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let mut bytes = Vec::new();
    match fs::File::options().read(true).custom_flags(flags.bits()).open(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(bytes),
        opened => opened?.take(MAX_BYTES).read_to_end(&mut bytes).map(|_| bytes),
    }
}

/// Removes a file or a folder, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}
