//! The paths of a testnet's files. Each user has one directory for each testnet.

use std::{
    fs::DirBuilder,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use nix::unistd::{Uid, User, geteuid};

use crate::{Usage, shell::quoted};

/// The maximum length of a Unix socket's path, including its terminating zero (see unix(7)).
const SOCKET_PATH_MAX: usize = 108;
const LAYERS: &str = "layers";
/// The name of the folder of [`make_reports`], which is not a valid name for a testnet.
const REPORTS: &str = "_reports";

/// The directory of one testnet.
#[derive(Clone, Debug)]
pub struct TestnetDir {
    pub name: String,
    pub root: PathBuf,
}

impl TestnetDir {
    /// Returns the directory `$NETSPLIT_STATE_DIR/NAME`, which by default is under the user's state
    /// directory.
    pub fn of(name: &str) -> Result<Self> {
        let dir = Self { name: name.to_owned(), root: state_root()?.join(name) };
        let longest = dir.exec_socket();
        if longest.as_os_str().len() >= SOCKET_PATH_MAX {
            let why = format!(
                "{} is longer than a Unix socket's path may be ({} bytes); set NETSPLIT_STATE_DIR to a shorter directory",
                longest.display(),
                SOCKET_PATH_MAX - 1
            );
            return Err(Usage(why).into());
        }
        Ok(dir)
    }

    pub fn at(root: &Path) -> Result<Self> {
        let name =
            root.file_name().and_then(|name| name.to_str()).context("the directory has no valid name")?;
        Ok(Self { name: name.to_owned(), root: root.to_owned() })
    }

    /// Returns whether the directory contains files that do not belong to a testnet, in which case netsplit
    /// must neither list nor delete it. A testnet's directory has a lock file or a spec in JSON. If its
    /// creation or removal was interrupted, it may have only some of the other known files.
    pub fn is_unrelated(&self) -> bool {
        let has_spec = std::fs::read(self.spec_file()).is_ok_and(|spec| spec.starts_with(b"{"));
        if has_spec || self.lock_file().is_file() {
            return false;
        }
        let own = [
            self.control_socket(),
            self.exec_socket(),
            self.log_file(),
            self.nodes(),
            self.logs(),
            self.ephemeral_file(),
            self.addresses_file(),
            self.genesis_file(),
            self.images_file(),
            self.programs_file(),
            self.layers(),
            self.observe_file(),
            self.targets_file(),
            self.prometheus(),
            self.grafana(),
            self.experiment_file(),
        ];
        // A full disk leaves the spec empty.
        let is_empty_spec =
            |path: &Path| path == self.spec_file() && path.metadata().is_ok_and(|spec| spec.len() == 0);
        let is_other = |path: PathBuf| !own.contains(&path) && !is_empty_spec(&path);
        std::fs::read_dir(&self.root)
            .is_ok_and(|entries| entries.flatten().map(|entry| entry.path()).any(is_other))
    }

    /// Returns a message that says what to do about an [unrelated](Self::is_unrelated) directory.
    pub fn unrelated_text(&self) -> String {
        format!(
            "{} contains files that do not belong to a testnet: move them, or set \
             NETSPLIT_STATE_DIR to another directory",
            self.root.display()
        )
    }

    /// Returns the path of the gRPC control socket.
    pub fn control_socket(&self) -> PathBuf {
        self.root.join("control.sock")
    }

    /// Returns the path of the socket over which `exec` passes its standard streams.
    pub fn exec_socket(&self) -> PathBuf {
        self.root.join("exec.sock")
    }

    /// Returns the path of the file that the supervisor keeps locked while it runs.
    pub fn lock_file(&self) -> PathBuf {
        self.root.join("lock")
    }

    pub fn spec_file(&self) -> PathBuf {
        self.root.join("testnet.yaml")
    }

    /// Returns the path of the file with the genesis time, for a Chain that has `start`.
    pub fn genesis_file(&self) -> PathBuf {
        self.root.join("genesis-time.json")
    }

    /// Returns the path of the file that pins each of the testnet's image names to one image.
    pub fn images_file(&self) -> PathBuf {
        self.root.join("images.json")
    }

    /// Returns the file that says where the running testnet has found each of the host's programs.
    pub fn programs_file(&self) -> PathBuf {
        self.root.join("programs.json")
    }

    /// Returns the directory with the writable layers of the nodes that run in images.
    pub fn layers(&self) -> PathBuf {
        self.root.join(LAYERS)
    }

    /// Returns the path of the supervisor's log.
    pub fn log_file(&self) -> PathBuf {
        self.root.join("netsplit.log")
    }

    /// Returns the directory that contains each node's working directory, with its configuration and data.
    pub fn nodes(&self) -> PathBuf {
        self.root.join("nodes")
    }

    /// Returns whether any node has a working directory here.
    pub fn has_nodes(&self) -> bool {
        std::fs::read_dir(self.nodes()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Returns the path of the marker file that exists if this directory is to be removed when its testnet
    /// stops. The file names the command whose exit stops the testnet, and that command keeps the file
    /// locked.
    pub fn ephemeral_file(&self) -> PathBuf {
        self.root.join("passing")
    }

    /// Returns the path of the file with the addresses at which this machine last reached the nodes.
    pub fn addresses_file(&self) -> PathBuf {
        self.root.join("addresses.json")
    }

    /// Returns the path of the file with the options of `up` that say how the testnet is observed.
    pub fn observe_file(&self) -> PathBuf {
        self.root.join("observe.json")
    }

    /// Returns the path of the file that lists Prometheus' scrape targets while the testnet runs.
    pub fn targets_file(&self) -> PathBuf {
        self.root.join("targets.json")
    }

    /// Returns the directory with the configuration, data and log of the testnet's own Prometheus.
    pub fn prometheus(&self) -> PathBuf {
        self.root.join("prometheus")
    }

    pub fn grafana(&self) -> PathBuf {
        self.root.join("grafana")
    }

    pub fn grafana_settings(&self) -> PathBuf {
        self.grafana().join("grafana.ini")
    }

    fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// Returns the path of the log that collects a node's standard output and standard error.
    pub fn node_log(&self, name: &str) -> PathBuf {
        self.logs().join(format!("{name}.log"))
    }

    /// Returns the path of the rotated part of a node's log, which exists only once the log has grown too
    /// large.
    pub fn node_log_before(&self, name: &str) -> PathBuf {
        self.logs().join(format!("{name}.log.1"))
    }

    /// Returns the path of the file with the running experiment's state, which is written before the
    /// experiment acts.
    pub fn experiment_file(&self) -> PathBuf {
        self.root.join("experiment.json")
    }
}

/// Creates the directory that contains all testnets, and any missing parents, with access for the owner only.
///
/// When run as root, it gives each new directory to the owner of its parent. Under `sudo` the parent is often
/// a user's home, and that user's next run must still have access.
pub fn make_root() -> Result<PathBuf> {
    let root = state_root()?;
    create_with_parent_owner(&root).map_err(|error| not_ours(&root, error))?;
    Ok(root)
}

/// Works like [`make_root`] for the directory with the reports of runs that did not pass.
pub fn make_reports() -> Result<PathBuf> {
    let reports = state_root()?.join(REPORTS);
    create_with_parent_owner(&reports).map_err(|error| not_ours(&reports, error))?;
    Ok(reports)
}

fn create_with_parent_owner(directory: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = directory.ancestors().take_while(|one| !one.exists()).collect();
    for one in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(one) {
            Ok(()) => {}
            // Another command has just created it.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => continue,
            Err(error) => return Err(error),
        }
        if geteuid().is_root()
            && let Some(around) = one.parent()
        {
            let around = around.metadata()?;
            chown(one, Some(around.uid()), Some(around.gid()))?;
        }
    }
    Ok(())
}

/// Explains why a path cannot be used. If the cause is that it belongs to another user, the result is a
/// [`Usage`] error that says what to do.
pub fn not_ours(path: &Path, error: io::Error) -> anyhow::Error {
    let there = path.ancestors().find_map(|one| Some((one, one.metadata().ok()?.uid())));
    match there {
        Some((foreign, owner))
            if error.kind() == ErrorKind::PermissionDenied && owner != geteuid().as_raw() =>
        {
            Usage(belongs_to(foreign, owner)).into()
        }
        _ => anyhow::Error::new(error).context(format!("cannot use {}", path.display())),
    }
}

fn belongs_to(path: &Path, owner: u32) -> String {
    let user =
        User::from_uid(Uid::from_raw(owner)).ok().flatten().map_or(owner.to_string(), |user| user.name);
    format!(
        "{0} belongs to {user}, not to you: delete it with the data of its testnets (`sudo rm -r {0}`), make it yours (`sudo chown -R {1} {0}`), or set \
         NETSPLIT_STATE_DIR to another directory",
        quoted(&path.to_string_lossy()),
        geteuid()
    )
}

/// Returns an error message if a file in `directory` belongs to another user, such as root after `sudo`.
/// Always returns `None` for root.
pub fn obstacle(directory: &Path) -> Result<Option<String>> {
    if geteuid().is_root() {
        return Ok(None);
    }
    let found = first_other_owner(directory, geteuid().as_raw(), &directory.join(LAYERS));
    let found = found.with_context(|| format!("cannot inspect {}", directory.display()))?;
    Ok(found.map(|owner| belongs_to(directory, owner)))
}

/// Returns the owner of the first file at or below `path` that does not belong to `user`. It does not look
/// inside `layers`, where a container may have made folders that their owner cannot read.
fn first_other_owner(path: &Path, user: u32, layers: &Path) -> io::Result<Option<u32>> {
    let found = match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    if found.uid() != user {
        return Ok(Some(found.uid()));
    }
    if found.is_dir() && path != layers {
        for entry in std::fs::read_dir(path)? {
            if let Some(owner) = first_other_owner(&entry?.path(), user, layers)? {
                return Ok(Some(owner));
            }
        }
    }
    Ok(None)
}

/// Returns the directories of all testnets, whether running or not, sorted by name.
pub fn all() -> Result<Vec<TestnetDir>> {
    all_in(&state_root()?)
}

/// Works like [`all`] for any state directory.
pub fn all_in(root: &Path) -> Result<Vec<TestnetDir>> {
    let entries = match std::fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(not_ours(root, error)),
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.with_context(|| format!("cannot list {}", root.display()))?;
        if entry.path().is_dir() && entry.file_name() != REPORTS {
            found.push(TestnetDir::at(&entry.path())?);
        }
    }
    found.retain(|dir| !dir.is_unrelated());
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

/// Returns the directory that contains all testnets. It may not exist.
pub fn state_root() -> Result<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(dir) = set("NETSPLIT_STATE_DIR") {
        return std::path::absolute(&dir)
            .with_context(|| format!("NETSPLIT_STATE_DIR {} is not a valid path", dir.display()));
    }
    if let Some(dir) = set("XDG_STATE_HOME") {
        return Ok(dir.join("netsplit"));
    }
    let unset =
        || Usage("neither NETSPLIT_STATE_DIR, XDG_STATE_HOME nor HOME is set: set one of them".to_owned());
    let home = set("HOME").ok_or_else(unset)?;
    Ok(home.join(".local/state/netsplit"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_directories_are_made_for_this_user_alone() {
        let around = tempfile::tempdir().unwrap();
        let root = around.path().join("state/netsplit");
        create_with_parent_owner(&root).unwrap();
        create_with_parent_owner(&root).unwrap();
        let made = root.metadata().unwrap();
        assert_eq!((made.mode() & 0o777, made.uid()), (0o700, around.path().metadata().unwrap().uid()));
    }

    #[test]
    fn the_folder_of_reports_is_no_testnet() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join(REPORTS)).unwrap();
        assert!(all_in(root.path()).unwrap().is_empty());
    }

    #[test]
    fn another_users_file_is_found_wherever_it_lies() {
        let around = tempfile::tempdir().unwrap();
        let us = around.path().metadata().unwrap().uid();
        std::fs::create_dir_all(around.path().join("nodes/a")).unwrap();
        std::fs::write(around.path().join("nodes/a/log"), "").unwrap();
        let layers = around.path().join(LAYERS);
        assert_eq!(first_other_owner(around.path(), us, &layers).unwrap(), None);
        assert_eq!(first_other_owner(&around.path().join("nothing"), us, &layers).unwrap(), None);
        assert_eq!(first_other_owner(around.path(), us + 1, &layers).unwrap(), Some(us));
        if geteuid().is_root() {
            chown(around.path().join("nodes/a/log"), Some(us + 1), None).unwrap();
            assert_eq!(first_other_owner(around.path(), us, &layers).unwrap(), Some(us + 1));
        }
    }

    #[test]
    fn a_refusal_names_the_owner_of_the_directory_and_what_to_do() {
        let denied = || io::Error::from(ErrorKind::PermissionDenied);
        let refusal = belongs_to(Path::new("/state"), 0);
        assert!(
            refusal.starts_with("/state belongs to root, not to you: delete it with the data of its testnets (`sudo rm -r /state`)"),
            "{refusal}"
        );
        if !geteuid().is_root() {
            let error = not_ours(Path::new("/no-such-directory/netsplit"), denied());
            assert!(error.is::<Usage>() && error.to_string().starts_with("/ belongs to root"), "{error:#}");
        }
        let full = not_ours(Path::new("/state"), io::Error::from(ErrorKind::StorageFull));
        assert!(!full.is::<Usage>() && full.to_string() == "cannot use /state", "{full:#}");
    }
}
