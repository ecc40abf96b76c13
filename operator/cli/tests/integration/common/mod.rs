//! The environment of a new user, who has the installed program, an empty directory and no testnet.

use std::{env, ffi::OsStr, path::Path, process::Command};

use tempfile::TempDir;

/// The user's working directory. It is also their home directory, and contains their testnets.
pub struct Folder(TempDir);

impl Folder {
    pub fn new() -> Self {
        Self(tempfile::Builder::new().prefix("netsplit-output-").tempdir().unwrap())
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns a `netsplit` command that runs in this directory. Set `$NETSPLIT_BIN` to the directory of
    /// another build to test that build.
    pub fn netsplit(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
        let built = env!("CARGO_BIN_EXE_netsplit");
        let program =
            env::var("NETSPLIT_BIN").map_or(built.to_owned(), |folder| format!("{folder}/netsplit"));
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(self.path())
            .env_clear()
            .env("COLUMNS", "100")
            .env("HOME", self.path())
            .env("KUBECONFIG", self.path().join("no-kubeconfig"))
            .env("NETSPLIT_STATE_DIR", self.path().join("state"));
        command
    }

    /// Runs a command that must succeed; returns its output.
    pub fn ok(&self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> String {
        let mut command = self.netsplit(arguments);
        let ended = command.output().unwrap();
        assert!(
            ended.status.success(),
            "{:?}: {}",
            command.get_args(),
            String::from_utf8_lossy(&ended.stderr)
        );
        String::from_utf8(ended.stdout).unwrap()
    }
}
