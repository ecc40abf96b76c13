//! A file's way to a node, from node to node, and back.

use std::{
    fs::Permissions,
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use futures::{TryStreamExt as _, future::join_all};
use indicatif::{DecimalBytes, ProgressBar};
use netsplit_builtin::files::{CHUNK_BYTES, File, Files};
use netsplit_chains::ClientError;
use tokio::{io::AsyncReadExt as _, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::{Held, state};
use crate::{
    commands::start,
    output,
    problem::Usage,
    shutdown::{Interrupt, Signal},
};

const POLL: Duration = Duration::from_millis(200);

/// One line in a terminal; elsewhere a new one every two seconds.
struct Progress(ProgressBar, Instant);

impl Progress {
    fn new() -> Self {
        Self(start::spinner(), Instant::now())
    }

    fn tell(&mut self, text: &str) {
        if self.0.is_hidden() && self.1.elapsed().as_secs() >= 2 {
            self.1 = Instant::now();
            eprintln!("{text}");
        }
        self.0.set_message(output::printable(text).into_owned());
    }
}

fn explained(error: ClientError) -> anyhow::Error {
    if matches!(error, ClientError::Refused { .. }) { Usage(error.to_string()).into() } else { error.into() }
}

pub async fn add<'a>(nodes: &'a [Files], path: &Path) -> Result<Vec<Held<'a>>> {
    let unreadable = |error| Usage(format!("cannot read {}: {error}", path.display()));
    let (about, name) =
        (path.metadata().map_err(unreadable)?, path.file_name().unwrap_or_default().to_string_lossy());
    ensure!(about.is_file(), Usage(format!("{} is no plain file: pack it into one", path.display())));
    let (mut held, mut progress) = (Vec::new(), Progress::new());
    for node in nodes {
        let (mut source, (onward, chunks)) =
            (tokio::fs::File::open(path).await.map_err(unreadable)?, mpsc::channel(4));
        let read = async {
            let (onward, mut sent) = (onward, 0);
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                sent += source.read_buf(&mut chunk).await.map_err(unreadable)? as u64;
                if chunk.is_empty() || onward.send(chunk.into()).await.is_err() {
                    return anyhow::Ok(());
                }
                progress.tell(&format!(
                    "{} of {} to {}",
                    DecimalBytes(sent),
                    DecimalBytes(about.len()),
                    node.node
                ));
            }
        };
        let (file, ()) = tokio::try_join!(
            async { node.add(&name, about.len(), ReceiverStream::new(chunks)).await.map_err(explained) },
            read
        )?;
        held.push(Held { node: &node.node, file });
    }
    Ok(held)
}

pub async fn get<'a>(
    nodes: &'a [Files],
    id: &str,
    output: Option<&Path>,
    patience: Duration,
) -> Result<Vec<Held<'a>>> {
    if let Some(path) = output {
        ensure!(!path.exists(), Usage(format!("{} exists: remove it, or name another file", path.display())));
        beside(path)?;
    }
    let mut held: Vec<_> =
        nodes.iter().map(|client| Held { node: &client.node, file: File::default() }).collect();
    let (mut progress, mut moved) = (Progress::new(), Instant::now());
    loop {
        let mut silent = None;
        for (held, answer) in held.iter_mut().zip(join_all(nodes.iter().map(|node| node.fetch(id))).await) {
            match answer {
                Ok(File { problem: Some(problem), .. }) => bail!(Usage(format!("{}: {problem}", held.node))),
                Ok(file) => {
                    if file.bytes != held.file.bytes {
                        moved = Instant::now();
                    }
                    held.file = file;
                }
                Err(error @ ClientError::Unreachable { .. }) => silent = Some(error.to_string()),
                Err(error) => return Err(explained(error)),
            }
        }
        let Some(last) = held.iter().filter(|held| !held.file.is_whole).min_by_key(|held| held.file.bytes)
        else {
            break;
        };
        let whole = held.iter().filter(|held| held.file.is_whole).count();
        let news = format!(
            "{whole} of {} nodes have it; {}",
            held.len(),
            silent.unwrap_or_else(|| format!("{}: {}", last.node, state(&last.file)))
        );
        ensure!(
            moved.elapsed() < patience,
            "nothing has arrived for {patience:?}: {news}\nthe nodes go on until `netsplit files rm {id:.12}`"
        );
        progress.tell(&news);
        tokio::time::sleep(POLL).await;
    }
    if let Some((node, path)) = nodes.last().zip(output) {
        save(node, id, path, &mut progress)
            .await
            .with_context(|| format!("cannot copy it to {}", path.display()))?;
    }
    Ok(held)
}

fn beside(path: &Path) -> Result<tempfile::NamedTempFile, Usage> {
    let made = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(path.parent().unwrap_or(path));
    made.map_err(|error| {
        Usage(match error.kind() {
            std::io::ErrorKind::NotFound => {
                format!("cannot write {}: its folder does not exist", path.display())
            }
            kind => format!("cannot write {}: {kind}", path.display()),
        })
    })
}

/// The file appears whole and verified, or not at all.
async fn save(node: &Files, id: &str, path: &Path, progress: &mut Progress) -> Result<()> {
    // Caught first, so that Ctrl-C leaves no partial copy.
    let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
    let mut copy = beside(path)?;
    let mut hasher = blake3::Hasher::new();
    let mut chunks = pin!(interrupt.unless_asked(node.read(id)).await??);
    while let Some(chunk) = interrupt.unless_asked(chunks.try_next()).await?? {
        copy.write_all(&chunk)?;
        progress.tell(&format!("{} copied from {}", DecimalBytes(hasher.update(&chunk).count()), node.node));
    }
    ensure!(hasher.finalize().to_hex().as_str() == id, "{} has sent other bytes", node.node);
    copy.persist_noclobber(path)?;
    Ok(())
}
