//! The command of a node's process, before its program is looked up.

use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use netsplit_shim_protocol::{
    interposition,
    launch::{self, Launch, MAIN_PROCESS, Sidecar},
    launch_error::LaunchError,
    processes, upgrade,
};

use crate::{
    home,
    image_root::Entry,
    spawn::{current_folder, find},
};

#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    pub words: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The node's folder, which is also its home. A node without a launch file inherits both.
    pub folder: Option<PathBuf>,
    /// The sidecar whose own image has the program. Any other command runs in the node's image.
    pub image_of: Option<String>,
}

impl CommandLine {
    /// Describes a command that runs in the node's image, with `folder` as its current folder and its home.
    pub fn in_folder(words: &[String], environment: &[(String, String)], folder: &Path) -> Self {
        Self {
            words: words.to_vec(),
            environment: environment.to_vec(),
            folder: Some(folder.to_owned()),
            image_of: None,
        }
    }

    /// Describes a command of a node, or of one of its sidecars.
    pub fn of(launch: &Launch, words: &[String], folder: &Path, sidecar: Option<&Sidecar>) -> Self {
        let image_of = sidecar.filter(|sidecar| sidecar.image.is_some()).map(|sidecar| sidecar.name.clone());
        Self { image_of, ..Self::in_folder(words, &launch.environment, folder) }
    }

    /// Looks the program up and builds the command. Call this for each start, because an upgrade may have replaced
    /// the [container](crate::image_root).
    pub fn build(&self) -> Result<Command, LaunchError> {
        let Some(entry) = Entry::published(self.image_of.as_deref().unwrap_or(MAIN_PROCESS))? else {
            return self.build_here();
        };
        let folder = self.folder.clone().map_or_else(current_folder, Ok)?;
        entry.build(&self.words, &self.environment, &folder, |_| {}).map_err(|error| match &self.image_of {
            Some(name) => {
                LaunchError { message: format!("{} (in the image of `{name}`)", error.message), ..error }
            }
            None => error,
        })
    }

    /// Builds a command that sees the same files as this process.
    fn build_here(&self) -> Result<Command, LaunchError> {
        let (program, arguments) = self.words.split_first().ok_or("a command has no program")?;
        let mut command = Command::new(find(program));
        command.args(arguments);
        if let Some(folder) = &self.folder {
            // Many programs write below HOME, which must not be the user's own.
            command.current_dir(folder).env("HOME", folder);
            for inherited in home::unset_variables(folder)? {
                command.env_remove(inherited);
            }
        } else {
            command.arg0(program);
        }
        for internal in [
            upgrade::VARIABLE,
            processes::FOLDER_VARIABLE,
            launch::CONTAINERS_VARIABLE,
            interposition::SOCKET_VARIABLE,
            interposition::MEMORY_VARIABLE,
        ] {
            command.env_remove(internal);
        }
        command.envs(self.environment.iter().cloned());
        Ok(command)
    }
}
