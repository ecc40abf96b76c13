//! Tracks the settings that faults apply to nodes, such as a clock offset. For each node, the hub knows the
//! desired setting and the setting that the node's agent reports.
//!
//! The node itself enforces the lease, and its agent renews it with each table. The lease therefore expires
//! if the agent or the operator is gone.

use std::time::{Duration, Instant};

use netsplit_backend::{BackendError, Setting, Settings, SettingsSeen};

use super::{Awaited, FRESH, TestnetState, bad_lease, ends::lease_left};
use crate::tables::wire::setting as convert;

/// All desired settings, and how long they last.
pub(in super::super) type Wanted = (Settings, Duration);

#[derive(Debug)]
pub(super) struct AppliedSettings {
    wanted: Settings,
    lasts: Duration,
    deadline: Instant,
}

impl AppliedSettings {
    /// Returns the desired setting of a node.
    pub(super) fn of(&self, node: &str) -> Option<Setting> {
        self.wanted.get(node).copied()
    }

    /// Returns the desired setting of a node as a message, with its remaining lease.
    pub(super) fn message(&self, node: &str, end: Option<&Instant>, now: Instant) -> Option<Setting> {
        let left = lease_left(self.deadline, end, now);
        // An expired setting stays in the table, with a lease of zero. The agent then reports that the node
        // has lost the setting.
        Some(convert::setting(self.of(node)?, left))
    }
}

impl TestnetState {
    /// Replaces the desired settings, with a lease that starts now. Returns the previous ones (`None` on the
    /// first call), and the nodes that must confirm. Nodes whose setting is removed are not waited for.
    pub(in super::super) fn set_settings(
        &mut self,
        wanted: Wanted,
        now: Instant,
    ) -> Result<(Option<Wanted>, Awaited), BackendError> {
        let (settings, lasts) = wanted;
        if let Some(problem) = bad_lease(lasts).filter(|_| !settings.is_empty()) {
            return Err(BackendError::Invalid(problem));
        }
        if let Some(unknown) = settings.keys().find(|name| !self.nodes.contains_key(*name)) {
            return Err(BackendError::UnknownNode(unknown.clone()));
        }
        let before =
            self.settings.replace(AppliedSettings { wanted: settings, lasts, deadline: now + lasts });
        // Wait only for nodes that can confirm. No node can while a part of the tables is unknown, because no
        // table is sent. A suspended node cannot confirm either, because it does not report.
        let is_suspended =
            |node: &str| self.suspensions.as_ref().is_none_or(|suspensions| suspensions.of(node).is_some());
        let is_changed = |(node, setting): &(&String, &Setting)| {
            let known = before.as_ref().and_then(|before| before.of(node));
            self.is_known() && known != Some(**setting) && !is_suspended(node)
        };
        let desired = self.settings.iter().flat_map(|settings| &settings.wanted);
        let settings = desired.filter(is_changed).map(|(node, setting)| (node.clone(), *setting)).collect();
        self.publish(now, true);
        let before = before.map(|before| (before.wanted, before.lasts));
        Ok((before, Awaited { settings, ..Awaited::default() }))
    }

    /// Renews the lease of the settings and returns `None`. If the lease has already expired, it is not
    /// renewed, and this returns a description of the settings for the error message.
    pub(super) fn renew_settings(&mut self, now: Instant) -> Option<String> {
        let settings = self.settings.as_mut().filter(|settings| !settings.wanted.is_empty())?;
        if now >= settings.deadline {
            let names: Vec<&str> = settings.wanted.keys().map(String::as_str).collect();
            return Some(format!("the settings of {}", names.join(", ")));
        }
        settings.deadline = now + settings.lasts;
        None
    }

    /// Returns the settings that nodes report. Nodes whose agents have not reported recently are left out.
    pub(in super::super) fn settings(&self, now: Instant) -> SettingsSeen {
        let seen = |(name, node): (&String, &super::Node)| {
            let agent = node.agent.as_ref()?;
            let is_fresh = now.saturating_duration_since(agent.reported_at) <= FRESH;
            Some((name.clone(), agent.setting.filter(|_| is_fresh)?))
        };
        self.nodes.iter().filter_map(seen).collect()
    }

    /// Returns the nodes that do not report the awaited setting, each with the reason if it is known.
    pub(super) fn unconfirmed_settings(&self, awaited: &Awaited) -> Vec<(String, Option<String>)> {
        let missing = |(name, setting): (&String, &Setting)| {
            let agent = self.nodes.get(name)?.agent.as_ref();
            let is_set = agent.and_then(|agent| agent.setting).is_some_and(|seen| seen.shows(*setting));
            let disconnected = agent.is_none_or(|agent| agent.stream.is_none());
            (!is_set).then(|| (name.clone(), disconnected.then(|| "it is not connected".to_owned())))
        };
        awaited.settings.iter().filter_map(missing).collect()
    }
}

#[cfg(test)]
mod tests;
