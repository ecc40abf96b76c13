//! Where images come from, and the user's settings for reaching those places.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fmt};

use serde::{Deserialize, Serialize};

use crate::{Engine, Proxy};

/// Where a name was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    Docker,
    Podman,
    Archive,
    Registry,
    /// The name had a digest that was cached.
    Cache,
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Archive => "archive",
            Self::Registry => "registry",
            Self::Cache => "cache",
        })
    }
}

/// The variable in which CI jobs pass credentials to Docker.
pub(crate) const AUTH_VARIABLE: &str = "DOCKER_AUTH_CONFIG";

/// The places in which a name is looked up, apart from the cache.
#[derive(Clone, Debug)]
pub struct Sources {
    /// The engines to ask, in order.
    pub engines: Vec<Engine>,
    /// Whether registries are contacted at all.
    pub registries: bool,
    /// A text in the format of the credential files, which is searched before them.
    pub credentials: Option<String>,
    /// Files in the format of Docker's `config.json`. The first that has credentials for a registry is used.
    pub credential_files: Vec<PathBuf>,
    /// Replaces `PATH` in the search for credential helpers.
    pub helper_path: Option<OsString>,
    pub proxy: Option<Proxy>,
    /// A PEM file that replaces the system's root certificates, `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub certificates: Option<PathBuf>,
    /// How long a registry or a credential helper may stay silent.
    pub timeout: Duration,
}

impl Sources {
    /// Uses no engine, no registry and nothing from the environment.
    pub fn none() -> Self {
        Self {
            engines: Vec::new(),
            registries: false,
            credentials: None,
            credential_files: Vec::new(),
            helper_path: None,
            proxy: None,
            certificates: None,
            timeout: Duration::from_secs(30),
        }
    }

    /// Uses `docker`, `podman` and registries, with the user's credentials and proxy.
    pub fn of_user() -> Self {
        let home = path_variable("HOME");
        let in_home = |folder: &str| home.as_ref().map(|home| home.join(folder));
        let podman_login = path_variable("XDG_RUNTIME_DIR").map_or_else(
            || PathBuf::from(format!("/run/containers/{}/auth.json", nix::unistd::getuid())),
            |folder| folder.join("containers/auth.json"),
        );
        let files = [
            path_variable("DOCKER_CONFIG").or(in_home(".docker")).map(|folder| folder.join("config.json")),
            path_variable("REGISTRY_AUTH_FILE").or(Some(podman_login)),
            path_variable("XDG_CONFIG_HOME")
                .or(in_home(".config"))
                .map(|folder| folder.join("containers/auth.json")),
        ];
        let either =
            |names: [&str; 2]| names.iter().filter_map(|name| env::var(name).ok()).find(|v| !v.is_empty());
        Self {
            engines: vec![Engine::docker(), Engine::podman()],
            registries: true,
            credentials: env::var(AUTH_VARIABLE).ok().filter(|text| !text.is_empty()),
            credential_files: files.into_iter().flatten().collect(),
            proxy: either(["HTTPS_PROXY", "https_proxy"])
                .map(|url| Proxy { url, exceptions: either(["NO_PROXY", "no_proxy"]).unwrap_or_default() }),
            ..Self::none()
        }
    }
}

/// Treats an empty variable like one that is not set.
pub(crate) fn path_variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}
