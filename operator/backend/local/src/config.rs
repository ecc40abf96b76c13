//! The settings with which a local testnet is launched.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use netsplit_links::{Family, PeerPorts};

use super::files::is_program;

/// The configuration of a local testnet.
#[derive(Debug, Clone)]
pub struct LocalConfig {
    /// Holds node directories (`nodes/NAME`) and logs (`logs/NAME.log`). Created if missing.
    pub state_dir: PathBuf,
    /// This program, which is started again with [`SANDBOX_COMMAND`](super::SANDBOX_COMMAND).
    pub exe: PathBuf,
    /// Searched before `PATH` for a node's program without `/`.
    pub program_dirs: Vec<PathBuf>,
    /// The time from SIGTERM to SIGKILL for a node without a launcher, and for all nodes after
    /// [`LocalBackend::hurry`](super::LocalBackend::hurry).
    pub grace: Duration,
    /// Of the nodes' addresses.
    pub family: Family,
    /// The preferred block of addresses for a testnet of root, by number.
    pub block: u8,
    pub ports: PeerPorts,
}

impl LocalConfig {
    /// The running program, its directory for node programs, 5 s of grace, IPv4, and the first block.
    pub fn new(state_dir: PathBuf) -> io::Result<Self> {
        let exe = std::env::current_exe()?;
        let program_dirs = exe.parent().map(Path::to_path_buf).into_iter().collect();
        Ok(Self {
            state_dir,
            exe,
            program_dirs,
            grace: Duration::from_secs(5),
            family: Family::V4,
            block: 0,
            ports: PeerPorts::default(),
        })
    }

    /// Finds a program without `/` in the program directories, then on the `PATH`.
    pub fn program(&self, name: &str) -> Option<PathBuf> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let directories = self.program_dirs.iter().cloned().chain(std::env::split_paths(&path));
        directories.map(|directory| directory.join(name)).find(|file| is_program(file))
    }
}
