//! Reads the state of a search, including the parts that earlier releases kept apart from its backlog.

use netsplit_plan::experiment::Reason;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Search;
use crate::Signature;

/// The experiments in which a node went silent.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Silences {
    experiments: u32,
    is_confirmed: bool,
}

impl Serialize for Search {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Search {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut search = Self::deserialize(deserializer)?;
        search.backlog.extend(std::mem::take(&mut search.history.follow_ups));
        let Silences { experiments, is_confirmed } = std::mem::take(&mut search.silences);
        search
            .backlog
            .add_unresolved(Reason::NodeHung.to_string(), if is_confirmed { 0 } else { experiments });
        for finding in search.findings.iter_mut().filter(|finding| finding.signatures.is_empty()) {
            finding.signatures.insert(Signature::of(&finding.failure, &finding.case));
        }
        Ok(search)
    }
}
