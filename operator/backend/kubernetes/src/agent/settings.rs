//! Applies the fault settings in the newest table to the pod's node.

use std::time::Duration;

use netsplit_backend::{NodeSetting, Setting, SettingSeen};
use netsplit_links::pod::Version;

use super::AgentOptions;

#[derive(Debug)]
pub(super) struct PodSetting {
    /// The connection to the node, or `None` if the node has neither an admin socket nor a listener.
    node: Option<NodeSetting>,
    /// The version of the table that was applied last.
    applied: Option<Version>,
}

impl PodSetting {
    pub(super) fn follow(options: &AgentOptions) -> Self {
        let listeners = || options.listeners.clone().map(NodeSetting::follow_listeners);
        Self { node: options.admin.clone().map(NodeSetting::follow).or_else(listeners), applied: None }
    }

    /// Applies a table's setting, unless a newer table was applied.
    pub(super) fn apply(&mut self, version: Version, setting: Option<(Setting, Duration)>) {
        if self.applied.is_some_and(|applied| version <= applied) {
            return;
        }
        self.applied = Some(version);
        let (setting, lease) = setting.unwrap_or_default();
        if let Some(node) = &self.node {
            node.set(setting, lease);
        }
    }

    /// Returns the setting that the node reports, or `None` while the node does not answer.
    pub(super) fn seen(&self) -> Option<SettingSeen> {
        self.node.as_ref()?.seen()
    }

    /// Waits until the node reports a change.
    pub(super) async fn changed(&mut self) {
        match &mut self.node {
            Some(node) => node.changed().await,
            None => std::future::pending().await,
        }
    }
}
