//! Reads the images in an archive: that of `docker save` in both layouts, or an OCI archive or folder.

mod members;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use members::Members;
use serde::Deserialize;

use crate::cache::Named;
use crate::digest::Digest;
use crate::documents::{self, Config, Descriptor, Listing, if_for_host, missing_architecture};
use crate::error::{Context, printable};
use crate::limits::too_many;
use crate::name::Name;
use crate::unpack::Layer;
use crate::{Cache, Error, Image, Listed, Progress, Source};

/// The configurations of all images in an archive are in memory at once.
const IMAGES: usize = 128;

impl Cache {
    /// Imports the images in an archive, which may be compressed or unpacked, and returns them. They keep the names that
    /// the archive gives them, unless `name` replaces these.
    pub fn load(
        &self,
        archive: &Path,
        name: Option<&str>,
        progress: &dyn Progress,
    ) -> Result<Vec<Listed>, Error> {
        let name = name.map(parse_tagged).transpose()?;
        let opened = if archive.is_dir() {
            Ok(Archive { members: Members::Folder(archive.to_owned()) })
        } else {
            Archive::open(File::open(archive).cannot("open", archive)?, self, progress)
        };
        opened
            .and_then(|opened| self.import(&opened, name.as_ref(), progress))
            .map_err(|error| Error::Load { archive: archive.display().to_string(), source: Box::new(error) })
    }

    fn import(
        &self,
        archive: &Archive,
        name: Option<&Name>,
        progress: &dyn Progress,
    ) -> Result<Vec<Listed>, Error> {
        let images = archive.images(progress)?;
        let ids: BTreeSet<Digest> = images.iter().map(|image| image.config.id.clone()).collect();
        if name.is_some() && ids.len() > 1 {
            let count = ids.len();
            return Err(Error::Setting(format!(
                "it has {count} images, which cannot share a name. Omit the name"
            )));
        }
        for stored in &images {
            let id = &stored.config.id;
            let mut own = Vec::new();
            for parsed in name.map_or_else(|| stored.parsed_names(), |name| vec![Ok(name.clone())]) {
                match parsed {
                    Ok(name) => own.push(name.to_string()),
                    Err(error) => progress.warn(&format!("a name in the archive was ignored: {error}")),
                }
            }
            let label = own.first().cloned().unwrap_or_else(|| id.to_string());
            let _image = archive.unpack(stored, &label, self, progress)?;
            self.update_names(|names| {
                for name in &own {
                    names.add(&Named {
                        name: name.clone(),
                        source: Source::Archive,
                        id: id.clone(),
                        digest: None,
                    });
                }
                for digest in &stored.digests {
                    names.add_alias(digest, id);
                }
            })?;
        }
        self.describe(&ids)
    }
}

/// A name must not carry a digest, because nothing would verify it.
fn parse_tagged(text: &str) -> Result<Name, Error> {
    let name = Name::parse(text)?;
    if name.digest().is_some() || Digest::parse(text).is_some() {
        return Err(Error::InvalidName {
            name: printable(text),
            reason: "a loaded image needs a tag, not a digest",
        });
    }
    Ok(name)
}

pub(crate) struct Archive {
    members: Members,
}

/// An image in an archive.
pub(crate) struct Stored {
    names: Vec<String>,
    /// The verified digests of its manifests or indexes, which only an archive with index.json has.
    digests: Vec<Digest>,
    config: Config,
    layers: Vec<PathBuf>,
}

impl Stored {
    fn parsed_names(&self) -> Vec<Result<Name, Error>> {
        self.names.iter().map(|name| parse_tagged(name)).collect()
    }
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<PathBuf>>,
}

impl Archive {
    pub(crate) fn open(file: File, cache: &Cache, progress: &dyn Progress) -> Result<Self, Error> {
        Ok(Self { members: Members::read(file, cache, progress)? })
    }

    /// Returns the images for this machine, of which there is at least one.
    pub(crate) fn images(&self, progress: &dyn Progress) -> Result<Vec<Stored>, Error> {
        let (manifest, index) = (Path::new("manifest.json"), Path::new("index.json"));
        // Some releases of Docker wrote OCI manifests without layers, so its own list takes precedence.
        if self.members.has(manifest) {
            let entries: Vec<Saved> =
                documents::parse("manifest.json", &self.members.document(manifest)?, None)?;
            let mut images = for_host(entries, |entry| self.docker_image(entry), progress)?;
            if self.members.has(index) {
                // An entry that cannot be followed is for another platform, or is one of those manifests.
                let listed =
                    self.index()?.into_iter().take(IMAGES).filter_map(|entry| self.oci_image(entry).ok());
                for other in listed {
                    if let Some(image) = images.iter_mut().find(|image| image.config.id == other.config.id) {
                        image.digests.extend(other.digests);
                        image.names.extend(other.names);
                    }
                }
            }
            Ok(images)
        } else if self.members.has(index) {
            for_host(self.index()?, |entry| self.oci_image(entry), progress)
        } else {
            let text = "it has neither manifest.json nor index.json. Create it with `docker save`, not `docker export`";
            Err(Error::Invalid(text.to_owned()))
        }
    }

    fn index(&self) -> Result<Vec<Descriptor>, Error> {
        let index: Listing =
            documents::parse("index.json", &self.members.document(Path::new("index.json"))?, None)?;
        Ok(index.manifests.unwrap_or_default())
    }

    fn docker_image(&self, entry: Saved) -> Result<Stored, Error> {
        let digest = entry.config.file_stem().and_then(|stem| Digest::parse(stem.to_str()?));
        Ok(Stored {
            names: entry.repo_tags.unwrap_or_default(),
            digests: Vec::new(),
            config: Config::parse(self.members.document(&entry.config)?, digest.as_ref())?,
            layers: entry.layers.unwrap_or_default(),
        })
    }

    fn oci_image(&self, entry: Descriptor) -> Result<Stored, Error> {
        let fetch = |digest: &Digest| self.members.document(&blob_path(digest));
        let manifest = entry.manifest_for_host(&fetch)?;
        let mut annotations = entry.annotations.unwrap_or_default();
        // OCI's annotation often holds only a tag, which does not name an image.
        let name = annotations.remove("io.containerd.image.name").or_else(|| {
            annotations.remove("org.opencontainers.image.ref.name").filter(|name| name.contains(['/', ':']))
        });
        Ok(Stored {
            names: name.into_iter().collect(),
            digests: vec![entry.digest],
            config: Config::parse(fetch(&manifest.config)?, Some(&manifest.config))?,
            layers: manifest.layers.iter().map(|layer| blob_path(&layer.digest)).collect(),
        })
    }

    pub(crate) fn unpack(
        &self,
        image: &Stored,
        label: &str,
        cache: &Cache,
        progress: &dyn Progress,
    ) -> Result<Image, Error> {
        let mut layers = Vec::new();
        for path in &image.layers {
            let section = self.members.open(path)?;
            // In the legacy layout, the digits in a layer's path are not its digest.
            let digest = path.strip_prefix(BLOBS).ok().and_then(|name| Digest::parse(name.to_str()?));
            layers.push(Layer { digest, size: section.len(), content: Box::new(section) });
        }
        cache.insert(&image.config, layers, &format!("unpacking {label}"), progress)
    }
}

const BLOBS: &str = "blobs/sha256";

fn blob_path(digest: &Digest) -> PathBuf {
    Path::new(BLOBS).join(digest.hex())
}

fn for_host<T>(
    entries: Vec<T>,
    read: impl Fn(T) -> Result<Stored, Error>,
    progress: &dyn Progress,
) -> Result<Vec<Stored>, Error> {
    if entries.is_empty() {
        return Err(Error::Invalid("it lists no image".to_owned()));
    }
    if entries.len() > IMAGES {
        return Err(too_many("the archive", IMAGES as u64, "images"));
    }
    let (mut images, mut others) = (Vec::new(), Vec::new());
    for entry in entries {
        images.extend(if_for_host(read(entry), &mut others)?);
    }
    if images.is_empty() {
        return Err(missing_architecture(others));
    }
    if !others.is_empty() {
        progress.warn(&format!("skipped the archive's images for {}", others.join(", ")));
    }
    Ok(images)
}
