//! Pulls from a registry with the OCI distribution protocol.

mod auth;
mod credentials;
mod download;
mod http;
mod proxy;

use std::cell::RefCell;
use std::thread;
use std::time::Duration;

use auth::Login;
use download::Download;
use http::{Client, Reply, Request};
pub use proxy::Proxy;
use ureq::http::Method;

use crate::digest::Digest;
use crate::documents::{self, Config, Listing, Manifest};
use crate::name::{DOCKER_HUB, Name, Version};
use crate::unpack::Layer;
use crate::{Error, Progress, Sources};

const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// The pauses before a request is repeated.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// One repository in a registry.
pub(crate) struct Registry<'a> {
    name: &'a Name,
    client: Client<'a>,
    /// The URL of the repository.
    base: String,
    login: Login<'a>,
    authorization: RefCell<Option<String>>,
}

impl<'a> Registry<'a> {
    pub(crate) fn connect(
        name: &'a Name,
        sources: &'a Sources,
        progress: &'a dyn Progress,
    ) -> Result<Self, Error> {
        let host = if name.registry == DOCKER_HUB { "registry-1.docker.io" } else { &name.registry };
        let client = Client::new(host, sources)?;
        // A TLS server answers plain HTTP with status 400, or closes the connection. If nothing listens, the
        // first real request reports that.
        let is_plain = client.is_local()
            && client
                .send(&Request::get(format!("http://{host}/v2/")))
                .is_ok_and(|reply| reply.status() != 400);
        let base = format!("{}://{host}/v2/{}", if is_plain { "http" } else { "https" }, name.repository);
        Ok(Self {
            name,
            client,
            base,
            login: Login::new(name, sources, progress),
            authorization: RefCell::default(),
        })
    }

    /// Asks what a tag points to, which does not count against Docker Hub's limit. Some registries do not say.
    pub(crate) fn digest_of(&self, tag: &str) -> Result<Option<Digest>, Error> {
        retry(|| {
            let reply =
                self.send(Method::HEAD, &format!("manifests/{tag}"), &[("accept", MANIFEST_TYPES)])?;
            if matches!(reply.status(), 400 | 405 | 501) {
                return Ok(None);
            }
            Ok(self.check(reply, "this image")?.header("docker-content-digest").and_then(Digest::parse))
        })
    }

    /// Returns the manifest for this machine, and the digest that `docker pull` would print. Without `digest`,
    /// it starts from the tag.
    pub(crate) fn manifest(&self, digest: Option<&Digest>) -> Result<(Manifest, Digest), Error> {
        let fetch = |version: &str| self.document(&format!("manifests/{version}"), "this image");
        let bytes = match (digest, &self.name.version) {
            (Some(digest), _) | (None, Version::Digest(digest)) => fetch(&digest.to_string())?,
            (None, Version::Tag(tag)) => fetch(tag)?,
        };
        let listing: Listing = documents::parse("the manifest", &bytes, digest.or(self.name.digest()))?;
        Ok((listing.manifest_for_host(&|digest| fetch(&digest.to_string()))?, Digest::of(&bytes)))
    }

    /// Fetches the configuration. Each layer is only requested once it is read.
    pub(crate) fn contents(&self, manifest: &Manifest) -> Result<(Config, Vec<Layer<'_>>), Error> {
        let bytes = self.document(&format!("blobs/{}", manifest.config), "the image's configuration")?;
        let layers = manifest.layers.iter().map(|layer| Layer {
            digest: Some(layer.digest.clone()),
            size: layer.size,
            content: Box::new(Download::new(self, layer)),
        });
        Ok((Config::parse(bytes, Some(&manifest.config))?, layers.collect()))
    }

    fn document(&self, path: &str, what: &str) -> Result<Vec<u8>, Error> {
        retry(|| self.check(self.send(Method::GET, path, &[("accept", MANIFEST_TYPES)])?, what)?.document())
    }

    /// Sends a request, and logs in if the registry asks for it. A token can expire between two layers.
    fn send(&self, method: Method, path: &str, headers: &[(&str, &str)]) -> Result<Reply, Error> {
        let authorization = self.authorization.borrow().clone();
        let mut request =
            Request { method, headers, authorization, ..Request::get(format!("{}/{path}", self.base)) };
        let reply = self.client.send(&request)?;
        // A host to which the registry has redirected must not choose where the credentials go.
        if reply.status() != 401 || reply.is_from_elsewhere {
            return Ok(reply);
        }
        request.authorization = Some(self.login.answer(&reply, &self.client)?);
        self.authorization.replace(request.authorization.clone());
        self.client.send(&request)
    }

    fn check(&self, reply: Reply, what: &str) -> Result<Reply, Error> {
        match reply.status() {
            200 | 206 => Ok(reply),
            401 | 403 if !reply.is_from_elsewhere => Err(self.login.denied()),
            404 => Err(Error::NotFound(format!(
                "{} does not have {what}. Check the name and the tag, or push the image",
                self.name.registry
            ))),
            _ => Err(reply.into_error(&self.name.registry)),
        }
    }
}

/// Repeats a request after a network error or a server error.
fn retry<T>(mut attempt: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    for pause in PAUSES {
        match attempt() {
            Err(Error::Unreachable { .. }) => thread::sleep(pause),
            other => return other,
        }
    }
    attempt()
}
