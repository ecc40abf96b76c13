//! The settings with which a local testnet is launched.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use netsplit_links::{Family, PeerPorts};

use super::{containers::Images, files::is_program};

/// The configuration of a local testnet.
#[derive(Debug, Clone)]
pub struct LocalConfig {
    /// The directory that contains the nodes' directories (`nodes/NAME`), logs (`logs/NAME.log`) and
    /// writable layers (`layers/NAME`). It is created if it is missing.
    pub state_dir: PathBuf,
    /// This program, which is started again with [`SANDBOX_COMMAND`](super::SANDBOX_COMMAND).
    pub exe: PathBuf,
    /// The directories that are searched before `PATH` for a node's program that has no `/`.
    pub program_dirs: Vec<PathBuf>,
    /// The IP family of the nodes' addresses.
    pub family: Family,
    /// The number of the preferred address block, which is used when the testnet runs as root.
    pub block: u8,
    pub ports: PeerPorts,
    /// The nodes' images, or `None` if the nodes run the host's programs.
    pub images: Option<Arc<dyn Images>>,
}

impl LocalConfig {
    /// Creates the default configuration. It uses the running program, searches that program's directory for
    /// node programs, and has IPv4 and the first address block.
    pub fn new(state_dir: PathBuf) -> io::Result<Self> {
        let exe = std::env::current_exe()?;
        let program_dirs = exe.parent().map(Path::to_path_buf).into_iter().collect();
        Ok(Self {
            state_dir,
            exe,
            program_dirs,
            family: Family::V4,
            block: 0,
            ports: PeerPorts::default(),
            images: None,
        })
    }

    /// Finds a program without `/` in the program directories, then on the `PATH`.
    pub fn program(&self, name: &str) -> Option<PathBuf> {
        let own =
            self.program_dirs.iter().map(|directory| directory.join(name)).find(|file| is_program(file));
        own.or_else(|| which::which(name).ok())
    }
}
