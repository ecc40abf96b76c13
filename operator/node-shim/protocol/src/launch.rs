//! The description of a node that a backend gives to its launcher.

use std::{fs, path::Path, time::Duration};

use crate::{records, upgrade::Upgrade};

/// The name of the node's own process, as opposed to those of its sidecars.
pub const MAIN_PROCESS: &str = "node";
/// The default time that each process has between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(5);
/// The least time that a process has from its start until it must listen on its port.
const PORT_LIMIT: Duration = Duration::from_mins(2);
/// The time that a shutdown may take in addition to the grace periods.
const SHUTDOWN_SLACK: Duration = Duration::from_secs(2);
/// The launcher's own folder inside the node's folder.
pub const RECORDS: &str = ".netsplit";
/// The marker file that exists once the whole result of a ceremony has been written.
pub const RESULT_WRITTEN: &str = ".netsplit/result-written";
/// The time by which a process that relays another one's output may outlive the grace period. The writer may be killed
/// only at the end of that period, and a relay that buffers its output writes it at the end of its input.
pub const RELAY_OVERTIME: Duration = Duration::from_secs(2);
/// The flag that runs the shim's program in the container of a [`Sidecar`]. The sidecar's name follows it.
pub const SIDECAR_FLAG: &str = "--sidecar";
/// The environment variable with the folder in which each sidecar's shim has its socket and its process id.
/// Without it, the launcher ignores the images of sidecars.
pub const CONTAINERS_VARIABLE: &str = "NETSPLIT_CONTAINERS";

/// Everything that is needed to start a node.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Launch {
    pub files: Vec<File>,
    pub environment: Vec<(String, String)>,
    /// The commands that initialize a new folder.
    pub init: Vec<Vec<String>>,
    /// The patches to apply after `init`, in order.
    pub patches: Vec<Patch>,
    pub sidecars: Vec<Sidecar>,
    pub command: Vec<String>,
    /// The commands that initialize a new folder for the node's own process, after those of the sidecars.
    pub own_init: Vec<Vec<String>>,
    /// The TCP port on which the node's own process listens once it is ready.
    pub own_port: Option<u16>,
    /// The time that the chain allows for its start. See [`Self::port_limit`].
    pub start_within: Option<Duration>,
    /// Whether the backend has already prepared the node's folder, which may then be read-only.
    pub is_laid_out: bool,
    /// Whether the node gets [additions](crate::join) after a `join`.
    pub accepts_join: bool,
    /// The time that each process has between SIGTERM and SIGKILL, or `None` for the default.
    pub grace: Option<Duration>,
}

/// A process that starts before the node's own process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sidecar {
    pub name: String,
    pub command: Vec<String>,
    /// The TCP port on which the sidecar listens once it is ready.
    pub port: Option<u16>,
    /// The image of the sidecar's own container. A node that runs the host's programs ignores it.
    pub image: Option<String>,
    /// The commands that initialize a new folder, after the patches.
    pub init: Vec<Vec<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// The path relative to the node's folder.
    pub path: String,
    /// The permission bits. With `S_IFDIR`, this is a folder.
    pub mode: u32,
    pub contents: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patch {
    /// Where the user wrote the patch.
    pub place: String,
    /// The file's path relative to the node's folder.
    pub path: String,
    /// The changes, which only a [`Patcher`](crate::patcher::Patcher) can decode.
    pub edits: Vec<u8>,
}

impl Patch {
    pub fn error(&self, why: impl std::fmt::Display) -> String {
        format!("{}: cannot patch {}: {why}", self.place, self.path)
    }
}

// The files are left out, because they may contain keys.
impl std::fmt::Debug for Launch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Launch").field("command", &self.command).finish_non_exhaustive()
    }
}

impl Launch {
    pub fn read(file: &Path) -> Result<Self, String> {
        let bytes = fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        Self::decode(&bytes).ok_or_else(|| format!("{} is malformed", file.display()))
    }

    /// Returns the time after which a launcher that was asked to shut down is considered to hang.
    pub fn shutdown_limit(&self) -> Duration {
        (self.grace.unwrap_or(GRACE) + RELAY_OVERTIME) * (self.sidecars.len() as u32 + 1) + SHUTDOWN_SLACK
    }

    /// Returns the time that a process has from its start until it must listen on its port. A short start
    /// does not lower it, because a process that has data may take longer than at its first start.
    pub fn port_limit(&self) -> Duration {
        self.start_within.unwrap_or_default().max(PORT_LIMIT)
    }

    /// Returns the launch file. Its format [must not change](records).
    pub fn encode(&self) -> Vec<u8> {
        let mut all = Vec::new();
        let mut record = |word: &str, bytes: &[u8]| records::push(&mut all, word, bytes);
        if self.is_laid_out {
            record("laid-out", &[]);
        }
        if self.accepts_join {
            record("accepts-join", &[]);
        }
        if let Some(grace) = self.grace {
            record("grace-ms", grace.as_millis().to_string().as_bytes());
        }
        // A record without effect is left out, because a changed launch file restarts the node.
        if let Some(within) = self.start_within.filter(|within| *within > PORT_LIMIT) {
            record("start-within-ms", within.as_millis().to_string().as_bytes());
        }
        if let Some(port) = self.own_port {
            record("own-port", port.to_string().as_bytes());
        }
        for command in &self.own_init {
            record("own-init", &[]);
            for word in command {
                record("own-init-word", word.as_bytes());
            }
        }
        for sidecar in &self.sidecars {
            record("sidecar", format!("{} {}", sidecar.port.unwrap_or_default(), sidecar.name).as_bytes());
            sidecar.command.iter().for_each(|word| record("sidecar-word", word.as_bytes()));
            if let Some(image) = &sidecar.image {
                record("sidecar-image", image.as_bytes());
            }
            for command in &sidecar.init {
                record("sidecar-init", &[]);
                for word in command {
                    record("sidecar-init-word", word.as_bytes());
                }
            }
        }
        for file in &self.files {
            record("file", format!("{:o} {}", file.mode, file.path).as_bytes());
            record("contents", &file.contents);
        }
        for (name, value) in &self.environment {
            record("variable", format!("{name}={value}").as_bytes());
        }
        for patch in &self.patches {
            record("patch", patch.path.as_bytes());
            record("patch-place", patch.place.as_bytes());
            record("patch-edits", &patch.edits);
        }
        // The last command is the node's.
        for command in self.init.iter().chain([&self.command]) {
            record("command", &[]);
            for word in command {
                record("word", word.as_bytes());
            }
        }
        all
    }

    /// Parses a launch file, or returns `None` if it is malformed.
    pub fn decode(all: &[u8]) -> Option<Self> {
        let mut launch = Self::default();
        for (word, bytes) in records::split(all)? {
            let text = || str::from_utf8(bytes).ok();
            match word {
                "file" => {
                    let (mode, path) = text()?.split_once(' ')?;
                    let mode = u32::from_str_radix(mode, 8).ok()?;
                    launch.files.push(File { path: path.to_owned(), mode, contents: Vec::new() });
                }
                "contents" => launch.files.last_mut()?.contents = bytes.to_vec(),
                "variable" => launch.environment.push(records::variable(bytes)?),
                "patch" => launch.patches.push(Patch { path: text()?.to_owned(), ..Patch::default() }),
                "patch-place" => launch.patches.last_mut()?.place = text()?.into(),
                "patch-edits" => launch.patches.last_mut()?.edits = bytes.to_vec(),
                "laid-out" => launch.is_laid_out = true,
                "accepts-join" => launch.accepts_join = true,
                "grace-ms" => launch.grace = Some(Duration::from_millis(text()?.parse::<u32>().ok()?.into())),
                "start-within-ms" => launch.start_within = Some(Duration::from_millis(text()?.parse().ok()?)),
                "own-port" => launch.own_port = Some(text()?.parse().ok()?),
                "own-init" => launch.own_init.push(Vec::new()),
                "own-init-word" => launch.own_init.last_mut()?.push(text()?.to_owned()),
                "sidecar" => {
                    let (port, name) = text()?.split_once(' ')?;
                    let port = Some(port.parse().ok()?).filter(|port| *port > 0);
                    launch.sidecars.push(Sidecar { name: name.to_owned(), port, ..Sidecar::default() });
                }
                "sidecar-word" => launch.sidecars.last_mut()?.command.push(text()?.to_owned()),
                "sidecar-image" => launch.sidecars.last_mut()?.image = Some(text()?.to_owned()),
                "sidecar-init" => launch.sidecars.last_mut()?.init.push(Vec::new()),
                "sidecar-init-word" => launch.sidecars.last_mut()?.init.last_mut()?.push(text()?.to_owned()),
                "command" => launch.init.push(Vec::new()),
                "word" => launch.init.last_mut()?.push(text()?.to_owned()),
                _ => return None,
            }
        }
        launch.command = launch.init.pop()?;
        Some(launch)
    }

    /// Applies an upgrade. A new program also replaces the node's program in `init` and in the sidecars, so
    /// that the same version creates and reads the data. A sidecar with its own image has its own version.
    pub fn upgrade(&mut self, upgrade: Upgrade) {
        let usual = self.command.first().cloned();
        self.command = upgrade.command(&self.command);
        let sidecars = self.sidecars.iter_mut().filter(|sidecar| sidecar.image.is_none());
        let of_sidecars = sidecars.flat_map(|sidecar| sidecar.init.iter_mut().chain([&mut sidecar.command]));
        let others = self.init.iter_mut().chain(of_sidecars).chain(&mut self.own_init);
        for first in others.filter_map(|command| command.first_mut()) {
            if let Some(program) = upgrade.program.as_ref().filter(|_| usual.as_ref() == Some(first)) {
                first.clone_from(program);
            }
        }
        self.environment.extend(upgrade.environment);
    }
}

impl File {
    /// Returns the marker that follows the files of a ceremony's result. They are the node's first data, such as
    /// a database, so once the marker is written, a file that the node deletes does not come back.
    ///
    /// It is an ordinary file, because the launcher in a pod of an earlier release rejects unknown records.
    pub fn end_of_result() -> Self {
        Self { path: RESULT_WRITTEN.to_owned(), mode: 0o600, contents: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn launch(config: &str, init: &str) -> Launch {
        let file = |path: &str, mode, text: &str| File { path: path.to_owned(), mode, contents: text.into() };
        Launch {
            files: vec![file("config/a b", 0o644, config), file("data/signed", 0o600, config)],
            environment: vec![("WORD".to_owned(), "a=\nb".to_owned())],
            init: vec![["sh", "-c", init].map(str::to_owned).to_vec()],
            sidecars: vec![Sidecar {
                name: "app".to_owned(),
                command: vec!["node".to_owned()],
                port: Some(9),
                ..Sidecar::default()
            }],
            own_init: Vec::new(),
            own_port: Some(10),
            start_within: Some(Duration::from_secs(200)),
            patches: Vec::new(),
            is_laid_out: false,
            accepts_join: true,
            grace: Some(Duration::from_secs(90)),
            command: ["node", "", "two\nlines"].map(str::to_owned).to_vec(),
        }
    }

    #[test]
    fn a_launch_is_read_as_it_was_written_and_a_part_of_one_never_panics() {
        let mut launch = launch("word 3\n\0", "true");
        launch.sidecars[0].image = Some("app:1".to_owned());
        launch.sidecars[0].init = vec![launch.command.clone(); 2];
        launch.own_init = vec![launch.command.clone(); 2];
        let bytes = launch.encode();
        assert_eq!(Launch::decode(&bytes), Some(launch.clone()));
        assert!((0..bytes.len()).all(|end| Launch::decode(&bytes[..end]).as_ref() != Some(&launch)));
    }

    #[test]
    fn an_upgrade_replaces_the_nodes_program_wherever_it_runs() {
        let mut launch = launch("", "true");
        launch.upgrade(Upgrade {
            program: Some("new".to_owned()),
            args: vec!["-x".to_owned()],
            ..Upgrade::default()
        });
        assert_eq!(launch.command, ["new", "", "two\nlines", "-x"]);
        assert_eq!([&launch.sidecars[0].command[0], &launch.init[0][0]], ["new", "sh"]);
    }

    #[test]
    fn a_long_start_extends_the_time_to_open_a_port() {
        let limit = |seconds: Option<u64>| {
            Launch { start_within: seconds.map(Duration::from_secs), ..Launch::default() }
                .port_limit()
                .as_secs()
        };
        assert_eq!([None, Some(30), Some(200)].map(limit), [120, 120, 200]);
    }
}
