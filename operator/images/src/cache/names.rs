//! The names and digests under which the cached images are known.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::lock::{self, Mode};
use crate::digest::Digest;
use crate::error::{Context, if_exists};
use crate::{Cache, Error, Source};

const FILE: &str = "names.json";

/// What one source last provided under one name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Named {
    pub(crate) name: String,
    pub(crate) source: Source,
    pub(crate) id: Digest,
    pub(crate) digest: Option<Digest>,
}

/// An entry may refer to an image that is gone, so readers must still open the image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Names {
    pub(super) entries: Vec<Named>,
    /// Maps the digests of manifests, and the IDs that engines use, to IDs.
    pub(super) aliases: BTreeMap<Digest, Digest>,
    /// Maps each ID to its first known digest in a registry, which it keeps after its tag has moved on.
    pub(super) digests: BTreeMap<Digest, Digest>,
    /// See [`Cache::add_user`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    users: BTreeSet<PathBuf>,
}

impl Names {
    pub(crate) fn find(&self, name: &str, source: Source) -> Option<&Named> {
        self.entries.iter().find(|named| named.name == name && named.source == source)
    }

    pub(super) fn id_of<'a>(&'a self, digest: &'a Digest) -> &'a Digest {
        self.aliases.get(digest).unwrap_or(digest)
    }

    pub(crate) fn add(&mut self, new: &Named) {
        match self.entries.iter_mut().find(|old| old.name == new.name && old.source == new.source) {
            Some(old) => old.clone_from(new),
            None => self.entries.push(new.clone()),
        }
        if let Some(digest) = new.digest.as_ref().filter(|digest| **digest != new.id) {
            self.add_alias(digest, &new.id);
            self.digests.entry(new.id.clone()).or_insert_with(|| digest.clone());
        }
    }

    pub(crate) fn add_alias(&mut self, alias: &Digest, id: &Digest) {
        if alias != id {
            self.aliases.insert(alias.clone(), id.clone());
        }
    }

    pub(super) fn forget(&mut self, id: &Digest) {
        self.entries.retain(|named| named.id != *id);
        self.aliases.retain(|_, target| target != id);
        self.digests.remove(id);
    }
}

impl Cache {
    /// Remembers a folder whose contents refer to cached images, so that a removal can look there first. Folders
    /// that no longer exist are forgotten.
    pub fn add_user(&self, folder: &Path) -> Result<(), Error> {
        self.update_names(|names| {
            if names.users.insert(folder.to_owned()) {
                names.users.retain(|folder| !matches!(folder.try_exists(), Ok(false)));
            }
        })
    }

    /// Returns the folders of [`Self::add_user`].
    pub fn users(&self) -> Result<BTreeSet<PathBuf>, Error> {
        Ok(self.names()?.users)
    }

    pub(crate) fn names(&self) -> Result<Names, Error> {
        let file = self.folder.join(FILE);
        let Some(bytes) = if_exists(fs::read(&file)).cannot("read", &file)? else {
            return Ok(Names::default());
        };
        serde_json::from_slice(&bytes).map_err(|error| {
            let file = file.display();
            Error::Setting(format!("{file} is damaged ({error}). Delete it, and load your archives again"))
        })
    }

    /// Writes nothing if `change` changes nothing, so that a cached image can be used from a read-only cache.
    pub(crate) fn update_names(&self, change: impl Fn(&mut Names)) -> Result<(), Error> {
        let before = self.names()?;
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            return Ok(());
        }
        let path = self.folder.join("names.lock");
        let _lock = lock::lock(File::create(&path).cannot("create", &path)?, Mode::Exclusive)
            .cannot("lock", &path)?;
        let mut names = self.names()?;
        change(&mut names);
        let (draft, target) = (self.folder.join("names.new"), self.folder.join(FILE));
        let write = || {
            fs::write(&draft, serde_json::to_vec_pretty(&names)?)?;
            fs::rename(&draft, &target)
        };
        write().cannot("write", &target)
    }
}
