//! The folder of unpacked images, which any number of processes may use at once.
//!
//! | path | content |
//! |---|---|
//! | `images/HEX` | One image: `root`, `config.json` and `bytes`. It appears and disappears by a rename. |
//! | `unfinished-images/KEY` | Work in progress, locked by its process. A folder that is not locked is a leftover. |
//! | `names.json` | The names and digests of the images, replaced by a rename under `names.lock`. |
//!
//! An image's files are not flushed to disk, so the cache is safe against killed processes, but not against
//! a power loss of the host right after a pull.

mod listing;
mod lock;
mod names;

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub use listing::Listed;
pub(crate) use lock::Lock;
use lock::{Locked, Mode};
pub(crate) use names::Named;

use crate::digest::Digest;
use crate::documents::Config;
use crate::error::{Context, if_exists, printable};
use crate::sources::path_variable;
use crate::unpack::{self, Layer};
use crate::{Error, Image, Limits, Progress};

const IMAGES: &str = "images";
/// This is not called `tmp`, because the sweep would empty a folder of that name that the user already has.
const UNFINISHED: &str = "unfinished-images";
const ROOT: &str = "root";
const CONFIG: &str = "config.json";
const BYTES: &str = "bytes";

/// A folder of unpacked images.
#[derive(Clone, Debug)]
pub struct Cache {
    folder: PathBuf,
    pub(crate) limits: Limits,
}

impl Cache {
    /// Uses `$NETSPLIT_IMAGE_CACHE`, or else `netsplit/images` in `$XDG_CACHE_HOME` or in `~/.cache`. The
    /// folder is only created when something is stored.
    pub fn of_user() -> Result<Self, Error> {
        let caches = path_variable("XDG_CACHE_HOME")
            .filter(|folder| folder.is_absolute())
            .or_else(|| Some(std::env::home_dir()?.join(".cache")));
        let folder = path_variable("NETSPLIT_IMAGE_CACHE").or_else(|| Some(caches?.join("netsplit/images")));
        let folder = folder.ok_or_else(|| {
            Error::Setting("there is no home folder for the image cache. Set NETSPLIT_IMAGE_CACHE".to_owned())
        })?;
        Ok(Self::at(std::path::absolute(&folder).cannot("find", &folder)?))
    }

    pub fn at(folder: PathBuf) -> Self {
        Self { folder, limits: Limits::default() }
    }

    #[must_use]
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Opens an unpacked image by its ID, without writing anything. Returns `None` if it is not cached.
    pub fn open(&self, id: &str) -> Result<Option<Image>, Error> {
        let reason = "an ID is `sha256:` and 64 hexadecimal digits";
        self.open_id(&Digest::parse(id).ok_or_else(|| Error::InvalidName { name: printable(id), reason })?)
    }

    pub(crate) fn open_id(&self, id: &Digest) -> Result<Option<Image>, Error> {
        let folder = self.image_folder(id);
        let Locked::Held(lock) = lock::acquire(&folder, Mode::Shared)? else { return Ok(None) };
        let file = folder.join(CONFIG);
        let config = Config::parse(fs::read(&file).cannot("read", &file)?, Some(id)).map_err(|error| {
            Error::Invalid(format!(
                "the cached image {id} cannot be used, so remove it from the cache: {error}"
            ))
        })?;
        Ok(Some(Image::new(config, folder.join(ROOT), lock)))
    }

    /// Opens an image by its ID, its digest in a registry, or the ID that an engine has for it.
    pub(crate) fn open_digest(&self, digest: &Digest) -> Result<Option<Image>, Error> {
        self.open_id(self.names()?.id_of(digest))
    }

    /// Unpacks an image, unless it is cached or another process is already unpacking it.
    pub(crate) fn insert(
        &self,
        config: &Config,
        layers: Vec<Layer<'_>>,
        step: &str,
        progress: &dyn Progress,
    ) -> Result<Image, Error> {
        if let Err(error) = self.sweep() {
            progress.warn(&format!("the image cache has leftovers of an earlier run: {error}"));
        }
        self.exclusively(config.id.hex(), progress, |work| {
            if let Some(image) = self.open_id(&config.id)? {
                return Ok(image);
            }
            let (staged, target) = (work.join("image"), self.image_folder(&config.id));
            fs::create_dir_all(staged.join(ROOT)).cannot("create", &staged)?;
            let bytes = unpack::flatten(config, layers, &staged.join(ROOT), self.limits, step, progress)?;
            fs::write(staged.join(CONFIG), &config.bytes).cannot("write to", &staged)?;
            fs::write(staged.join(BYTES), bytes.to_string()).cannot("write to", &staged)?;
            self.create(IMAGES)?;
            fs::rename(&staged, &target).cannot("create", &target)?;
            self.open_id(&config.id)?.ok_or_else(|| Error::NotCached(config.id.to_string()))
        })
    }

    /// Runs `work` with an empty folder, while no other process works on the same key. The folder is deleted
    /// afterwards.
    pub(crate) fn exclusively<T>(
        &self,
        key: &str,
        progress: &dyn Progress,
        work: impl FnOnce(&Path) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let folder = self.folder.join(UNFINISHED).join(key);
        let mut mode = Mode::ExclusiveOrBusy;
        let _lock = loop {
            match lock::acquire(&folder, mode)? {
                Locked::Held(lock) if fs::read_dir(&folder).cannot("read", &folder)?.next().is_none() => {
                    break lock;
                }
                // The previous owner was killed.
                Locked::Held(_lock) => fs::remove_dir_all(&folder).cannot("remove", &folder)?,
                Locked::Busy => {
                    progress.begin("waiting for another process that is working on the same image", None);
                    mode = Mode::Exclusive;
                }
                Locked::Missing => match fs::create_dir(self.create(UNFINISHED)?.join(key)) {
                    Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                    other => other.cannot("create", &folder)?,
                },
            }
        };
        let result = work(&folder);
        let removed = fs::remove_dir_all(&folder).cannot("remove", &folder);
        result.and_then(|value| removed.map(|()| value))
    }

    /// Deletes what killed processes have left behind. Every unpacking and every removal does this too.
    pub fn sweep(&self) -> Result<(), Error> {
        for folder in self.children(UNFINISHED)?.into_iter().filter(|path| path.is_dir()) {
            if let Locked::Held(_lock) = lock::acquire(&folder, Mode::ExclusiveOrBusy)? {
                fs::remove_dir_all(&folder).cannot("remove", &folder)?;
            }
        }
        Ok(())
    }

    /// Creates a file without a name, which disappears even if the process is killed.
    pub(crate) fn temporary_file(&self) -> Result<File, Error> {
        let folder = self.create(UNFINISHED)?;
        tempfile::tempfile_in(&folder).cannot("create a file in", &folder)
    }

    fn image_folder(&self, id: &Digest) -> PathBuf {
        self.folder.join(IMAGES).join(id.hex())
    }

    /// Other users get no access, because images may be private, and have folders that anyone may write.
    fn create(&self, child: &str) -> Result<PathBuf, Error> {
        fs::create_dir_all(&self.folder).cannot("create", &self.folder)?;
        let folder = self.folder.join(child);
        DirBuilder::new().recursive(true).mode(0o700).create(&folder).cannot("create", &folder)?;
        Ok(folder)
    }

    fn children(&self, child: &str) -> Result<Vec<PathBuf>, Error> {
        let folder = self.folder.join(child);
        let entries = if_exists(fs::read_dir(&folder)).cannot("read", &folder)?;
        entries.into_iter().flatten().map(|entry| Ok(entry.cannot("read", &folder)?.path())).collect()
    }
}
