//! Verifies an image's layers and flattens them into one folder, without storing the layers themselves.
//!
//! ```text
//! this thread:    read -> hash -> decompress -+
//! second thread:                              +-> hash -> parse tar -> write files
//! ```
//!
//! Files are written before their layer's digest is known to be right. The caller therefore discards the
//! folder after an error, and [`Root`] is safe for any input.

mod compression;
mod headers;
mod layer;
mod root;

use std::collections::HashSet;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

pub(crate) use compression::{Compression, decompress};
pub(crate) use headers::HeaderGuard;
use layer::Tree;
pub(crate) use root::{Root, clean};
use sha2::{Digest as _, Sha256};

use crate::digest::Digest;
use crate::documents::Config;
use crate::error::{Context, printable};
use crate::limits::{LAYERS, too_many};
use crate::{Error, Limits, Progress};

pub(crate) const CHUNK: usize = 128 << 10;

/// How many chunks the decompression may be ahead of the disk.
const QUEUE: usize = 64;

/// A layer as its source has it, usually compressed.
pub(crate) struct Layer<'a> {
    pub(crate) digest: Option<Digest>,
    pub(crate) size: u64,
    /// Yields at most `size` bytes. Its errors may wrap an [`Error`], which is passed on.
    pub(crate) content: Box<dyn Read + 'a>,
}

/// Applies the layers to the empty `folder`, and returns the size of the resulting files.
pub(crate) fn flatten(
    config: &Config,
    layers: Vec<Layer<'_>>,
    folder: &Path,
    limits: Limits,
    step: &str,
    progress: &dyn Progress,
) -> Result<u64, Error> {
    let (count, expected) = (layers.len(), config.diff_ids.len());
    if count != expected {
        return Err(Error::Invalid(format!(
            "the manifest lists {count} layers, but the configuration {expected}"
        )));
    }
    if count > LAYERS {
        return Err(too_many("the image", LAYERS as u64, "layers"));
    }
    let total = layers.iter().fold(0, |sum, layer| layer.size.saturating_add(sum));
    limits.check_bytes("the image", total)?;
    progress.begin(step, Some(total));
    let mut tree = Tree::new(folder, limits)?;
    let mut uncompressed = 0;
    for (index, (layer, diff_id)) in layers.into_iter().zip(&config.diff_ids).enumerate() {
        let what = format!("layer {} of {count}", index + 1);
        let mut blob = Blob { layer, hasher: Sha256::new(), failure: None, progress };
        let (sender, receiver) = mpsc::sync_channel(QUEUE);
        let (fed, applied) = thread::scope(|scope| {
            let writer = scope.spawn(|| apply(&mut tree, receiver, &what));
            let fed = feed(&mut blob, sender, &what, limits, &mut uncompressed);
            (fed, writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let result = fed.and(applied);
        // A broken download or a wrong digest is the cause of whatever the parsers made of the data.
        if matches!(result, Ok(_) | Err(Error::Invalid(_))) {
            blob.verify(&what)?;
        }
        diff_id.verify(&format!("the content of {what}"), &result?)?;
    }
    layer::size_of_files(folder, &mut HashSet::new()).cannot("measure", folder)
}

fn invalid(what: &str, error: &io::Error) -> Error {
    Error::Invalid(format!("{what} is not valid: {}", printable(&error.to_string())))
}

/// Decompresses a layer into the channel, until the layer ends or the other thread has failed.
#[expect(clippy::needless_pass_by_value, reason = "dropping the sender ends the other thread")]
fn feed(
    blob: &mut Blob<'_, '_>,
    sender: SyncSender<Vec<u8>>,
    what: &str,
    limits: Limits,
    total: &mut u64,
) -> Result<(), Error> {
    let mut tar = decompress(blob).map_err(|error| invalid(what, &error))?;
    loop {
        let mut chunk = vec![0; CHUNK];
        let length = tar.read(&mut chunk).map_err(|error| invalid(what, &error))?;
        chunk.truncate(length);
        *total += length as u64;
        limits.check_bytes("the unpacked image", *total)?;
        if length == 0 || sender.send(chunk).is_err() {
            return Ok(());
        }
    }
}

/// Applies the tar stream in the channel, and returns its digest.
fn apply(tree: &mut Tree, chunks: Receiver<Vec<u8>>, what: &str) -> Result<Digest, Error> {
    let mut stream = Stream { chunks, current: Cursor::default(), hasher: Sha256::new(), length: 0 };
    tree.apply(&mut stream, what)?;
    // The digest also covers what follows the last entry.
    stream.chunks.iter().for_each(|chunk| stream.hasher.update(chunk));
    Ok(Digest::finish(stream.hasher))
}

/// Hashes a layer as it is read, and keeps the error of its source, which a decoder would obscure.
struct Blob<'a, 'b> {
    layer: Layer<'a>,
    hasher: Sha256,
    failure: Option<io::Error>,
    progress: &'b dyn Progress,
}

impl Blob<'_, '_> {
    fn verify(mut self, what: &str) -> Result<(), Error> {
        let rest = io::copy(&mut self, &mut io::sink());
        if let Some(failure) = self.failure.or(rest.err()) {
            return Err(failure
                .downcast()
                .unwrap_or_else(|source| Error::Io { action: format!("read {what}"), source }));
        }
        self.layer.digest.map_or(Ok(()), |digest| digest.verify(what, &Digest::finish(self.hasher)))
    }
}

impl Read for Blob<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.failure.is_none() {
            match self.layer.content.read(buffer) {
                Ok(length) => {
                    if self.layer.digest.is_some() {
                        self.hasher.update(&buffer[..length]);
                    }
                    self.progress.advance(length as u64);
                    return Ok(length);
                }
                Err(error) => self.failure = Some(error),
            }
        }
        Err(io::Error::other("the layer cannot be read"))
    }
}

/// Hashes the uncompressed layer as it arrives from the other thread.
struct Stream {
    chunks: Receiver<Vec<u8>>,
    current: Cursor<Vec<u8>>,
    hasher: Sha256,
    length: usize,
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            let chunk = match self.chunks.recv() {
                Ok(chunk) => {
                    self.hasher.update(&chunk);
                    chunk
                }
                // Some builders omit the padding of the last file, which Docker accepts.
                Err(_) => vec![0; self.length.next_multiple_of(512) - self.length],
            };
            self.length += chunk.len();
            self.current = Cursor::new(chunk);
        }
        self.current.read(buffer)
    }
}
