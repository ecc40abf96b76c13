//! Applies the settings of faults to all nodes, over Unix sockets that only this user can open.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use futures::future::join_all;
use netsplit_backend::{BackendError, NodeArtifacts, NodeSetting, Setting, Settings, SettingsSeen};
use netsplit_shim_protocol::launch::RECORDS;
use parking_lot::Mutex;
use tokio::time::timeout;

/// The time within which a node must report its new setting. Otherwise the setting counts as not applied.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// Where the settings of a node are sent.
#[derive(Debug)]
pub(super) enum Recipient {
    AdminSocket(PathBuf),
    /// The folder with the socket of the node's listener.
    Listener(PathBuf),
}

impl Recipient {
    /// A node with an admin socket applies its settings itself, even if it has a listener for power losses.
    pub(super) fn of(node: &NodeArtifacts, directory: &Path) -> Option<Self> {
        match &node.admin_socket {
            Some(socket) => Some(Self::AdminSocket(directory.join(socket))),
            None => node.interposition.map(|_| Self::Listener(directory.join(RECORDS))),
        }
    }

    fn follow(&self) -> NodeSetting {
        match self {
            Self::AdminSocket(socket) => NodeSetting::follow(socket.clone()),
            Self::Listener(folder) => NodeSetting::follow_listeners(folder.clone()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct AllSettings {
    state: Mutex<State>,
    /// The lock that covers making and confirming a change, so that undoing it does not undo another change.
    changing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    recipients: BTreeMap<String, Recipient>,
    /// Every node that ever had a setting.
    nodes: BTreeMap<String, NodeSetting>,
    desired: Settings,
    lasts: Duration,
    /// When `desired` expires, unless it is renewed.
    until: Option<Instant>,
}

impl State {
    /// Applies the whole desired state to all nodes.
    fn apply(&mut self, desired: Settings, lease: Duration) {
        for node in desired.keys() {
            if let (false, Some(recipient)) = (self.nodes.contains_key(node), self.recipients.get(node)) {
                self.nodes.insert(node.clone(), recipient.follow());
            }
        }
        for (name, node) in &self.nodes {
            node.set(desired.get(name).copied().unwrap_or_default(), lease);
        }
        (self.desired, self.lasts, self.until) = (desired, lease, Some(Instant::now() + lease));
    }
}

impl AllSettings {
    pub(super) fn place(&self, recipients: BTreeMap<String, Recipient>) {
        self.state.lock().recipients = recipients;
    }

    /// Implements [`Parts::set_settings`](netsplit_backend::Parts::set_settings). It waits only for the nodes
    /// for which `answers` returns `true`, and for listeners.
    pub(super) async fn set(
        &self,
        settings: Settings,
        lease: Duration,
        answers: impl Fn(&str) -> bool,
    ) -> Result<(), BackendError> {
        let _changing = self.changing.lock().await;
        let (before, new) = {
            let mut state = self.state.lock();
            if let Some(node) = settings.keys().find(|node| !state.recipients.contains_key(*node)) {
                return Err(BackendError::Invalid(format!(
                    "{node} has no admin socket, so this fault needs `spec.interpose` in the testnet"
                )));
            }
            let before = (state.desired.clone(), state.lasts);
            let is_new = |(node, setting): &(&String, &Setting)| {
                let is_listener = matches!(state.recipients.get(*node), Some(Recipient::Listener(_)));
                before.0.get(*node) != Some(*setting) && (is_listener || answers(node.as_str()))
            };
            let new: Settings =
                settings.iter().filter(is_new).map(|(node, setting)| (node.clone(), *setting)).collect();
            state.apply(settings, lease);
            (before, new)
        };
        let confirmed = join_all(new.iter().map(|(node, setting)| self.confirmed(node, *setting))).await;
        let Some(node) = new.keys().zip(confirmed).find(|(_, confirmed)| !confirmed).map(|(node, _)| node)
        else {
            return Ok(());
        };
        self.state.lock().apply(before.0, before.1);
        Err(BackendError::Failed(format!(
            "cannot apply the fault to {node}: the node did not confirm it within {} s",
            CONFIRM_TIMEOUT.as_secs()
        )))
    }

    async fn confirmed(&self, node: &str, setting: Setting) -> bool {
        let shows = self.state.lock().nodes.get(node).map(|node| node.shows(setting));
        match shows {
            Some(shows) => timeout(CONFIRM_TIMEOUT, shows).await.is_ok(),
            None => false,
        }
    }

    /// Renews the lease of all settings. If it has expired, the error names the affected nodes.
    pub(super) fn renew(&self) -> Result<(), BackendError> {
        let mut state = self.state.lock();
        let (desired, lasts) = (state.desired.clone(), state.lasts);
        if desired.is_empty() {
            return Ok(());
        }
        if state.until.is_some_and(|until| until <= Instant::now()) {
            // The settings stay desired, so that their loss is observed.
            let names: Vec<String> = desired.into_keys().collect();
            let names = names.join(", ");
            return Err(BackendError::Failed(format!(
                "cannot renew an expired lease: the settings of {names}"
            )));
        }
        state.apply(desired, lasts);
        Ok(())
    }

    pub(super) fn seen(&self) -> SettingsSeen {
        self.state.lock().nodes.iter().filter_map(|(name, node)| Some((name.clone(), node.seen()?))).collect()
    }
}
