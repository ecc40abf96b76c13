//! Builds the objects that contain the nodes' files: a ConfigMap for the shared files and a Secret for each
//! group, or [`parts`] if those would be too large.

use std::collections::BTreeMap;

use k8s_openapi::{
    ByteString,
    api::core::v1::{ConfigMap, Secret},
};

use super::{RenderError, meta};
use crate::{
    config::{GroupSpec, KubernetesConfig},
    parts::{self, Files},
};

/// The API server's size limit for a ConfigMap or Secret, minus room for names and the certificate.
pub(crate) const MAX_OBJECT: usize = 1_000_000;
/// The maximum total size of the shared files, and of one group's files. Each pod mounts both, which uses its
/// machine's memory.
const MAX_IN_PARTS: usize = 32 * MAX_OBJECT;
/// The key of the table server's authority in the shared ConfigMap.
pub(super) const CA_KEY: &str = "netsplit-tables-ca.pem";

/// The names of the Secrets whose parts a pod joins. A list is empty if one object contains the files.
#[derive(Debug, Clone, Default)]
pub(super) struct PartNames {
    pub shared: Vec<String>,
    pub own: Vec<String>,
}

/// Splits files into Secrets, or returns none if the files fit into one object. The Secrets' names contain a
/// dot, which no other name of a testnet's objects does.
pub(super) fn in_parts(
    config: &KubernetesConfig,
    group: Option<&GroupSpec>,
    files: &Files<'_>,
) -> Result<Vec<Secret>, RenderError> {
    let bytes: usize = files.values().map(|contents| contents.len()).sum();
    if bytes <= MAX_OBJECT {
        return Ok(Vec::new());
    }
    if bytes > MAX_IN_PARTS {
        let whose = group.map_or_else(|| "all nodes".to_owned(), |group| format!("group {:?}", group.name));
        return Err(RenderError::TooLarge { whose, bytes, limit: MAX_IN_PARTS });
    }
    let whole = group.map_or_else(|| config.testnet.clone(), |group| config.set_name(&group.name));
    // Without `kind`, the parts of testnet `a-b` and of group `b` in testnet `a` would have the same names.
    let kind = if group.is_some() { "own" } else { "shared" };
    let part = |(number, part)| secret(config, format!("{whole}.{kind}-{number}"), group, part);
    Ok(parts::cut(files, MAX_OBJECT).iter().enumerate().map(part).collect())
}

pub(super) fn config_map(config: &KubernetesConfig, files: &Files<'_>) -> ConfigMap {
    let mut text = BTreeMap::new();
    let mut binary = BTreeMap::new();
    for (key, contents) in files {
        match String::from_utf8(contents.to_vec()) {
            Ok(contents) => drop(text.insert(key.clone(), contents)),
            Err(error) => drop(binary.insert(key.clone(), ByteString(error.into_bytes()))),
        }
    }
    if config.faults {
        text.insert(CA_KEY.to_owned(), config.tables.ca_pem.clone());
    }
    ConfigMap {
        metadata: meta(config, config.testnet.clone(), None),
        data: Some(text),
        binary_data: (!binary.is_empty()).then_some(binary),
        immutable: None,
    }
}

pub(super) fn secret(
    config: &KubernetesConfig,
    name: String,
    group: Option<&GroupSpec>,
    files: &Files<'_>,
) -> Secret {
    let data = files.iter().map(|(key, contents)| (key.clone(), ByteString(contents.to_vec())));
    Secret {
        metadata: meta(config, name, group),
        data: Some(data.collect()),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}
