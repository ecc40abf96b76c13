//! `netsplit files get`: makes nodes download a file from their peers, and optionally saves a copy.

use std::{
    fs::{self, Permissions},
    io::{self, IsTerminal as _, Seek as _, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use futures::TryStreamExt as _;
use indicatif::DecimalBytes;
use netsplit_builtin::files::{File, Files, ask_all};
use netsplit_chain_api::ClientError;
use netsplit_cli_base::{
    output::Verbatim,
    shutdown::{Interrupt, Signal},
};
use netsplit_host::Usage;
use netsplit_spec::format_duration;

use super::{HeldFile, explained, is_standard, progress::Progress, state};

const POLL: Duration = Duration::from_millis(200);
/// The time after which an unresponsive node is skipped, unless the user named it.
const SILENCE: Duration = Duration::from_secs(1);
/// The number of attempts to copy the file from a node. The node may crash during a copy, or find a damaged
/// piece and download it again.
const COPIES_TRIED: u32 = 10;

/// The download of one file by several nodes.
pub struct Download<'a> {
    pub nodes: &'a [Files],
    pub id: String,
    /// Whether to wait for nodes that do not answer.
    pub needs_all: bool,
    /// How long to wait while no data arrives.
    pub idle_timeout: Duration,
}

/// The progress that a node last reported.
struct Report<'a> {
    node: &'a Files,
    file: File,
    at: Instant,
    /// The error of the latest request, if the node has not responded since this report.
    silence: Option<ClientError>,
}

impl Report<'_> {
    fn is_whole(&self) -> bool {
        self.file.is_whole && self.silence.is_none()
    }

    fn text(&self) -> String {
        match &self.silence {
            Some(error) => error.to_string(),
            None => format!("{}: {}", self.node.node, state(&self.file)),
        }
    }
}

impl<'a> Download<'a> {
    /// Waits for the download, copies the file to `output` if there is one, and returns the nodes that have
    /// the complete file.
    pub async fn run(&self, output: Option<&Path>) -> Result<Vec<HeldFile<'a>>> {
        if let Some(path) = output {
            check_output(path)?;
        }
        let mut progress = Progress::new();
        let held = self.wait(&mut progress).await?;
        match output {
            None => {}
            Some(path) if is_standard(path) => {
                let mut copy = tempfile::tempfile().context("cannot make a temporary file: set TMPDIR")?;
                self.copy(&held, &mut copy, &mut progress)
                    .await
                    .context("cannot copy it to a temporary file")?;
                drop(progress);
                copy.rewind()?;
                let mut out = Verbatim::lock();
                io::copy(&mut copy, &mut out)
                    .and_then(|_| out.flush())
                    .context("cannot write to standard output")?;
            }
            Some(path) => {
                let saved = self.save(&held, path, &mut progress).await;
                saved.with_context(|| format!("cannot copy it to {}", path.display()))?;
            }
        }
        Ok(held)
    }

    async fn wait(&self, progress: &mut Progress) -> Result<Vec<HeldFile<'a>>> {
        let mut moved = Instant::now();
        let mut reports: Vec<_> = self
            .nodes
            .iter()
            .map(|node| Report { node, file: File::default(), at: moved, silence: None })
            .collect();
        loop {
            let answers = ask_all(self.nodes, |node| node.fetch(&self.id)).await;
            for (report, answer) in reports.iter_mut().zip(answers) {
                match answer {
                    Ok(File { problem: Some(problem), .. }) => {
                        bail!(Usage(format!("{}: {problem}", report.node.node)))
                    }
                    Ok(file) => {
                        if file.bytes != report.file.bytes {
                            moved = Instant::now();
                        }
                        *report = Report { node: report.node, file, at: Instant::now(), silence: None };
                    }
                    Err(error @ ClientError::Unreachable { .. }) => report.silence = Some(error),
                    Err(error) => return Err(explained(error)),
                }
            }
            let whole = reports.iter().filter(|report| report.is_whole()).count();
            let now = Instant::now();
            let is_gone = |report: &Report<'_>| report.silence.is_some() && now >= report.at + SILENCE;
            ensure!(self.needs_all || !reports.iter().all(is_gone), "no node answers: see `netsplit status`");
            let awaited =
                reports.iter().filter(|report| !report.is_whole() && (self.needs_all || !is_gone(report)));
            let Some(last) = awaited.min_by_key(|report| (report.silence.is_none(), report.file.bytes))
            else {
                break;
            };
            let news = format!("{whole} of {} nodes have it; {}", reports.len(), last.text());
            ensure!(
                moved.elapsed() < self.idle_timeout,
                "nothing has arrived for {}: {news}\nthe nodes keep downloading until you \
                 run `netsplit files rm {:.12}`",
                format_duration(self.idle_timeout),
                self.id
            );
            progress.update(&news);
            tokio::time::sleep(POLL).await;
        }
        for report in reports.extract_if(.., |report| !report.is_whole()) {
            progress.warn(&format!("{}, and is left out", report.text()));
        }
        Ok(reports
            .into_iter()
            .map(|report| HeldFile { node: &report.node.node, file: report.file })
            .collect())
    }

    /// Saves a copy to `path`. The file appears there only once it is complete and verified.
    async fn save(&self, held: &[HeldFile<'a>], path: &Path, progress: &mut Progress) -> Result<()> {
        // Catch Ctrl-C before creating the temporary file, so that no partial copy is left behind.
        let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
        let mut copy = beside(path)?;
        interrupt.unless_signalled(self.copy(held, copy.as_file_mut(), progress)).await??;
        copy.persist_noclobber(path)?;
        Ok(())
    }

    async fn copy(&self, held: &[HeldFile<'a>], to: &mut fs::File, progress: &mut Progress) -> Result<()> {
        let mut holder = held.last().map(|held| held.node);
        let mut tried = 0;
        loop {
            let node =
                self.nodes.iter().find(|node| Some(&*node.node) == holder).context("no node has it")?;
            tried += 1;
            match self.copy_from(node, to, progress).await {
                Err(error) if error.is::<ClientError>() && tried < COPIES_TRIED => {
                    progress.warn(&error.to_string());
                }
                copied => return copied,
            }
            holder = self.wait(progress).await?.last().map(|held| held.node);
        }
    }

    async fn copy_from(&self, node: &Files, to: &mut fs::File, progress: &mut Progress) -> Result<()> {
        to.set_len(0)?;
        to.rewind()?;
        let mut hasher = blake3::Hasher::new();
        let mut chunks = pin!(node.read(&self.id).await?);
        while let Some(chunk) = chunks.try_next().await? {
            to.write_all(&chunk)?;
            progress.update(&format!(
                "{} copied from {}",
                DecimalBytes(hasher.update(&chunk).count()),
                node.node
            ));
        }
        ensure!(
            hasher.finalize().to_hex().as_str() == self.id,
            "{} sent data that does not match the file's ID",
            node.node
        );
        Ok(())
    }
}

/// Checks that the output can be written, so that the command fails before the download rather than after it.
fn check_output(path: &Path) -> Result<()> {
    if is_standard(path) {
        ensure!(
            !io::stdout().is_terminal(),
            Usage(
                "binary output could corrupt the terminal: redirect it to a pipe, or name a file".to_owned()
            )
        );
    } else {
        ensure!(!path.exists(), Usage(format!("{} exists: remove it, or name another file", path.display())));
        beside(path)?;
    }
    Ok(())
}

fn beside(path: &Path) -> Result<tempfile::NamedTempFile, Usage> {
    let made = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(path.parent().unwrap_or(path));
    made.map_err(|error| {
        Usage(match error.kind() {
            io::ErrorKind::NotFound => format!("cannot write {}: its folder does not exist", path.display()),
            kind => format!("cannot write {}: {kind}", path.display()),
        })
    })
}
