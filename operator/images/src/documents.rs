//! The JSON documents that describe an image, in the parts that Docker's and OCI's formats have in common.

use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::Error;
use crate::digest::Digest;
use crate::error::printable;
use crate::limits::{DOCUMENT_BYTES, too_many, too_many_bytes};

/// How many documents are read in the search for one platform, which bounds nested indexes.
const MANIFESTS: u64 = 16;

/// Reads one byte more than a document may have, so that [`parse`] notices a document that is too large.
pub(crate) fn read(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(DOCUMENT_BYTES + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub(crate) fn parse<T: DeserializeOwned>(
    what: &str,
    bytes: &[u8],
    digest: Option<&Digest>,
) -> Result<T, Error> {
    if bytes.len() as u64 > DOCUMENT_BYTES {
        return Err(too_many_bytes(what, DOCUMENT_BYTES));
    }
    if let Some(digest) = digest {
        digest.verify(what, &Digest::of(bytes))?;
    }
    serde_json::from_slice(bytes)
        .map_err(|error| Error::Invalid(format!("{what} is not valid: {}", printable(&error.to_string()))))
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Platform {
    // An engine's `image inspect` capitalizes these keys.
    #[serde(alias = "Os")]
    os: String,
    #[serde(alias = "Architecture")]
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn of_host() -> String {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        format!("linux/{architecture}")
    }

    fn name(&self) -> String {
        printable(&format!("{}/{}", self.os, self.architecture))
    }

    /// Attestations are listed with the platform `unknown`.
    pub(crate) fn is_known(&self) -> bool {
        !matches!(self.architecture.as_str(), "" | "unknown")
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.name() == Self::of_host() {
            return Ok(());
        }
        Err(missing_architecture(self.is_known().then(|| self.name()).into_iter().collect()))
    }
}

pub(crate) fn missing_architecture(mut available: Vec<String>) -> Error {
    available.sort();
    available.dedup();
    Error::Architecture { wanted: Platform::of_host(), available }
}

/// Turns a missing architecture into `None`, and adds the platforms that exist instead to `others`.
pub(crate) fn if_for_host<T>(result: Result<T, Error>, others: &mut Vec<String>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Architecture { available, .. }) => {
            others.extend(available);
            Ok(None)
        }
        other => other.map(Some),
    }
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Descriptor {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    pub(crate) platform: Option<Platform>,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

/// An index or a manifest. The fields tell them apart, because media types are often missing or wrong.
#[derive(Debug, Deserialize)]
pub(crate) struct Listing {
    pub(crate) manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) config: Digest,
    pub(crate) layers: Vec<Descriptor>,
}

type Fetch<'a> = &'a dyn Fn(&Digest) -> Result<Vec<u8>, Error>;

impl Listing {
    /// Follows indexes to the manifest for this machine, and verifies each document that `fetch` returns.
    pub(crate) fn manifest_for_host(self, fetch: Fetch<'_>) -> Result<Manifest, Error> {
        self.search(fetch, &mut 0)
    }

    fn search(self, fetch: Fetch<'_>, fetched: &mut u64) -> Result<Manifest, Error> {
        let Some(mut entries) = self.manifests else {
            let config = self.config.ok_or_else(|| {
                let text =
                    "the manifest has no configuration. If it has Docker's old schema 1, rebuild the image";
                Error::Invalid(text.to_owned())
            })?;
            return Ok(Manifest { config: config.digest, layers: self.layers.unwrap_or_default() });
        };
        // The lowest variant runs on every processor. An entry without a platform may be a nested index.
        entries
            .sort_by_key(|entry| (entry.platform.is_none(), entry.platform.clone().and_then(|p| p.variant)));
        let mut others = Vec::new();
        for entry in entries {
            if let Some(manifest) = if_for_host(entry.follow(fetch, fetched), &mut others)? {
                return Ok(manifest);
            }
        }
        Err(missing_architecture(others))
    }
}

impl Descriptor {
    pub(crate) fn manifest_for_host(&self, fetch: Fetch<'_>) -> Result<Manifest, Error> {
        self.follow(fetch, &mut 0)
    }

    fn follow(&self, fetch: Fetch<'_>, fetched: &mut u64) -> Result<Manifest, Error> {
        self.platform.as_ref().map_or(Ok(()), Platform::check)?;
        *fetched += 1;
        if *fetched > MANIFESTS {
            return Err(too_many("the image's index", MANIFESTS, "nested manifests"));
        }
        parse::<Listing>("the manifest", &fetch(&self.digest)?, Some(&self.digest))?.search(fetch, fetched)
    }
}

/// An image's configuration, which has been checked to suit this machine.
#[derive(Debug)]
pub(crate) struct Config {
    pub(crate) id: Digest,
    pub(crate) bytes: Vec<u8>,
    /// The digests of the uncompressed layers.
    pub(crate) diff_ids: Vec<Digest>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) user: String,
    pub(crate) working_dir: String,
}

#[derive(Deserialize)]
struct ConfigFile {
    #[serde(flatten)]
    platform: Platform,
    config: Option<Settings>,
    rootfs: Option<RootFs>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    env: Option<Vec<String>>,
    user: Option<String>,
    working_dir: Option<String>,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<Digest>>,
}

impl Config {
    pub(crate) fn parse(bytes: Vec<u8>, digest: Option<&Digest>) -> Result<Self, Error> {
        let file: ConfigFile = parse("the image's configuration", &bytes, digest)?;
        let rootfs = file.rootfs.ok_or_else(|| {
            Error::Invalid(
                "it is not a container image: its configuration has no root file system".to_owned(),
            )
        })?;
        file.platform.check()?;
        let settings = file.config.unwrap_or_default();
        let mut environment: Vec<(String, String)> = Vec::new();
        for (key, value) in settings.env.iter().flatten().filter_map(|line| line.split_once('=')) {
            if key.is_empty() || key.contains('\0') || value.contains('\0') {
                return Err(Error::Invalid(format!(
                    "the image's variable `{}` is not valid",
                    printable(key)
                )));
            }
            environment.push((key.to_owned(), value.to_owned()));
        }
        Ok(Self {
            id: Digest::of(&bytes),
            bytes,
            diff_ids: rootfs.diff_ids.unwrap_or_default(),
            environment,
            user: settings.user.unwrap_or_default(),
            working_dir: settings.working_dir.unwrap_or_default(),
        })
    }
}
