//! The command of a node's process, before its program is looked up.

use std::{os::unix::process::CommandExt as _, path::PathBuf, process::Command};

use crate::{containers, interposition, launch::find, processes, upgrade};

#[derive(Clone, Default)]
pub(crate) struct CommandLine {
    pub words: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The node's folder, which is also its home. A node without a launch file inherits both.
    pub folder: Option<PathBuf>,
}

impl CommandLine {
    /// Looks the program up in this process's container, and builds the command.
    pub fn build(&self) -> Result<Command, String> {
        let (program, arguments) = self.words.split_first().ok_or("a command has no program")?;
        let mut command = Command::new(find(program));
        command.args(arguments);
        if let Some(folder) = &self.folder {
            // Many programs write below HOME, which must not be the user's own.
            command.current_dir(folder).env("HOME", folder);
            for inherited in ["XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"] {
                command.env_remove(inherited);
            }
        } else {
            command.arg0(program);
        }
        for internal in [
            upgrade::VARIABLE,
            processes::FOLDER_VARIABLE,
            containers::FOLDER_VARIABLE,
            interposition::SOCKET_VARIABLE,
            interposition::MEMORY_VARIABLE,
        ] {
            command.env_remove(internal);
        }
        command.envs(self.environment.iter().cloned());
        Ok(command)
    }
}
