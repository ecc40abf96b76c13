//! Image names, parsed and completed as Docker does it.

use std::fmt;

use crate::Error;
use crate::digest::Digest;
use crate::error::printable;

pub(crate) const DOCKER_HUB: &str = "docker.io";

/// podman files the images that it builds under this registry.
pub(crate) const PODMAN_LOCAL: &str = "localhost";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Tag(String),
    /// A digest takes precedence over a tag beside it.
    Digest(Digest),
}

#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) registry: String,
    pub(crate) repository: String,
    pub(crate) version: Version,
    /// The registry and the repository as they were written.
    written: String,
    has_registry: bool,
}

impl Name {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let invalid = |reason| Error::InvalidName { name: printable(text), reason };
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => {
                let parsed = Digest::parse(digest).filter(|_| digest.starts_with("sha256:"));
                (
                    rest,
                    Some(parsed.ok_or_else(|| invalid("a digest is `sha256:` and 64 hexadecimal digits"))?),
                )
            }
            None => (text, None),
        };
        let (written, tag) =
            rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((rest, "latest"));
        if !is_tag(tag) {
            return Err(invalid("a tag has up to 128 letters, digits, `_`, `.` and `-`"));
        }
        let split =
            written.split_once('/').filter(|(first, _)| first.contains(['.', ':']) || *first == "localhost");
        let (registry, repository) = split.unwrap_or((DOCKER_HUB, written));
        if !is_host(registry) {
            return Err(invalid("it must begin with a host name or a repository, without `https://`"));
        }
        if repository.len() > 255 || !repository.split('/').all(is_component) {
            return Err(invalid(
                "a repository has lowercase letters and digits, separated by `/`, `.`, `_` or `-`",
            ));
        }
        let registry = canonical_registry(registry);
        let library = if registry == DOCKER_HUB && !repository.contains('/') { "library/" } else { "" };
        Ok(Self {
            repository: format!("{library}{repository}"),
            registry,
            version: digest.map_or_else(|| Version::Tag(tag.to_owned()), Version::Digest),
            written: written.to_owned(),
            has_registry: split.is_some(),
        })
    }

    pub(crate) fn digest(&self) -> Option<&Digest> {
        match &self.version {
            Version::Digest(digest) => Some(digest),
            Version::Tag(_) => None,
        }
    }

    /// Returns the name without a default registry, because each engine has its own default.
    pub(crate) fn for_engine(&self) -> String {
        format!("{}{}", self.written, self.suffix())
    }

    /// Returns the full names that a local image may have if this name refers to it, in order of preference.
    pub(crate) fn local_forms(&self) -> Vec<String> {
        let podman = (!self.has_registry).then(|| format!("{PODMAN_LOCAL}/{}", self.for_engine()));
        [self.to_string()].into_iter().chain(podman).collect()
    }

    fn suffix(&self) -> String {
        match &self.version {
            Version::Tag(tag) => format!(":{tag}"),
            Version::Digest(digest) => format!("@{digest}"),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}{}", self.registry, self.repository, self.suffix())
    }
}

pub(crate) fn canonical_registry(host: &str) -> String {
    match host.to_ascii_lowercase().as_str() {
        "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB.to_owned(),
        other => other.to_owned(),
    }
}

fn is_tag(tag: &str) -> bool {
    (1..=128).contains(&tag.len())
        && !tag.starts_with(['.', '-'])
        && tag.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

fn is_component(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || "_.-".contains(c))
}

fn is_host(text: &str) -> bool {
    let host =
        text.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(text, |(host, _)| host);
    if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return address.parse::<std::net::Ipv6Addr>().is_ok();
    }
    host.starts_with(|c: char| c.is_ascii_alphanumeric())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_in_docker() {
        let digest = Digest::of(b"");
        for (written, full) in [
            ("alpine", "docker.io/library/alpine:latest"),
            ("our/chain:v1.4", "docker.io/our/chain:v1.4"),
            ("index.docker.io/alpine:3", "docker.io/library/alpine:3"),
            ("localhost/chain", "localhost/chain:latest"),
            ("localhost:5000", "docker.io/library/localhost:5000"),
            ("[::1]:5000/a/b", "[::1]:5000/a/b:latest"),
            (&format!("GHCR.io/our/chain:v1@{digest}"), &format!("ghcr.io/our/chain@{digest}")),
        ] {
            assert_eq!(Name::parse(written).unwrap().to_string(), full);
        }
    }

    #[test]
    fn a_name_cannot_be_an_option_or_change_a_url() {
        for text in
            ["", "--help", "-a.b/c", "Chain", "a/../b", "a:", "a:b?c", "a@sha256:12", "https://a.b/c", "a b"]
        {
            assert!(matches!(Name::parse(text), Err(Error::InvalidName { .. })), "{text}");
        }
    }
}
