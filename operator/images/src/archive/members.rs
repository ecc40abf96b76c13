//! Random access to the files in an archive, which lists its manifest last, or in a folder. Nothing is extracted by name.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tar::EntryType;

use crate::error::{Context, printable};
use crate::limits::too_many;
use crate::unpack::{CHUNK, Compression, HeaderGuard, clean, decompress};
use crate::{Cache, Error, Progress, documents};

const MEMBERS: u64 = 65_536;
const NAME_BYTES: usize = 1024;
const LINKS: usize = 8;

pub(super) enum Member {
    File {
        offset: u64,
        size: u64,
    },
    /// The legacy layout stores a repeated layer as a link.
    Link(PathBuf),
}

pub(super) enum Members {
    Tar { file: Arc<File>, by_path: HashMap<PathBuf, Member> },
    Folder(PathBuf),
}

impl Members {
    pub(super) fn read(file: File, cache: &Cache, progress: &dyn Progress) -> Result<Self, Error> {
        let mut file =
            if is_plain_file(&file).map_err(unreadable)? { file } else { spool(file, cache, progress)? };
        file.rewind().map_err(unreadable)?;
        let mut by_path = HashMap::new();
        let guard = HeaderGuard::default();
        let mut archive = tar::Archive::new(guard.wrap(&file));
        let mut entries = archive.entries_with_seek().map_err(unreadable)?;
        let mut count = 0;
        while let Some(entry) = guard.next(&mut entries).map_err(unreadable)? {
            count += 1;
            if count > MEMBERS {
                return Err(too_many("the archive", MEMBERS, "files"));
            }
            let path = clean(&entry.path().map_err(unreadable)?);
            let link = entry.link_name().map_err(unreadable)?.unwrap_or_default();
            let member = match entry.header().entry_type() {
                _ if path.as_os_str().len().max(link.as_os_str().len()) > NAME_BYTES => continue,
                EntryType::Regular => Member::File { offset: entry.raw_file_position(), size: entry.size() },
                EntryType::Symlink => Member::Link(clean(&path.with_file_name("").join(link))),
                EntryType::Link => Member::Link(clean(&link)),
                _ => continue,
            };
            by_path.insert(path, member);
        }
        Ok(Self::Tar { file: Arc::new(file), by_path })
    }

    pub(super) fn has(&self, path: &Path) -> bool {
        match self {
            Self::Tar { by_path, .. } => by_path.contains_key(path),
            Self::Folder(folder) => folder.join(clean(path)).is_file(),
        }
    }

    pub(super) fn open(&self, path: &Path) -> Result<Section, Error> {
        match self {
            Self::Tar { file, by_path } => {
                let mut member = by_path.get(&clean(path));
                for _ in 0..LINKS {
                    match member {
                        Some(&Member::File { offset, size }) => {
                            return Ok(Section { file: Arc::clone(file), offset, left: size });
                        }
                        Some(Member::Link(target)) => member = by_path.get(target),
                        None => break,
                    }
                }
            }
            Self::Folder(folder) if self.has(path) => {
                let path = folder.join(clean(path));
                let file = File::open(&path).cannot("open", &path)?;
                let left = file.metadata().cannot("read", &path)?.len();
                return Ok(Section { file: Arc::new(file), offset: 0, left });
            }
            Self::Folder(_) => {}
        }
        Err(Error::Invalid(format!("the archive lacks its file {}", printable(&path.to_string_lossy()))))
    }

    pub(super) fn document(&self, path: &Path) -> Result<Vec<u8>, Error> {
        documents::read(self.open(path)?).map_err(unreadable)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn unreadable(error: io::Error) -> Error {
    Error::Invalid(format!("it is not a complete tar archive: {}", printable(&error.to_string())))
}

fn is_plain_file(file: &File) -> io::Result<bool> {
    let mut magic = [0; 4];
    Ok(file.metadata()?.is_file() && {
        let length = file.read_at(&mut magic, 0)?;
        Compression::of(&magic[..length]) == Compression::None
    })
}

/// Copies a compressed archive, or one that comes through a pipe, into a plain file.
fn spool(source: File, cache: &Cache, progress: &dyn Progress) -> Result<File, Error> {
    progress.begin("reading the archive", None);
    let mut source = decompress(source).map_err(unreadable)?;
    let mut file = cache.temporary_file()?;
    let (mut buffer, mut bytes) = (vec![0; CHUNK], 0);
    loop {
        let length = source.read(&mut buffer).map_err(unreadable)?;
        if length == 0 {
            return Ok(file);
        }
        bytes += length as u64;
        cache.limits.check_bytes("the archive", bytes)?;
        file.write_all(&buffer[..length]).cannot("write to", cache.folder())?;
        progress.advance(length as u64);
    }
}

/// The content of one member.
pub(super) struct Section {
    file: Arc<File>,
    offset: u64,
    left: u64,
}

impl Section {
    pub(super) fn len(&self) -> u64 {
        self.left
    }
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.left.min(buffer.len() as u64) as usize;
        let length = self.file.read_at(&mut buffer[..wanted], self.offset)?;
        if length == 0 && wanted > 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is truncated"));
        }
        self.offset += length as u64;
        self.left -= length as u64;
        Ok(length)
    }
}
