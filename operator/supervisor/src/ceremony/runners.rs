//! Runs the commands of a ceremony, on the host or in their images. Each command has its own network namespace,
//! which has no route to the outside.

use std::{
    io,
    path::{Path, PathBuf},
    process::{Output, Stdio},
};

use async_trait::async_trait;
use netsplit_backend_local::{Container, ISOLATED_COMMAND, LocalBackend, SetupCommand};
use netsplit_ceremony::CommandRunner;
use netsplit_chain_api::CeremonyCommand;
use netsplit_host::error_chain;
use netsplit_launcher::host_variables;
use netsplit_shim_protocol::{output::printable, usage_text::UsageText};

/// Runs the host's programs.
pub(super) struct Isolated<'a> {
    pub netsplit: &'a Path,
}

#[async_trait]
impl CommandRunner for Isolated<'_> {
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        let ended = tokio::process::Command::new(self.netsplit)
            .args([ISOLATED_COMMAND, "--"])
            .args(&command.words)
            .current_dir(folder)
            .env_clear()
            .envs(host_variables::inherited())
            .env("HOME", folder)
            .envs(command.environment.iter().cloned())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await?;
        ensure_success(&ended)
    }
}

/// The containers of a ceremony's commands, and the backend that can mount them.
pub struct SetupImages<'a> {
    pub backend: &'a LocalBackend,
    /// Each command of the ceremony with its container.
    pub containers: Vec<(&'a CeremonyCommand, Container)>,
}

/// Runs each command in its image.
pub(super) struct InImages<'a> {
    pub images: &'a SetupImages<'a>,
    /// The folder in which the ceremony runs.
    pub root: PathBuf,
}

#[async_trait]
impl CommandRunner for InImages<'_> {
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        let known = self.images.containers.iter().find(|(other, _)| *other == command);
        let (_, container) = known.ok_or_else(|| io::Error::other("it has no container"))?;
        let command = SetupCommand {
            container: container.clone(),
            root: self.root.clone(),
            folder: folder.to_owned(),
            words: command.words.clone(),
            environment: command.environment.clone(),
        };
        let ended = self.images.backend.run_setup(command).await;
        ensure_success(&ended.map_err(|error| io::Error::other(error_chain(&error)))?)
    }
}

fn ensure_success(ended: &Output) -> io::Result<()> {
    if ended.status.success() {
        return Ok(());
    }
    // The cause may be in either stream.
    let said = [last_lines(&ended.stdout), last_lines(&ended.stderr)].concat();
    Err(io::Error::other(format!("{}: {}", ended.status, said.join("\n"))))
}

fn last_lines(output: &[u8]) -> Vec<String> {
    let mut usage = UsageText::default();
    let lines = output.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    let mut lines: Vec<String> = lines.filter(|line| !usage.takes(line)).map(printable).collect();
    lines.split_off(lines.len().saturating_sub(10))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn a_failed_command_shows_its_error_without_usage_text_or_colours() {
        let stderr =
            b"Usage:\n  chaind gentx\n\nFlags:\n  -y, --yes\n\n\x1b[31mno module epochs\x1b[0m\n".into();
        let ended = Output { status: std::process::ExitStatus::from_raw(1 << 8), stdout: Vec::new(), stderr };
        assert_eq!(ensure_success(&ended).unwrap_err().to_string(), "exit status: 1: no module epochs");
        let ended = Output { stdout: b"the cause\n".into(), stderr: b"a warning\n".into(), ..ended };
        assert_eq!(ensure_success(&ended).unwrap_err().to_string(), "exit status: 1: the cause\na warning");
    }
}
