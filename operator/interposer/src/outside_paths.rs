//! Decides by its path whether a file outside of the node's folder may hold the node's data.

use std::path::Path;

/// The files in these folders are interfaces of the kernel, except for those in [`SHARED_MEMORY`].
const INTERFACES: [&str; 3] = ["/proc", "/sys", "/dev"];
pub(crate) const SHARED_MEMORY: &str = "/dev/shm";
/// Java's performance counters, POSIX semaphores, and the shared memory of PostgreSQL.
const HARMLESS_PREFIXES: [&str; 3] = ["/tmp/hsperfdata_", "/dev/shm/sem.", "/dev/shm/PostgreSQL."];
/// The caches of compiled code of Python and Node.js.
const HARMLESS_FOLDERS: [&str; 2] = ["__pycache__", "node-compile-cache"];
/// Process ids, locks, and native libraries that a program has unpacked.
const HARMLESS_EXTENSIONS: [&str; 3] = ["pid", "lock", "so"];

pub fn may_hold_data(path: &Path) -> bool {
    is_place_for_data(path) && !has_harmless_name(path)
}

/// Describes a file outside of the folder, with the remedy.
pub fn describe(path: &Path) -> String {
    format!(
        "{}: it is outside of the node's folder; move it there, or set TMPDIR to `.` if it is a temporary file",
        path.display()
    )
}

pub(crate) fn is_in_cache(path: &Path) -> bool {
    HARMLESS_FOLDERS.iter().any(|folder| path.iter().any(|part| part == *folder))
}

pub(crate) fn has_harmless_name(path: &Path) -> bool {
    is_in_cache(path)
        || path.extension().is_some_and(|own| HARMLESS_EXTENSIONS.iter().any(|harmless| own == *harmless))
}

pub(crate) fn is_place_for_data(path: &Path) -> bool {
    let text = path.to_string_lossy();
    (path.starts_with(SHARED_MEMORY) || !INTERFACES.iter().any(|folder| path.starts_with(folder)))
        && !HARMLESS_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
}
