//! Pins each image name of a testnet to one image, for as long as the testnet has its data.

use std::{io::ErrorKind, path::PathBuf};

use anyhow::{Context as _, Result};
use netsplit_host::{disk, paths::TestnetDir};
use netsplit_images::{Cache, Image};
use serde::{Deserialize, Serialize};

/// The content of a testnet's `images.json`. A pin is never changed or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// The folder of the cache that has the images. It is stored, because a later command may have another default.
    cache: PathBuf,
    /// The pins, oldest first.
    images: Vec<Pin>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// The name as the user wrote it.
    pub name: String,
    pub id: String,
    /// The digest under which the name's registry has the image, or else the ID.
    pub digest: String,
}

impl Pins {
    pub fn new(cache: &Cache) -> Self {
        Self { cache: cache.folder().to_owned(), images: Vec::new() }
    }

    /// Returns `None` for a testnet that has never run in images.
    pub fn read(dir: &TestnetDir) -> Result<Option<Self>> {
        let file = dir.images_file();
        match std::fs::read(&file) {
            Ok(text) => serde_json::from_slice(&text).map(Some).with_context(|| {
                format!("{} is malformed: remove it, so that the names are looked up again", file.display())
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    /// Adds these pins to those in the testnet's directory. The caller must hold the lock on the state directory.
    pub fn store(&self, dir: &TestnetDir) -> Result<()> {
        let mut all = Self::read(dir)?.unwrap_or_else(|| self.clone());
        self.images.iter().for_each(|pin| all.add(pin.clone()));
        let file = dir.images_file();
        disk::replace(&file, &serde_json::to_vec_pretty(&all)?)
            .with_context(|| format!("cannot replace {}", file.display()))
    }

    pub fn cache(&self) -> Cache {
        Cache::at(self.cache.clone())
    }

    pub fn all(&self) -> &[Pin] {
        &self.images
    }

    pub fn get(&self, name: &str) -> Option<&Pin> {
        self.images.iter().find(|pin| pin.name == name)
    }

    /// Adds a pin, unless its name has one.
    pub fn add(&mut self, pin: Pin) {
        if self.get(&pin.name).is_none() {
            self.images.push(pin);
        }
    }

    /// Opens a pinned image, and returns it with the digest to report.
    pub(super) fn open(&self, name: &str) -> Result<(Image, String)> {
        let pin =
            self.get(name).with_context(|| format!("the image {name} was not looked up for this testnet"))?;
        let image = self.cache().open(&pin.id)?.with_context(|| {
            format!(
                "the image {name} ({}) is no longer in {}: pull or load it again",
                pin.id,
                self.cache.display()
            )
        })?;
        Ok((image, self.reported_digest(pin).to_owned()))
    }

    /// One image may have several digests. All of its names report the first, because an upgrade from one name to
    /// another would otherwise count as a change.
    fn reported_digest<'a>(&'a self, pin: &'a Pin) -> &'a str {
        &self.images.iter().find(|other| other.id == pin.id).unwrap_or(pin).digest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pins(all: &[[&str; 3]]) -> Pins {
        let mut pins = Pins::new(&Cache::at("/cache".into()));
        for [name, id, digest] in all.iter().map(|pin| pin.map(str::to_owned)) {
            pins.add(Pin { name, id, digest });
        }
        pins
    }

    #[test]
    fn a_stored_pin_wins_over_a_later_one() {
        let folder = tempfile::tempdir().unwrap();
        let dir = TestnetDir::at(folder.path()).unwrap();
        assert_eq!(Pins::read(&dir).unwrap(), None);
        pins(&[["a", "1", "one"]]).store(&dir).unwrap();
        pins(&[["a", "2", "two"], ["b", "3", "three"]]).store(&dir).unwrap();
        assert_eq!(Pins::read(&dir).unwrap(), Some(pins(&[["a", "1", "one"], ["b", "3", "three"]])));
    }

    #[test]
    fn two_names_of_one_image_report_one_digest() {
        let pins = pins(&[["a", "1", "one"], ["b", "1", "mirrored"], ["c", "2", "two"]]);
        let digests: Vec<&str> = pins.all().iter().map(|pin| pins.reported_digest(pin)).collect();
        assert_eq!(digests, ["one", "one", "two"]);
    }
}
