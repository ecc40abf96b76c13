//! Serializes [`ProcessFault`]. The type cannot derive this itself, because the node shim must not depend on
//! serde.

use netsplit_node_shim::ProcessFault;
use serde::{Deserialize, Serialize};

/// Serializes a field of type [`ProcessFault`]. The build fails if a variant is missing here.
#[derive(Serialize, Deserialize)]
#[serde(remote = "ProcessFault", rename_all = "camelCase")]
pub(crate) enum ProcessFaultDef {
    MayExit,
    Paused,
    Failed,
    Ended,
    #[serde(rename_all = "camelCase")]
    Interrupted {
        after_ms: u64,
    },
    Killed,
    #[serde(rename_all = "camelCase")]
    PoweredOff {
        torn_seed: Option<u64>,
    },
}

/// Serializes a field of type `Option<ProcessFault>`.
pub(crate) mod option {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{ProcessFault, ProcessFaultDef};

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Wrapper(#[serde(with = "ProcessFaultDef")] ProcessFault);

    #[allow(
        clippy::ref_option,
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes the field by reference"
    )]
    pub(crate) fn serialize<S: Serializer>(
        fault: &Option<ProcessFault>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        fault.map(Wrapper).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<ProcessFault>, D::Error> {
        Ok(Option::<Wrapper>::deserialize(deserializer)?.map(|Wrapper(fault)| fault))
    }
}

#[cfg(test)]
mod tests {
    use netsplit_links::frame::{decode, encode};
    use serde::de::value::{Error, StrDeserializer};

    use super::{ProcessFault, ProcessFaultDef};
    use crate::{NodeSuspension, ProcessStatus};

    const NAMED: [(&str, ProcessFault); 5] = [
        ("mayExit", ProcessFault::MayExit),
        ("paused", ProcessFault::Paused),
        ("failed", ProcessFault::Failed),
        ("ended", ProcessFault::Ended),
        ("killed", ProcessFault::Killed),
    ];

    #[test]
    fn faults_have_lower_case_names() {
        for (name, fault) in NAMED {
            assert_eq!(ProcessFaultDef::deserialize(StrDeserializer::<Error>::new(name)).unwrap(), fault);
        }
    }

    #[test]
    fn faults_survive_encoding() {
        let power_losses = [None, Some(7)].map(|torn_seed| ProcessFault::PoweredOff { torn_seed });
        for fault in NAMED.into_iter().map(|(_, fault)| fault).chain(power_losses) {
            let request = NodeSuspension { node: "a".to_owned(), fault };
            assert_eq!(decode::<NodeSuspension>(&encode(&request).unwrap()).unwrap(), request);
        }
        for suspension in [None, Some(ProcessFault::Paused), Some(ProcessFault::Killed)] {
            let name = "app".to_owned();
            let status =
                ProcessStatus { name, runs: true, suspension, restarts: 2, ..ProcessStatus::default() };
            assert_eq!(decode::<ProcessStatus>(&encode(&status).unwrap()).unwrap(), status);
        }
    }
}
