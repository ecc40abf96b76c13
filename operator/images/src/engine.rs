//! Asks the local Docker or podman for an image, through its own command.

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;

use crate::archive::Archive;
use crate::digest::Digest;
use crate::documents::{self, Platform};
use crate::error::Context;
use crate::name::{Name, PODMAN_LOCAL};
use crate::program::{self, Failure, Running};
use crate::{Cache, Error, Image, Progress, Source};

/// Docker copies the whole image before it writes the first byte of an archive.
const SAVE_PATIENCE: Duration = Duration::from_mins(10);
/// What Docker and podman say about an image that they do not have, in lower case.
const NO_SUCH_IMAGE: [&str; 2] = ["no such image", "image not known"];

/// A program with the commands `image inspect` and `image save`.
#[derive(Clone, Debug)]
pub struct Engine {
    pub source: Source,
    pub program: PathBuf,
    /// Arguments that precede the command, such as podman's `--root`.
    pub arguments: Vec<OsString>,
    /// How long `image inspect` may take.
    pub timeout: Duration,
}

/// What `image inspect` reports.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Inspected {
    /// Usually the digest of the configuration. With Docker's containerd store, it is that of the manifest.
    pub(crate) id: Digest,
    repo_tags: Option<Vec<String>>,
    repo_digests: Option<Vec<String>>,
    #[serde(flatten)]
    platform: Platform,
}

impl Engine {
    pub fn docker() -> Self {
        Self::on_path(Source::Docker, "docker")
    }

    pub fn podman() -> Self {
        Self::on_path(Source::Podman, "podman")
    }

    fn on_path(source: Source, program: &str) -> Self {
        Self { source, program: program.into(), arguments: Vec::new(), timeout: Duration::from_secs(10) }
    }

    fn command(&self, verb: &str, image: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).args(["image", verb, image]);
        command
    }

    /// Returns `None` if the engine does not have the image. Docker exits with the same code for a missing image
    /// and a missing daemon, so only its words tell them apart.
    pub(crate) fn inspect(&self, image: &str) -> Result<Option<Inspected>, Failure> {
        let output = match program::output(self.command("inspect", image), "", self.timeout) {
            Err(Failure::Exited { said, .. })
                if NO_SUCH_IMAGE.iter().any(|words| said.to_lowercase().contains(words)) =>
            {
                return Ok(None);
            }
            // The search for a program also fails if the PATH has a folder that the user may not enter.
            Err(Failure::Io(_)) if !self.is_installed() => return Err(Failure::Missing),
            output => output?,
        };
        let found: Vec<Inspected> =
            documents::parse("its answer", &output, None).map_err(std::io::Error::other)?;
        Ok(found.into_iter().next())
    }

    fn is_installed(&self) -> bool {
        which::which(&self.program).is_ok()
    }

    /// Copies an image into the cache. It is saved by its ID, because its tag may move in the meantime.
    pub(crate) fn import(
        &self,
        found: &Inspected,
        name: &str,
        cache: &Cache,
        progress: &dyn Progress,
    ) -> Result<Image, Error> {
        if found.platform.is_known() {
            found.platform.check()?;
        }
        let failed = |failure| Error::Engine(format!("`{} image save` {failure}", self.source));
        progress.begin(&format!("copying {name} from {}", self.source), None);
        let mut file = cache.temporary_file()?;
        let mut saving =
            Running::start(self.command("save", &found.id.to_string()), "", SAVE_PATIENCE).map_err(failed)?;
        let mut bytes = 0;
        while let Some(chunk) = saving.next_chunk().map_err(failed)? {
            bytes += chunk.len() as u64;
            cache.limits.check_bytes("the saved image", bytes)?;
            file.write_all(&chunk).cannot("write to", cache.folder())?;
            progress.advance(chunk.len() as u64);
        }
        let archive = Archive::open(file, cache, progress)?;
        let images = archive.images(progress)?;
        archive.unpack(&images[0], name, cache, progress)
    }
}

impl Inspected {
    /// Engines also match a name against the beginning of an ID, and podman against the end of a longer name.
    /// Either would be another image than the one that a pod gets.
    pub(crate) fn has_tag(&self, name: &Name) -> bool {
        let wanted = name.local_forms();
        parse_all(self.repo_tags.as_deref()).any(|tag| wanted.contains(&tag.to_string()))
    }

    /// Returns the digest under which the registry of `name` has the image.
    pub(crate) fn digest_in_registry(&self, name: &Name) -> Option<Digest> {
        parse_all(self.repo_digests.as_deref())
            .filter(|other| other.registry != PODMAN_LOCAL)
            .filter(|other| other.registry == name.registry && other.repository == name.repository)
            .filter_map(|other| other.digest().cloned())
            .min()
    }
}

/// Skips placeholders such as `<none>:<none>`.
fn parse_all(names: Option<&[String]>) -> impl Iterator<Item = Name> {
    names.into_iter().flatten().filter_map(|name| Name::parse(name).ok())
}
