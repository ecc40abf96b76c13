//! What a node needs to run: its files and its command, with or without a launch file.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use netsplit_shim_protocol::{interposition::Interposition, launch};

/// One file of a node.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeFile {
    /// The path relative to the node's directory. It must not contain `..`.
    pub path: PathBuf,
    pub contents: Vec<u8>,
    /// Unix permission bits, such as `0o600` for a key.
    pub mode: u32,
}

impl fmt::Debug for NodeFile {
    /// Omits the contents, which may be a key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeFile({}, {} bytes, {:o})", self.path.display(), self.contents.len(), self.mode)
    }
}

impl From<NodeFile> for launch::File {
    fn from(NodeFile { path, contents, mode }: NodeFile) -> Self {
        Self { path: path.to_string_lossy().into_owned(), mode, contents }
    }
}

/// What a node needs to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeArtifacts {
    pub node: String,
    pub files: Vec<NodeFile>,
    /// The program and its arguments. A program without a `/` is looked up in the search path.
    pub command: Vec<String>,
    /// Environment variables; they replace inherited ones.
    pub environment: Vec<(String, String)>,
    /// The Unix socket on which the node serves `netsplit.admin.v1`, relative to the node's directory.
    pub admin_socket: Option<PathBuf>,
    /// Whether the node's only file is a launch file. The backend then supplies the command that reads it.
    pub is_launched: bool,
    /// What the node's seccomp listener intercepts. Without it, the node has no listener and no filter.
    pub interposition: Option<Interposition>,
}

/// The path of the launch file, relative to the node's directory.
pub const LAUNCH_FILE: &str = ".netsplit/launch";

impl NodeArtifacts {
    /// Converts the node into one whose launcher prepares its folder. `launch` gets the node's files, variables and command.
    #[must_use]
    pub fn launched(self, launch: launch::Launch, has_ceremony: bool) -> Self {
        let mut environment = self.environment;
        environment.push(("NETSPLIT_NODE".to_owned(), self.node.clone()));
        let marker = has_ceremony.then(launch::File::end_of_result);
        let files = self.files.into_iter().map(launch::File::from).chain(marker).collect();
        let launch = launch::Launch { files, environment, command: self.command, ..launch };
        Self {
            files: vec![launch_file(&launch)],
            command: Vec::new(),
            environment: Vec::new(),
            is_launched: true,
            ..self
        }
    }

    /// Adds sidecars to the node, which keeps its files. If there are any, a launch file lists them
    /// and the node's command.
    #[must_use]
    pub fn beside(mut self, sidecars: Vec<launch::Sidecar>) -> Self {
        if !sidecars.is_empty() {
            let command = std::mem::take(&mut self.command);
            let launch = launch::Launch { sidecars, command, is_laid_out: true, ..launch::Launch::default() };
            self.files.push(launch_file(&launch));
        }
        self
    }

    /// Returns the decoded launch file, if the node has one.
    pub fn launch(&self) -> Option<launch::Launch> {
        launch::Launch::decode(&self.files.iter().find(|file| file.path == Path::new(LAUNCH_FILE))?.contents)
    }

    /// Returns the name and the image of each sidecar that has its own container in a pod.
    pub fn sidecar_images(&self) -> Vec<(String, String)> {
        let sidecars = self.launch().unwrap_or_default().sidecars;
        sidecars.into_iter().filter_map(|sidecar| Some((sidecar.name, sidecar.image?))).collect()
    }

    /// Returns the first word of the node's own command.
    pub fn program(&self) -> Option<String> {
        self.command.first().cloned().or_else(|| self.launch()?.command.into_iter().next())
    }
}

/// Builds the launch file. It may contain keys, but its mode is not private, because a private file is not
/// replaced when it changes.
fn launch_file(launch: &launch::Launch) -> NodeFile {
    NodeFile { path: LAUNCH_FILE.into(), contents: launch.encode(), mode: 0o640 }
}
