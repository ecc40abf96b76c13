//! `netsplit files add`: uploads a file to nodes.

use std::{
    fs,
    io::{self, Seek as _},
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use indicatif::DecimalBytes;
use netsplit_builtin::files::{CHUNK_BYTES, File, Files};
use netsplit_host::Usage;
use tokio::{io::AsyncReadExt as _, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::{HeldFile, explained, is_standard, progress::Progress};

/// The file to upload.
pub struct Source {
    name: String,
    size: u64,
    bytes: fs::File,
}

impl Source {
    /// Opens the file. Standard input is first copied to a temporary file, because a node needs the size in
    /// advance.
    pub fn open(path: &Path) -> Result<Self> {
        if is_standard(path) {
            let mut bytes = tempfile::tempfile().context("cannot make a temporary file: set TMPDIR")?;
            let size = io::copy(&mut io::stdin(), &mut bytes)
                .context("cannot copy standard input to a temporary file")?;
            return Ok(Self { name: "stdin".to_owned(), size, bytes });
        }
        let unreadable = |error| Usage(format!("cannot read {}: {error}", path.display()));
        let about = path.metadata().map_err(unreadable)?;
        ensure!(
            about.is_file(),
            Usage(format!("{} is not a regular file: pack it into an archive first", path.display()))
        );
        Ok(Self {
            name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            size: about.len(),
            bytes: fs::File::open(path).map_err(unreadable)?,
        })
    }

    /// Uploads the file to each of the nodes.
    pub async fn add<'a>(&self, nodes: &'a [Files]) -> Result<Vec<HeldFile<'a>>> {
        let mut held = Vec::new();
        let mut progress = Progress::new();
        for node in nodes {
            held.push(HeldFile { node: &node.node, file: self.add_to(node, &mut progress).await? });
        }
        Ok(held)
    }

    async fn add_to(&self, node: &Files, progress: &mut Progress) -> Result<File> {
        let unreadable = |error| Usage(format!("cannot read {}: {error}", self.name));
        let mut bytes = self.bytes.try_clone().map_err(unreadable)?;
        bytes.rewind().map_err(unreadable)?;
        let mut source = tokio::fs::File::from_std(bytes);
        let (onward, chunks) = mpsc::channel(4);
        let read = async move {
            let mut sent = 0;
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                sent += source.read_buf(&mut chunk).await.map_err(unreadable)? as u64;
                if chunk.is_empty() || onward.send(chunk.into()).await.is_err() {
                    return anyhow::Ok(());
                }
                progress.update(&format!(
                    "{} of {} to {}",
                    DecimalBytes(sent),
                    DecimalBytes(self.size),
                    node.node
                ));
            }
        };
        let added =
            async { node.add(&self.name, self.size, ReceiverStream::new(chunks)).await.map_err(explained) };
        Ok(tokio::try_join!(added, read)?.0)
    }
}
