//! The parts of a Chain that give a node further HTTP ports, and switch ports to HTTPS.

use serde::{Deserialize, Serialize};

use crate::declaration::{Declaration, MAX_ITEMS};
use crate::form::{Written, list, text};
use crate::read::declaration::source;
use crate::suggest;
use crate::units::clip;

/// The name of the port `ports.api`.
pub const API_PORT: &str = "api";

/// An HTTP port of a node, in addition to `api` and `metrics`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct NamedPort {
    /// The TCP port number.
    #[field(need = "port: 9596", or = 0)]
    pub port: u16,
    /// The credentials for this port, as `USER:PASSWORD`. The Chain's `auth` does not apply here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub auth: Option<String>,
    /// The path that `rpcAt(...)` posts to. The default is `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/rpc`", 128))]
    pub rpc_path: Option<String>,
    /// The path at which this port serves metrics, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/metrics`", 128))]
    pub metrics_path: Option<String>,
    /// The sidecar that serves the metrics, which becomes their label `process` in Prometheus. The default is
    /// the main process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("the name of a sidecar", 63))]
    pub process: Option<String>,
}

/// The certificate that netsplit makes for the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Tls {
    /// The path in the node's folder to which the certificate is written, as PEM.
    #[field(need = "certificate: tls.crt", form = source(), or = String::new())]
    pub certificate: String,
    /// The path in the node's folder to which the Ed25519 private key is written, as PKCS #8 PEM.
    #[field(need = "key: tls.key", form = source(), or = String::new())]
    pub key: String,
    /// The ports that use HTTPS: `api`, or names from `ports.named`. The default is `[api]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = list("ports", MAX_ITEMS, source))]
    pub ports: Option<Vec<String>>,
}

impl Declaration {
    /// Looks up a port in `ports.named`. The error is a message for the user.
    pub fn named_port(&self, name: &str) -> Result<&NamedPort, String> {
        self.ports.named.get(name).ok_or_else(|| {
            let hint = suggest::nearest(name, self.ports.named.keys().map(String::as_str))
                .map_or_else(|| ": declare it there".to_owned(), |near| format!(", did you mean `{near}`?"));
            format!("the Chain `{}` has no port `{}` in `ports.named`{hint}", self.name, clip(name))
        })
    }

    /// Returns the names of the ports that use HTTPS.
    pub fn https_ports(&self) -> Vec<&str> {
        match &self.tls {
            None => Vec::new(),
            Some(Tls { ports: None, .. }) => vec![API_PORT],
            Some(Tls { ports: Some(names), .. }) => names.iter().map(String::as_str).collect(),
        }
    }
}
