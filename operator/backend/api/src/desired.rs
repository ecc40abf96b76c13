//! The whole desired state of a testnet's faults, and the order in which its parts are applied.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use tokio::sync::Mutex;

use crate::backend::{
    BackendError, CutEvidence, CutRequest, LinksRequest, NodeStatus, NodeSuspension, Settings, SettingsSeen,
};
use crate::software::ProcessSuspension;

/// The set of all active faults. A fault that is left out is healed.
#[derive(Debug, Clone, Default)]
pub struct Desired {
    pub cuts: Vec<CutRequest>,
    pub links: LinksRequest,
    /// The nodes to pause or keep down. All other nodes run.
    pub suspensions: Vec<NodeSuspension>,
    /// The individual processes to suspend in nodes with sidecars. They have the same lease as `suspensions`.
    /// Backends apply them before the other parts.
    pub processes: Vec<ProcessSuspension>,
    /// The settings to apply to nodes. All other nodes have the default settings.
    pub settings: Settings,
    /// The lease of the suspensions and settings. Cuts and links carry their own.
    pub lease: Duration,
}

impl Desired {
    /// Checks whether there are no faults and no shaped links.
    pub fn is_empty(&self) -> bool {
        let Self { cuts, links, suspensions, processes, settings, .. } = self;
        cuts.is_empty()
            && links.is_empty()
            && suspensions.is_empty()
            && processes.is_empty()
            && settings.is_empty()
    }
}

/// The latest times at which parts of the desired state end. A part that is left out lasts as long as its
/// lease.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ends {
    /// The end of each cut, by the cut's id.
    pub cuts: BTreeMap<String, Instant>,
    /// The common end of all faulted links.
    pub links: Option<Instant>,
    /// The end of each node's suspension and setting, by node name.
    pub nodes: BTreeMap<String, Instant>,
}

impl Ends {
    /// Checks whether any part ends sooner than it did in `before`.
    pub fn shortens(&self, before: &Self) -> bool {
        let is_sooner = |end: &Instant, before: Option<&Instant>| before.is_none_or(|before| end < before);
        self.cuts.iter().any(|(id, end)| is_sooner(end, before.cuts.get(id)))
            || self.nodes.iter().any(|(node, end)| is_sooner(end, before.nodes.get(node)))
            || self.links.is_some_and(|end| is_sooner(&end, before.links.as_ref()))
    }
}

/// The observed state of faults. Each part can fail independently, so nodes are still observed when a link
/// agent hangs.
#[derive(Debug)]
pub struct Observed {
    /// One entry per active cut, and per cut that ended recently.
    pub cuts: Result<Vec<CutEvidence>, BackendError>,
    pub nodes: Result<Vec<NodeStatus>, BackendError>,
    /// The settings of every node that has ever had one, except for nodes that do not answer.
    pub settings: Result<SettingsSeen, BackendError>,
}

/// One setter for each part of a desired state. Each setter replaces its whole part, and returns once the
/// part is in force. After a timeout, it restores the previous part.
#[async_trait]
pub trait Parts: Sync {
    /// Starts or renews the given cuts and ends all others, in one transaction.
    async fn set_cuts(&self, cuts: Vec<CutRequest>) -> Result<(), BackendError>;

    /// Shapes exactly the given links. A link that was already shaped continues its random sequence.
    async fn set_links(&self, links: LinksRequest) -> Result<(), BackendError>;

    /// Suspends the given nodes, and lets all others run again with their data. Fails without changing
    /// anything if one of the given nodes has no process and was not already suspended. A graceful shutdown
    /// may outlast this call.
    async fn set_nodes(&self, suspensions: Vec<NodeSuspension>, lease: Duration) -> Result<(), BackendError>;

    /// Applies the given settings, and resets all other nodes to the defaults. A node that restarts receives
    /// its settings again. This call does not wait for suspended nodes.
    async fn set_settings(&self, settings: Settings, lease: Duration) -> Result<(), BackendError>;
}

/// Applies desired states one after the other, and skips parts that are and were empty.
#[derive(Debug)]
pub struct Applier {
    /// The state that was applied last. `None` means that it is unknown, so every part is applied.
    last: Mutex<Option<Last>>,
}

#[derive(Debug, Default)]
struct Last {
    cuts: bool,
    links: bool,
    suspensions: Vec<NodeSuspension>,
    settings: bool,
}

impl Default for Applier {
    fn default() -> Self {
        Self::new()
    }
}

impl Applier {
    /// Creates an applier for a testnet without faults.
    pub fn new() -> Self {
        Self { last: Mutex::new(Some(Last::default())) }
    }

    /// Creates an applier for a testnet to which another process may have applied faults.
    pub fn unknown() -> Self {
        Self { last: Mutex::new(None) }
    }

    pub async fn apply(&self, parts: &dyn Parts, desired: Desired) -> Result<(), BackendError> {
        let Desired { cuts, links, suspensions, settings, lease, .. } = desired;
        let mut last = self.last.lock().await;
        let next = Last {
            cuts: !cuts.is_empty(),
            links: !links.is_empty(),
            suspensions: suspensions.clone(),
            settings: !settings.is_empty(),
        };
        // `last` stays `None` if a step below fails, since the applied state is then unknown.
        let (is_known, before) = (last.is_some(), last.take().unwrap_or_default());
        let concerns = |was: bool, is: bool| !is_known || was || is;
        if concerns(before.cuts, next.cuts) {
            parts.set_cuts(cuts).await?;
        }
        if concerns(before.links, next.links) {
            parts.set_links(links).await?;
        }
        let mut applied = before.suspensions;
        let mut is_applied = false;
        if concerns(before.settings, next.settings) {
            // A setting may make its node exit, so the node is suspended before the setting is applied, and
            // released only after the setting is removed.
            let added: Vec<NodeSuspension> =
                suspensions.iter().filter(|suspension| !applied.contains(suspension)).cloned().collect();
            if !added.is_empty() {
                applied.extend(added);
                parts.set_nodes(applied.clone(), lease).await?;
                is_applied = applied == suspensions;
            }
            parts.set_settings(settings, lease).await?;
        }
        if !is_applied && concerns(!applied.is_empty(), !suspensions.is_empty()) {
            parts.set_nodes(suspensions, lease).await?;
        }
        *last = Some(next);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex as SyncMutex;

    use super::*;
    use crate::{ProcessFault, backend::Setting};

    /// Records which parts are set, and fails to set the part that `fails` names.
    #[derive(Default)]
    struct Recorder {
        calls: SyncMutex<Vec<String>>,
        fails: SyncMutex<Option<&'static str>>,
    }

    impl Recorder {
        fn record(&self, part: &'static str, names: &[String]) -> Result<(), BackendError> {
            self.calls.lock().unwrap().push(format!("{part} {}", names.join(",")).trim_end().to_owned());
            match *self.fails.lock().unwrap() {
                Some(fails) if fails == part => Err(BackendError::Failed("as the test asks".to_owned())),
                _ => Ok(()),
            }
        }

        fn calls(&self) -> Vec<String> {
            std::mem::take(&mut *self.calls.lock().unwrap())
        }
    }

    #[async_trait]
    impl Parts for Recorder {
        async fn set_cuts(&self, cuts: Vec<CutRequest>) -> Result<(), BackendError> {
            self.record("cuts", &cuts.into_iter().map(|cut| cut.id).collect::<Vec<_>>())
        }

        async fn set_links(&self, links: LinksRequest) -> Result<(), BackendError> {
            self.record("links", &links.faulted.into_iter().map(|link| link.from).collect::<Vec<_>>())
        }

        async fn set_nodes(&self, suspensions: Vec<NodeSuspension>, _: Duration) -> Result<(), BackendError> {
            self.record("nodes", &suspensions.into_iter().map(|one| one.node).collect::<Vec<_>>())
        }

        async fn set_settings(&self, settings: Settings, _: Duration) -> Result<(), BackendError> {
            self.record("settings", &settings.into_keys().collect::<Vec<_>>())
        }
    }

    fn full(nodes: &[&str]) -> Desired {
        let suspension =
            |node: &&str| NodeSuspension { node: (*node).to_owned(), fault: ProcessFault::Failed };
        let setting = |node: &&str| ((*node).to_owned(), Setting { disk_full: true, ..Setting::default() });
        Desired {
            suspensions: nodes.iter().map(suspension).collect(),
            settings: nodes.iter().map(setting).collect(),
            ..Desired::default()
        }
    }

    #[tokio::test]
    async fn a_node_is_suspended_before_a_setting_ends_it_and_released_after_that_is_unset() {
        let (applier, parts) = (Applier::new(), Recorder::default());
        applier.apply(&parts, full(&["a"])).await.unwrap();
        assert_eq!(parts.calls(), ["nodes a", "settings a"]);
        applier.apply(&parts, full(&["b"])).await.unwrap();
        assert_eq!(parts.calls(), ["nodes a,b", "settings b", "nodes b"]);
        applier.apply(&parts, Desired::default()).await.unwrap();
        assert_eq!(parts.calls(), ["settings", "nodes"]);
        applier.apply(&parts, Desired::default()).await.unwrap();
        assert!(parts.calls().is_empty(), "these parts are and were empty");
    }

    #[tokio::test]
    async fn every_part_is_applied_when_the_state_before_is_not_known() {
        let (applier, parts) = (Applier::unknown(), Recorder::default());
        let all = ["cuts", "links", "settings", "nodes"];
        applier.apply(&parts, Desired::default()).await.unwrap();
        assert_eq!(parts.calls(), all);
        *parts.fails.lock().unwrap() = Some("settings");
        applier.apply(&parts, full(&["a"])).await.unwrap_err();
        assert_eq!(parts.calls(), ["nodes a", "settings a"]);
        *parts.fails.lock().unwrap() = None;
        applier.apply(&parts, Desired::default()).await.unwrap();
        assert_eq!(parts.calls(), all);
    }
}
