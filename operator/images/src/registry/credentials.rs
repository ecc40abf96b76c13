//! Finds the credentials that `docker login` or `podman login` has stored.
//!
//! The crate `docker_credential` is not used, because it waits for a helper forever, and does not know
//! podman's credentials for a single namespace.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use serde::Deserialize;

use crate::error::if_exists;
use crate::name::{DOCKER_HUB, Name, canonical_registry};
use crate::program::{self, Failure};
use crate::sources::AUTH_VARIABLE;
use crate::{Progress, Sources};

pub(super) const NONE: &str = "without credentials";

pub(super) enum Secret {
    /// `USER:PASSWORD`
    Password(Vec<u8>),
    IdentityToken(String),
}

pub(super) struct Found {
    pub(super) secret: Option<Secret>,
    /// Continues the sentence "the registry denied access".
    pub(super) description: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigFile {
    auths: Option<BTreeMap<String, Stored>>,
    creds_store: Option<String>,
    cred_helpers: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperAnswer {
    username: String,
    secret: String,
}

/// A broken file or helper does not stop the search, because most images need no credentials.
pub(super) fn find(name: &Name, sources: &Sources, progress: &dyn Progress) -> Found {
    let mut problems = Vec::new();
    let of_variable =
        sources.credentials.iter().map(|text| (AUTH_VARIABLE.to_owned(), parse(text.as_bytes())));
    let of_files = sources.credential_files.iter().map(|path| (path.display().to_string(), read(path)));
    for (origin, file) in of_variable.chain(of_files) {
        let found = |secret, origin: &str| Found {
            secret: Some(secret),
            description: format!("with the credentials from {origin}"),
        };
        let ignore = |problem: String| {
            progress.warn(&format!("ignoring the credentials in {origin}: {problem}"));
        };
        let Some(file) = file.map_err(ignore).ok().flatten() else { continue };
        if let Some(helper) = file.helper(name) {
            match ask(&helper, name, sources) {
                Ok(Some(secret)) => return found(secret, &helper),
                Ok(None) => {}
                // A helper also exits with an error if it merely has no credentials for the registry.
                Err(failure) => problems.push(format!("{helper} {failure}")),
            }
        }
        if let Some(secret) = file.stored(name).map_err(ignore).ok().flatten() {
            return found(secret, &origin);
        }
    }
    let description =
        if problems.is_empty() { NONE.to_owned() } else { format!("{NONE} ({})", problems.join("; ")) };
    Found { secret: None, description }
}

fn read(path: &Path) -> Result<Option<ConfigFile>, String> {
    let Some(bytes) = if_exists(fs::read(path)).map_err(|error| error.to_string())? else { return Ok(None) };
    parse(&bytes)
}

fn parse(bytes: &[u8]) -> Result<Option<ConfigFile>, String> {
    // The parser's own message could quote a password.
    serde_json::from_slice(bytes).map_err(|error| format!("line {} is not valid", error.line()))
}

impl ConfigFile {
    fn helper(&self, name: &Name) -> Option<String> {
        let own = self.cred_helpers.iter().flatten().find(|(key, _)| scope(key) == name.registry);
        let suffix = own.map(|(_, suffix)| suffix).or(self.creds_store.as_ref())?;
        (!suffix.is_empty()).then(|| format!("docker-credential-{suffix}"))
    }

    fn stored(&self, name: &Name) -> Result<Option<Secret>, String> {
        let path = format!("{}/{}/", name.registry, name.repository);
        let entries = self.auths.iter().flatten().filter(|(key, _)| is_of_registry(key));
        let entries = entries.map(|(key, stored)| (scope(key), stored));
        let best = entries
            .filter(|(scope, _)| path.starts_with(&format!("{scope}/")))
            .max_by_key(|(scope, _)| scope.len());
        let Some((_, stored)) = best else { return Ok(None) };
        Ok(if !stored.identitytoken.is_empty() {
            Some(Secret::IdentityToken(stored.identitytoken.clone()))
        } else if !stored.auth.is_empty() {
            let pair = BASE64_STANDARD_NO_PAD.decode(stored.auth.trim_end_matches('='));
            Some(Secret::Password(pair.map_err(|_| "`auth` is not valid Base64")?))
        } else {
            (!stored.username.is_empty()).then(|| password(&stored.username, &stored.password))
        })
    }
}

/// Returns the registry, and perhaps the namespace, to which a key applies. The path of a URL, as in Docker's
/// `https://index.docker.io/v1/`, is not a namespace.
fn scope(key: &str) -> String {
    let address = key.split_once("://").map_or(key, |(_, address)| address);
    match address.trim_end_matches('/').split_once('/') {
        Some((host, namespace)) if address == key => format!("{}/{namespace}", canonical_registry(host)),
        Some((host, _)) => canonical_registry(host),
        None => canonical_registry(address.trim_end_matches('/')),
    }
}

/// Returns whether a key is that of a registry's password. `docker login` also stores the tokens of the user's account,
/// under URLs such as `https://index.docker.io/v1/refresh-token`, and these must never be sent as a password.
fn is_of_registry(key: &str) -> bool {
    let path = key.split_once("://").and_then(|(_, address)| address.split_once('/'));
    path.is_none_or(|(_, path)| ["", "v1", "v2"].contains(&path.trim_end_matches('/')))
}

fn password(user: &str, password: &str) -> Secret {
    Secret::Password(format!("{user}:{password}").into_bytes())
}

fn ask(helper: &str, name: &Name, sources: &Sources) -> Result<Option<Secret>, Failure> {
    let mut command = Command::new(helper);
    command.arg("get").envs(sources.helper_path.iter().map(|path| ("PATH", path)));
    let server = if name.registry == DOCKER_HUB { "https://index.docker.io/v1/" } else { &name.registry };
    let output = program::output(command, server, sources.timeout)?;
    let answer: HelperAnswer =
        serde_json::from_slice(&output).map_err(|_| std::io::Error::other("its answer is not valid"))?;
    Ok(match answer.username.as_str() {
        _ if answer.secret.is_empty() => None,
        "<token>" => Some(Secret::IdentityToken(answer.secret)),
        user => Some(password(user, &answer.secret)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_applies_to_its_registry_or_namespace_only() {
        let keys = [
            "https://index.docker.io/v1/",
            "a.test",
            "a.test/team",
            "http://b.test:5000",
            "https://index.docker.io/v1/access-token",
            "https://index.docker.io/v1/refresh-token",
        ];
        let auths =
            keys.map(|key| (key.to_owned(), Stored { identitytoken: key.to_owned(), ..Stored::default() }));
        let file = ConfigFile { auths: Some(auths.into()), creds_store: None, cred_helpers: None };
        for (name, expected) in [
            ("alpine", Some(keys[0])),
            ("a.test/teams/chain", Some(keys[1])),
            ("a.test/team/chain", Some(keys[2])),
            ("b.test:5000/chain", Some(keys[3])),
            ("b.test/chain", None),
            ("a.test.test/chain", None),
        ] {
            let key = match file.stored(&Name::parse(name).unwrap()).unwrap() {
                Some(Secret::IdentityToken(key)) => Some(key),
                _ => None,
            };
            assert_eq!(key.as_deref(), expected, "{name}");
        }
    }
}
