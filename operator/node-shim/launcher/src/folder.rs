//! Prepares a node's folder: writes its files, runs its `init`, applies its patches, and deletes its data.

use std::{
    fs,
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

use netsplit_container::{home, listener::VOLUME_HINT};
use netsplit_shim_protocol::{
    files::remove,
    launch::{File, Launch, MAIN_PROCESS, RECORDS, RESULT_WRITTEN},
    launch_error::LaunchError,
    patcher::Patcher,
};

use crate::{
    init::{self, Pipes},
    joining, listeners,
    patches::{self, PatchedFiles},
};

/// The marker file that exists once `init` has succeeded.
const READY: &str = ".netsplit/ready";
/// The folder with a marker file for each sidecar whose `init` has succeeded.
const READY_SIDECARS: &str = ".netsplit/ready-sidecars";
/// The marker file that asks for the node's folder to be emptied, because of a fault or because `init` did
/// not finish.
const WIPE_MARKER: &str = ".netsplit/forget";
/// The folder with a copy of each file as the launch file last specified it.
const SPECIFIED_FILES: &str = ".netsplit/given";
/// The variables that replace a folder below `HOME`, with that folder.
const XDG_FOLDERS: [(&str, &str); 4] = [
    ("XDG_CONFIG_HOME", ".config"),
    ("XDG_DATA_HOME", ".local/share"),
    ("XDG_STATE_HOME", ".local/state"),
    ("XDG_CACHE_HOME", ".cache"),
];

/// Applies the additions of the node's last `join`, which may be the one that this start completes.
pub(crate) fn take_join(launch: &mut Launch, shared: Option<&Path>, folder: &Path) -> io::Result<()> {
    if !launch.accepts_join {
        return Ok(());
    }
    if let Some(shared) = shared.filter(|_| folder.join(WIPE_MARKER).exists()) {
        joining::accept_offer(shared, folder)?;
    }
    joining::add_stored(launch, folder)
}

/// Prepares the folder, so that the node can start in it. Returns the pipes of the sidecars whose `init` has run.
pub(crate) fn prepare(launch: &Launch, folder: &Path, patcher: Patcher) -> Result<Pipes, LaunchError> {
    let cannot = |what: &'static str| {
        move |error: io::Error| {
            let hint = if error.kind() == ErrorKind::PermissionDenied { VOLUME_HINT } else { "" };
            format!("cannot {what} in {}: {error}{hint}", folder.display())
        }
    };
    if folder.join(WIPE_MARKER).exists() {
        wipe(folder).map_err(cannot("delete the node's data"))?;
        eprintln!("netsplit: this node starts without its data");
    }
    record_unset_variables(folder).map_err(cannot("create a file"))?;
    let is_new = !folder.join("data").exists();
    let has_result = folder.join(RESULT_WRITTEN).exists();
    let wanted = launch.files.iter().filter(|file| !has_result || folder.join(&file.path).exists());
    let (folders, files): (Vec<&File>, Vec<&File>) =
        wanted.partition(|file| file.mode & nix::libc::S_IFDIR != 0);
    for below in folders.into_iter().filter(|_| !has_result) {
        let created =
            fs::DirBuilder::new().recursive(true).mode(below.mode & 0o777).create(folder.join(&below.path));
        created.map_err(cannot("create a folder"))?;
    }
    for below in [RECORDS, "data"] {
        fs::create_dir_all(folder.join(below)).map_err(cannot("create a folder"))?;
    }
    home::isolate(&launch.environment, folder)?;
    let mut patched = PatchedFiles::read(folder).map_err(cannot("read which files are patched"))?;
    for file in files.into_iter().filter(|file| !is_kept(file, folder)) {
        let written = patched.forget(&file.path).and_then(|()| write_file(file, folder));
        written.map_err(|error| format!("cannot write {}: {error}", file.path))?;
    }
    let mut pipes = Pipes::default();
    if !launch.init.is_empty() && !folder.join(READY).exists() {
        forget(folder).map_err(cannot("record the start of `init`"))?;
        init::run(launch, &launch.init, folder, None, &mut pipes)?;
        fs::rename(folder.join(WIPE_MARKER), folder.join(READY))
            .map_err(cannot("record the end of `init`"))?;
    }
    patched.update(&launch.patches, patcher)?;
    let of_sidecars = launch.sidecars.iter().map(|it| (it.name.as_str(), &it.init, Some(it)));
    for (name, init, sidecar) in of_sidecars.chain([(MAIN_PROCESS, &launch.own_init, None)]) {
        let ready = folder.join(READY_SIDECARS).join(name);
        if init.is_empty() || ready.exists() {
            continue;
        }
        // A sidecar that is added later must not cost the node its data if its `init` fails.
        if is_new {
            forget(folder).map_err(cannot("record the start of `init`"))?;
        }
        init::run(launch, init, folder, sidecar, &mut pipes)?;
        write_atomically(folder, &ready, 0o644, &[])
            .and_then(|()| remove(&folder.join(WIPE_MARKER)))
            .map_err(cannot("record the end of `init`"))?;
    }
    Ok(pipes)
}

/// Returns whether the file in the node's folder stays as it is. Changes that `init` or the node has made
/// to it are kept until the launch file specifies different contents. A private file is never overwritten,
/// because it is a key or the record of what the node has signed.
fn is_kept(file: &File, folder: &Path) -> bool {
    let specified = folder.join(SPECIFIED_FILES).join(&file.path);
    folder.join(&file.path).exists()
        && (is_private(file.mode) || fs::read(specified).is_ok_and(|before| before == file.contents))
}

fn write_file(file: &File, folder: &Path) -> io::Result<()> {
    write_atomically(folder, &folder.join(&file.path), file.mode, &file.contents)?;
    if is_private(file.mode) {
        return Ok(());
    }
    write_atomically(folder, &folder.join(SPECIFIED_FILES).join(&file.path), file.mode, &file.contents)
}

/// Decides once which of an image's variables stay unset. Earlier releases unset all of [`XDG_FOLDERS`], so a node
/// that they have stored has its files below `HOME`, and must go on finding them. A new node gets every variable.
fn record_unset_variables(folder: &Path) -> io::Result<()> {
    let record = folder.join(home::UNSET_VARIABLES);
    if record.exists() {
        return Ok(());
    }
    let used = XDG_FOLDERS.iter().filter(|(_, below)| folder.join(below).exists());
    let names: Vec<&str> = used.map(|(name, _)| *name).collect();
    write_atomically(folder, &record, 0o644, names.join("\n").as_bytes())
}

pub(crate) fn is_private(mode: u32) -> bool {
    mode.trailing_zeros() >= 6
}

/// Replaces a file below the node's folder. The file never has wider permissions than `mode`.
pub(crate) fn write_atomically(folder: &Path, path: &Path, mode: u32, contents: &[u8]) -> io::Result<()> {
    // This also makes the `init` of a sidecar durable, which is attached if it runs in its own container.
    listeners::settle()?;
    fs::create_dir_all(path.parent().unwrap_or(folder))?;
    let new = folder.join(RECORDS).join("new");
    remove(&new)?;
    fs::File::options().write(true).create_new(true).mode(mode).open(&new)?.write_all(contents)?;
    fs::rename(new, path)
}

/// Deletes the node's data. The marker that requests this is removed last, so that the next launcher starts
/// over if this one is killed in the middle.
fn wipe(folder: &Path) -> io::Result<()> {
    listeners::settle()?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() != RECORDS && entry.file_name() != "lost+found" {
            remove(&entry.path())?;
        }
    }
    [
        READY,
        READY_SIDECARS,
        SPECIFIED_FILES,
        RESULT_WRITTEN,
        patches::RECORD,
        home::UNSET_VARIABLES,
        WIPE_MARKER,
    ]
    .into_iter()
    .try_for_each(|record| remove(&folder.join(record)))
}

/// Makes the node in this folder start without its data the next time.
pub fn forget(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder.join(RECORDS))?;
    fs::write(folder.join(WIPE_MARKER), "")
}

#[cfg(test)]
mod tests;
