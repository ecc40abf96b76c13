//! Keeps a ceremony's job and its result in as many Secrets as they need.
//!
//! The first Secret of a result is written last, and describes the whole. A result exists only once that Secret
//! does, so an interrupted write is never mistaken for one.

use k8s_openapi::{ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{ResourceExt as _, api::ListParams};
use netsplit_backend::BackendError;

use super::{FINGERPRINT, Setup, by_name, transfer::Key};
use crate::{
    apply::{
        api_error,
        holder::{Holder, holder},
        put,
    },
    config::{APP, APP_LABEL, MANAGER, SETUP_LABEL, TESTNET_LABEL},
    render::MAX_OBJECT,
};

/// The entry of the job's first Secret with the key that encrypts the result.
pub(super) const KEY_ENTRY: &str = "key";
const PARTS: &str = "netsplit.dev/setup-parts";
const DIGEST: &str = "netsplit.dev/setup-digest";

pub(super) fn part_entry(number: usize) -> String {
    format!("part-{number}")
}

/// The description of a stored result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The names of the Secrets, without their numbers.
    prefix: String,
    parts: u8,
    digest: String,
    /// The fingerprint of the job that made the result.
    pub fingerprint: String,
}

impl Stored {
    fn of(meta: &ObjectMeta) -> Option<Self> {
        let annotations = meta.annotations.as_ref()?;
        Some(Self {
            prefix: meta.name.as_ref()?.strip_suffix("-0")?.to_owned(),
            parts: annotations.get(PARTS)?.parse().ok()?,
            digest: annotations.get(DIGEST)?.clone(),
            fingerprint: annotations.get(FINGERPRINT)?.clone(),
        })
    }

    /// Returns an upper bound of the result's size.
    pub fn max_bytes(&self) -> usize {
        usize::from(self.parts) * MAX_OBJECT
    }

    pub(super) fn secrets(&self) -> impl Iterator<Item = String> {
        (0..self.parts).map(|number| format!("{}-{number}", self.prefix))
    }
}

impl Setup {
    /// Finds the testnet's result, which may also have been restored from a backup.
    pub async fn stored(&self) -> Result<Option<Stored>, BackendError> {
        let found = self.secrets.list_metadata(&ListParams::default().labels(&self.selector())).await;
        let found = found.map_err(|error| api_error("list the Secrets of `setup`".to_owned(), error))?;
        let held_by = |is_wanted: fn(Holder) -> bool| {
            let all = found.items.iter().map(|secret| &secret.metadata);
            all.filter(|meta| is_wanted(holder(meta, &self.owner))).find_map(Stored::of)
        };
        Ok(held_by(|by| matches!(by, Holder::Ours(_))).or_else(|| held_by(|by| by == Holder::Restored)))
    }

    /// Reads the result, and adopts its Secrets if they have lost their owner. Returns `None` if a part is
    /// missing or was changed.
    pub async fn load(&self, stored: &Stored) -> Result<Option<Vec<u8>>, BackendError> {
        let mut result = Vec::new();
        for (number, name) in stored.secrets().enumerate() {
            let Some((meta, part)) = self.read(&name, &part_entry(number)).await? else { return Ok(None) };
            if meta.owner_references.is_none() && matches!(holder(&meta, &self.owner), Holder::Ours(_)) {
                self.write_part(stored, number, &part).await?;
            }
            result.extend(part);
        }
        Ok((blake3::hash(&result).to_string() == stored.digest).then_some(result))
    }

    pub(super) async fn write_result(&self, result: &[u8], fingerprint: String) -> Result<(), BackendError> {
        let parts = result.chunks(MAX_OBJECT);
        let too_large = |_| BackendError::Invalid("the result of `setup` needs too many Secrets".to_owned());
        let stored = Stored {
            prefix: format!("{}.result", self.pod),
            parts: parts.len().try_into().map_err(too_large)?,
            digest: blake3::hash(result).to_string(),
            fingerprint,
        };
        for (number, part) in parts.enumerate().rev() {
            self.write_part(&stored, number, part).await?;
        }
        Ok(())
    }

    async fn write_part(&self, stored: &Stored, number: usize, part: &[u8]) -> Result<(), BackendError> {
        let mut secret = self.secret(&stored.prefix, number, part);
        if number == 0 {
            secret.annotations_mut().extend([
                (PARTS.to_owned(), stored.parts.to_string()),
                (DIGEST.to_owned(), stored.digest.clone()),
                (FINGERPRINT.to_owned(), stored.fingerprint.clone()),
            ]);
        }
        put(&self.secrets, &self.owner, &secret).await.map(drop)
    }

    /// Writes the job, and returns the names of its Secrets. An existing key is kept, since a pod may have it.
    pub(super) async fn write_job(&self, job: &[u8]) -> Result<Vec<String>, BackendError> {
        let key = self.key().await?.unwrap_or_else(rand::random);
        let mut names = Vec::new();
        for (number, part) in job.chunks(MAX_OBJECT).enumerate() {
            let mut secret = self.secret(&format!("{}.job", self.pod), number, part);
            if number == 0 {
                secret.data.get_or_insert_default().insert(KEY_ENTRY.to_owned(), ByteString(key.to_vec()));
            }
            names.push(put(&self.secrets, &self.owner, &secret).await?.name_any());
        }
        Ok(names)
    }

    pub(super) async fn key(&self) -> Result<Option<Key>, BackendError> {
        let found = self.read(&format!("{}.job-0", self.pod), KEY_ENTRY).await?;
        Ok(found.and_then(|(_, key)| key.try_into().ok()))
    }

    async fn read(&self, name: &str, entry: &str) -> Result<Option<(ObjectMeta, Vec<u8>)>, BackendError> {
        let found = self.secrets.list(&by_name(name).labels(&self.selector())).await;
        let mut found = found.map_err(|error| api_error(format!("read the Secret {name}"), error))?;
        Ok(found.items.pop().and_then(|secret| Some((secret.metadata, secret.data?.remove(entry)?.0))))
    }

    fn secret(&self, prefix: &str, number: usize, part: &[u8]) -> Secret {
        let testnet = self.owner.name.as_str();
        let labels = [
            (APP_LABEL, APP),
            ("app.kubernetes.io/managed-by", MANAGER),
            (TESTNET_LABEL, testnet),
            (SETUP_LABEL, testnet),
        ];
        Secret {
            metadata: ObjectMeta {
                name: Some(format!("{prefix}-{number}")),
                labels: Some(labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into()),
                owner_references: Some(vec![self.owner.clone()]),
                ..ObjectMeta::default()
            },
            data: Some([(part_entry(number), ByteString(part.to_vec()))].into()),
            ..Secret::default()
        }
    }
}
