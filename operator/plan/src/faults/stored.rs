//! The format of a fault in the stored state of a run, which is a file or a part of an object's status.
//! Another release may have written it, or may read it.
//!
//! You may add fields, each with a default, but never rename or remove one.

use netsplit_spec::{Links, NodeIndex, Ramp, Trigger};
use serde::{Deserialize, Serialize};

use super::{ClockFault, CutFault, Effect, LinkFault, LinkSet, PlannedFault, SuspensionFault};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StoredFault {
    id: String,
    at_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trigger: Option<Trigger>,
    lasts_ms: u64,
    /// The fault's links, if it acts on links.
    #[serde(rename = "rects")]
    link_sets: Vec<StoredLinkSet>,
    /// The settings that the links get, or `None` if they are cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    links: Option<Links>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ramp: Option<Ramp>,
    #[serde(rename = "held", default, skip_serializing_if = "Option::is_none")]
    suspension: Option<SuspensionFault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    clocks: Option<ClockFault>,
    /// The effect, for every kind of fault that format 1 did not have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    effect: Option<Effect>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredLinkSet {
    #[serde(with = "crate::spans")]
    from: Vec<NodeIndex>,
    #[serde(with = "crate::spans")]
    to: Vec<NodeIndex>,
}

impl From<PlannedFault> for StoredFault {
    fn from(fault: PlannedFault) -> Self {
        let PlannedFault { id, at_ms, trigger, lasts_ms, effect } = fault;
        let nothing = Self {
            id,
            at_ms,
            trigger,
            lasts_ms,
            link_sets: Vec::new(),
            links: None,
            ramp: None,
            suspension: None,
            clocks: None,
            effect: None,
        };
        let stored = |link_sets: Vec<LinkSet>| {
            link_sets.into_iter().map(|LinkSet { from, to }| StoredLinkSet { from, to }).collect()
        };
        match effect {
            Effect::Cut(CutFault { link_sets }) => Self { link_sets: stored(link_sets), ..nothing },
            Effect::Link(LinkFault { link_sets, links, ramp }) => {
                Self { link_sets: stored(link_sets), links: Some(links), ramp, ..nothing }
            }
            Effect::Process(process) => Self { suspension: Some(process), ..nothing },
            Effect::Clock(clock) => Self { clocks: Some(clock), ..nothing },
            later @ Effect::Disk(_) => Self { effect: Some(later), ..nothing },
        }
    }
}

impl From<StoredFault> for PlannedFault {
    fn from(stored: StoredFault) -> Self {
        let StoredFault { id, at_ms, trigger, lasts_ms, link_sets, links, ramp, suspension, clocks, effect } =
            stored;
        let link_sets =
            link_sets.into_iter().map(|StoredLinkSet { from, to }| LinkSet { from, to }).collect();
        let effect = effect.unwrap_or(match (suspension, clocks, links) {
            (Some(process), ..) => Effect::Process(process),
            (None, Some(clock), _) => Effect::Clock(clock),
            (None, None, Some(links)) => Effect::Link(LinkFault { link_sets, links, ramp }),
            (None, None, None) => Effect::Cut(CutFault { link_sets }),
        });
        Self { id, at_ms, trigger, lasts_ms, effect }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Faults as earlier releases wrote them. The list has each kind, and a link with and without a ramp.
    const FAULTS: [&str; 7] = [
        r#"{"id":"split","at_ms":5000,"lasts_ms":15000,"rects":[{"from":[[0,1],4],"to":[[2,3],5]},{"from":[[2,3],5],"to":[[0,1],4]}]}"#,
        r#"{"id":"slow/1","at_ms":5000,"lasts_ms":20000,"rects":[{"from":[0],"to":[[1,3]]}],"links":{"latency":"80ms","loss":"2%"},"ramp":{"over":"10s","latency":"20ms"}}"#,
        r#"{"id":"slow/2","at_ms":5000,"lasts_ms":20000,"rects":[{"from":[0],"to":[1]}],"links":{"rate":"1mbit"}}"#,
        r#"{"id":"crash","at_ms":5000,"lasts_ms":5000,"rects":[],"held":{"what":"kill","nodes":[1,2]}}"#,
        r#"{"id":"skew","at_ms":5000,"lasts_ms":5000,"rects":[],"clocks":{"nodes":[1,4,5],"offset":"-2s"}}"#,
        r#"{"id":"slow","at_ms":5000,"lasts_ms":5000,"rects":[],"effect":{"disk":{"nodes":[0],"delay_ms":200}}}"#,
        r#"{"id":"full","at_ms":5000,"lasts_ms":5000,"rects":[],"held":{"what":"fullDisk","nodes":[0]}}"#,
    ];

    #[test]
    fn a_fault_of_an_earlier_release_is_read_and_written_as_it_was() {
        let kinds = FAULTS.map(|text| {
            let fault: PlannedFault = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&fault).unwrap(), text);
            (
                fault.effect.kind().words().targets,
                fault.effect.kind().words().healed,
                fault.effect.cut().is_some(),
            )
        });
        let expected = [
            ("links", "open", true),
            ("links", "open", false),
            ("links", "open", false),
            ("nodes", "running", false),
            ("clocks", "restored", false),
            ("disks", "restored", false),
            ("nodes", "running", false),
        ];
        assert_eq!(kinds, expected);
    }

    #[test]
    fn all_nodes_but_one_are_few_bytes_and_a_plain_list_is_read() {
        let to = (0..1_000).filter(|node| *node != 500).collect();
        let link_set = StoredLinkSet { from: vec![500], to };
        let json = serde_json::to_string(&link_set).unwrap();
        assert_eq!(json, r#"{"from":[500],"to":[[0,499],[501,999]]}"#);
        assert_eq!(serde_json::from_str::<StoredLinkSet>(&json).unwrap(), link_set);
        let plain = serde_json::from_str::<StoredLinkSet>(r#"{"from":[7,3],"to":[0,1,2]}"#).unwrap();
        assert_eq!(plain, StoredLinkSet { from: vec![7, 3], to: vec![0, 1, 2] });
        serde_json::from_str::<StoredLinkSet>(r#"{"from":[[0,9999999999]],"to":[]}"#).unwrap_err();
    }
}
