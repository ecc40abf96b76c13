//! Lists and removes cached images.

use std::collections::BTreeSet;
use std::fs;

use serde::Serialize;

use super::lock::{self, Locked, Mode};
use super::names::Names;
use super::{BYTES, IMAGES};
use crate::digest::Digest;
use crate::error::{Context, if_exists, printable};
use crate::name::Name;
use crate::{Cache, Error, Silent, Source};

/// The number of digits to which Docker shortens an ID.
const SHORT_ID: usize = 12;

/// A cached image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listed {
    /// The full names. This is empty if the image never had a name, or if its tags have moved on.
    pub names: Vec<String>,
    pub id: String,
    /// The digest in a registry if one is known, and otherwise the ID.
    pub digest: String,
    /// The total size of the unpacked files.
    pub bytes: u64,
    /// Where the names came from.
    pub sources: Vec<Source>,
}

impl Cache {
    /// Returns all images, sorted by name.
    pub fn list(&self) -> Result<Vec<Listed>, Error> {
        let mut listed = self.describe(&self.ids()?)?;
        listed.sort_by(|a, b| a.names.cmp(&b.names));
        Ok(listed)
    }

    /// Returns the images that have this name, ID or digest. An ID or a digest may be shortened to 12 digits.
    pub fn find(&self, name_or_id_or_digest: &str) -> Result<Vec<Listed>, Error> {
        self.describe(&matching(name_or_id_or_digest, &self.names()?, self.ids()?))
    }

    /// Removes the images that [`Self::find`] returns. If one of them is open in any process, none is removed. Given a
    /// name, an image that has other tags loses only this name, and is returned with no other.
    pub fn remove(&self, name_or_id_or_digest: &str) -> Result<Vec<Listed>, Error> {
        self.sweep()?;
        let ids = matching(name_or_id_or_digest, &self.names()?, self.ids()?);
        let mut listed = self.describe(&ids)?;
        if listed.is_empty() {
            return Err(Error::NotCached(printable(name_or_id_or_digest)));
        }
        let lock = |id| match lock::acquire(&self.image_folder(id), Mode::ExclusiveOrBusy)? {
            Locked::Held(lock) => Ok(Some(lock)),
            Locked::Missing => Ok(None),
            Locked::Busy => Err(Error::InUse(name_or_id_or_digest.to_owned())),
        };
        ids.iter().try_for_each(|id| lock(id).map(drop))?;
        let forms = Name::parse(name_or_id_or_digest).map_or_default(|name| name.local_forms());
        for (id, image) in ids.iter().zip(&mut listed) {
            let (named, others): (Vec<_>, Vec<_>) =
                image.names.iter().cloned().partition(|it| forms.contains(it));
            if !named.is_empty() && others.iter().any(|name| !name.contains('@')) {
                self.update_names(|names| {
                    names.entries.retain(|it| it.id != *id || !named.contains(&it.name));
                })?;
                image.names = named;
                continue;
            }
            // As in `insert`, the lock on the work comes before the lock on the image.
            self.exclusively(id.hex(), &Silent, |work| {
                let Some(_lock) = lock(id)? else { return Ok(()) };
                let folder = self.image_folder(id);
                fs::rename(&folder, work.join("image")).cannot("remove", &folder)?;
                self.update_names(|names| names.forget(id))
            })?;
        }
        Ok(listed)
    }

    fn ids(&self) -> Result<BTreeSet<Digest>, Error> {
        let folders = self.children(IMAGES)?;
        Ok(folders.iter().filter_map(|folder| Digest::parse(folder.file_name()?.to_str()?)).collect())
    }

    pub(crate) fn describe(&self, ids: &BTreeSet<Digest>) -> Result<Vec<Listed>, Error> {
        let names = self.names()?;
        let mut listed = Vec::new();
        for id in ids {
            let file = self.image_folder(id).join(BYTES);
            // A damaged image is listed with no size, so that it can still be removed.
            let bytes = if_exists(fs::read_to_string(&file)).cannot("read", &file)?;
            let own = names.entries.iter().filter(|named| named.id == *id);
            let (own, sources): (BTreeSet<_>, BTreeSet<_>) =
                own.map(|named| (named.name.clone(), named.source)).unzip();
            listed.push(Listed {
                names: own.into_iter().collect(),
                id: id.to_string(),
                digest: names.digests.get(id).unwrap_or(id).to_string(),
                bytes: bytes.and_then(|text| text.parse().ok()).unwrap_or(0),
                sources: sources.into_iter().collect(),
            });
        }
        Ok(listed)
    }
}

fn matching(text: &str, names: &Names, mut ids: BTreeSet<Digest>) -> BTreeSet<Digest> {
    let name = Name::parse(text).ok();
    let forms = name.as_ref().map_or_default(Name::local_forms);
    let digits = name.as_ref().and_then(Name::digest).map_or(text.trim_start_matches("sha256:"), Digest::hex);
    let has_digits = |digest: &Digest| digits.len() >= SHORT_ID && digest.hex().starts_with(digits);
    ids.retain(|id| {
        has_digits(id)
            || names.aliases.iter().any(|(alias, target)| target == id && has_digits(alias))
            || names.entries.iter().any(|named| named.id == *id && forms.contains(&named.name))
    });
    ids
}
