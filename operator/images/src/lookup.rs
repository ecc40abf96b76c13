//! Turns a name into an unpacked image, by trying the sources in order.

use crate::cache::Named;
use crate::digest::Digest;
use crate::engine::Inspected;
use crate::name::{Name, Version};
use crate::program::Failure;
use crate::registry::Registry;
use crate::{Cache, Engine, Error, Image, Progress, Source, Sources};

/// The image that a name stands for at the moment.
#[derive(Debug)]
pub struct Resolved {
    pub image: Image,
    /// The digest under which a registry has the image, if that is known, and otherwise the image's ID. In
    /// both cases, `NAME@DIGEST` resolves to the same image while it is cached.
    pub digest: String,
    pub source: Source,
}

impl Resolved {
    fn new(image: Image, digest: Option<&Digest>, source: Source) -> Self {
        Self { digest: digest.unwrap_or(&image.key).to_string(), image, source }
    }
}

impl Cache {
    /// Looks up a name or an ID, and makes sure that the image is unpacked. The first match wins:
    ///
    /// 1. the cache, if the name has a digest or is an ID;
    /// 2. the engines;
    /// 3. the names that [`Cache::load`] has imported;
    /// 4. the registry.
    ///
    /// A tag may stand for another image in each of these places. Its lookup therefore fails if a place gives no
    /// answer, or if an engine and an archive disagree.
    pub fn resolve(&self, name: &str, sources: &Sources, progress: &dyn Progress) -> Result<Resolved, Error> {
        let id = Digest::parse(name);
        let parsed = if id.is_some() { None } else { Some(Name::parse(name)?) };
        let pinned = id.or_else(|| parsed.as_ref()?.digest().cloned());
        let lookup = Lookup { cache: self, sources, progress, written: name, name: parsed, pinned };
        let mut engines = Vec::new();
        lookup.run(&mut engines).map_err(|error| {
            // The engines' answers only help if the image was found nowhere.
            if !matches!(
                error,
                Error::NotFound(_) | Error::Denied { .. } | Error::Unreachable { .. } | Error::RateLimited(_)
            ) {
                engines.clear();
            }
            Error::Resolve { name: name.to_owned(), engines, source: Box::new(error) }
        })
    }
}

struct Lookup<'a> {
    cache: &'a Cache,
    sources: &'a Sources,
    progress: &'a dyn Progress,
    written: &'a str,
    /// `None` for a bare ID.
    name: Option<Name>,
    /// The ID, or the digest in the name.
    pinned: Option<Digest>,
}

impl Lookup<'_> {
    fn run(&self, answers: &mut Vec<String>) -> Result<Resolved, Error> {
        if let Some(digest) = &self.pinned
            && let Some(image) = self.cache.open_digest(digest)?
        {
            return Ok(Resolved::new(image, Some(digest), Source::Cache));
        }
        for engine in &self.sources.engines {
            match self.ask(engine) {
                Ok(Some(found)) => return self.take_from(engine, &found),
                Ok(None) => answers.push(format!("{} does not have it", engine.source)),
                Err(failure) if self.pinned.is_some() || matches!(failure, Failure::Missing) => {
                    answers.push(format!("{} {failure}", engine.source));
                }
                Err(failure) => {
                    return Err(Error::Engine(format!(
                        "{0} may have an image of that name, but it {failure}. Make `{0} image inspect` work for this \
                         user, remove {0} from the PATH, or name the image with its digest (NAME@sha256:...)",
                        engine.source
                    )));
                }
            }
        }
        if let Some((image, _)) = self.remembered(Source::Archive)? {
            return Ok(Resolved::new(image, None, Source::Archive));
        }
        let Some(name) = self.name.as_ref().filter(|_| self.sources.registries) else {
            return Err(Error::NotFound(
                "it is not on this machine. Build it, or load it from an archive".to_owned(),
            ));
        };
        let pulled = self.pull(name, &name.version);
        if matches!(pulled, Err(Error::Unreachable { .. } | Error::RateLimited(_)))
            && let Some((image, digest)) = self.remembered(Source::Registry)?
        {
            let digest = digest.as_ref().unwrap_or(&image.key);
            answers.push(format!("to use an earlier pull, write {}@{digest}", self.written));
        }
        pulled
    }

    fn ask(&self, engine: &Engine) -> Result<Option<Inspected>, Failure> {
        let first = self.name.as_ref().map_or_else(|| self.written.to_owned(), Name::for_engine);
        match (engine.inspect(&first), &self.name, &self.pinned) {
            (Ok(found), Some(name), None) => Ok(found.filter(|found| found.has_tag(name))),
            // The digest of an image that was never pushed is its ID, which engines only accept without a name.
            (Ok(None) | Err(Failure::Exited { .. }), Some(_), Some(digest)) => {
                engine.inspect(&digest.to_string())
            }
            (answer, ..) => answer,
        }
    }

    fn take_from(&self, engine: &Engine, found: &Inspected) -> Result<Resolved, Error> {
        let image = match self.cache.open_digest(&found.id)? {
            Some(image) => image,
            None => self.cache.exclusively(&format!("save-{}", found.id.hex()), self.progress, |_| {
                if let Some(image) = self.cache.open_digest(&found.id)? {
                    return Ok(image);
                }
                let image = self.import(engine, found)?;
                self.cache.update_names(|names| names.add_alias(&found.id, &image.key))?;
                Ok(image)
            })?,
        };
        if let Some((loaded, _)) = self.remembered(Source::Archive)?
            && loaded.id != image.id
        {
            return Err(Error::Engine(format!(
                "{engine} has an image of that name, and a different one was loaded from an archive. Remove one of \
                 them, with `{engine} rmi {name}` or `netsplit images remove {id}`",
                name = self.written,
                engine = engine.source,
                id = loaded.id
            )));
        }
        let digest = self.pinned.clone().or_else(|| found.digest_in_registry(self.name.as_ref()?));
        self.remember(image, digest, engine.source)
    }

    /// Docker's containerd store may have dropped the blob of a layer that two images share, and then saves an
    /// incomplete archive. The registry has the same image under its digest.
    fn import(&self, engine: &Engine, found: &Inspected) -> Result<Image, Error> {
        let imported = engine.import(found, self.written, self.cache, self.progress);
        let name = self.name.as_ref().filter(|_| self.sources.registries);
        match (imported, name.and_then(|name| Some((name, found.digest_in_registry(name)?)))) {
            (Err(Error::Invalid(why)), Some((name, digest))) => {
                self.progress
                    .warn(&format!("{}'s copy of {} is pulled again: {why}", engine.source, self.written));
                Ok(self.pull(name, &Version::Digest(digest))?.image)
            }
            (imported, _) => imported,
        }
    }

    fn pull(&self, name: &Name, version: &Version) -> Result<Resolved, Error> {
        let registry = Registry::connect(name, self.sources, self.progress)?;
        let digest = match version {
            Version::Digest(digest) => Some(digest.clone()),
            Version::Tag(tag) => registry.digest_of(tag)?,
        };
        if let Some(known) = &digest
            && let Some(image) = self.cache.open_digest(known)?
        {
            return self.remember(image, digest, Source::Registry);
        }
        let (manifest, digest) = registry.manifest(digest.as_ref())?;
        if let Some(image) = self.cache.open_id(&manifest.config)? {
            return self.remember(image, Some(digest), Source::Registry);
        }
        let (config, layers) = registry.contents(&manifest)?;
        let image =
            self.cache.insert(&config, layers, &format!("pulling {}", self.written), self.progress)?;
        self.remember(image, Some(digest), Source::Registry)
    }

    fn remember(&self, image: Image, digest: Option<Digest>, source: Source) -> Result<Resolved, Error> {
        let resolved = Resolved::new(image, digest.as_ref(), source);
        if let Some(name) = &self.name {
            let named = Named { name: name.to_string(), source, id: resolved.image.key.clone(), digest };
            self.cache.update_names(|names| names.add(&named))?;
        }
        Ok(resolved)
    }

    /// Opens the image that `source` last provided under this name, and returns it with its digest.
    fn remembered(&self, source: Source) -> Result<Option<(Image, Option<Digest>)>, Error> {
        let Some(name) = &self.name else { return Ok(None) };
        let names = self.cache.names()?;
        let forms = if source == Source::Registry { vec![name.to_string()] } else { name.local_forms() };
        let Some(named) = forms.iter().find_map(|form| names.find(form, source)) else { return Ok(None) };
        Ok(self.cache.open_id(&named.id)?.map(|image| (image, named.digest.clone())))
    }
}
