//! The objects that hold the nodes' files: a ConfigMap for those that all share and a Secret for each group, or
//! [`parts`] where those would be too large.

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

/// The API server's size limit of a ConfigMap or Secret, less room for names and the certificate.
const MAX_OBJECT: usize = 1_000_000;
/// The most bytes that all nodes share, and that one group has: each pod mounts both, in its machine's memory.
const MAX_IN_PARTS: usize = 32 * MAX_OBJECT;
/// The key of the table server's authority in the shared ConfigMap.
pub(super) const CA_KEY: &str = "netsplit-tables-ca.pem";

/// The names of the Secrets whose parts a pod joins; none where one object holds the files.
#[derive(Debug, Clone, Default)]
pub(super) struct PartNames {
    pub shared: Vec<String>,
    pub own: Vec<String>,
}

/// No Secret if the files fit into one object. A dot is in no other name of a testnet's objects.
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
    // Testnet `a-b` and group `b` of testnet `a` have the same name.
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
