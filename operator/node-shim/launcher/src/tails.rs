//! Finds the `tail` processes that copy a log file to the node's output.
//!
//! `tail` starts with the last lines that its file already has. After a restart, it therefore repeats some
//! lines and skips others. It does so whether a script redirects the node's output into the file, or the node
//! writes the file itself.

use std::{
    fs,
    path::{Path, PathBuf},
};

use netsplit_container::{channel::Channel, image_root::View, kernel};
use netsplit_shim_protocol::{files, launch::RECORDS, node_log::say};
use nix::unistd::Pid;

use crate::relays;

/// The file in [`RECORDS`] that tells the node's next launcher that `tail` relays the output.
const MARKER: &str = "tailed";

/// A `tail` that follows at least one regular file. `tail -f /dev/null`, which only keeps a script running,
/// is not one.
pub(crate) struct FileFollower {
    /// Whether a file that it reads has been renamed or deleted, so that it may miss all further lines.
    pub is_stale: bool,
}

impl FileFollower {
    pub fn of(pid: Pid) -> Option<Self> {
        kernel::name_of_running(pid).filter(|name| name == "tail")?;
        let arguments = kernel::read_lossy(format!("/proc/{pid}/cmdline"))?;
        let arguments = || arguments.split('\0').skip(1);
        arguments().find(|word| is_follow_option(word))?;
        let process = PathBuf::from(format!("/proc/{pid}"));
        let view = View::of(&process).ok()?;
        let folder = view.current_folder(&process).ok()?;
        let named: Vec<Channel> = arguments().filter_map(|word| view.channel(&folder.join(word))).collect();
        let files: Vec<_> = relays::inputs(pid).filter(|(input, _)| input.is_file).collect();
        let is_stale =
            files.iter().any(|(file, descriptor)| !descriptor.ends_with("0") && !named.contains(file));
        (!files.is_empty()).then_some(Self { is_stale })
    }
}

fn is_follow_option(word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(long) => long.starts_with("follow"),
        None => word.starts_with('-') && word.contains(['f', 'F']),
    }
}

/// Returns whether the node's previous launcher found a `tail`, and forgets it, since the script may have
/// changed. An inspection would come too late, because `tail` prints the old lines as soon as it starts.
pub(crate) fn take_marker() -> bool {
    fs::remove_file(Path::new(RECORDS).join(MARKER)).is_ok()
}

pub(crate) fn leave_marker() {
    let folder = Path::new(RECORDS);
    if let Err(error) = fs::create_dir_all(folder).and_then(|()| files::replace(folder, MARKER, "\n")) {
        say(&format!("cannot record that `tail` relays the output: {error}"));
    }
}
