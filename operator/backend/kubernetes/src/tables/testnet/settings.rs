//! What faults set in nodes: what is desired of each node, and what its agent reports.
//!
//! The node itself keeps the lease, and its agent renews it with each table: without agent or operator it
//! expires.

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
    /// What is desired of a node.
    pub(super) fn of(&self, node: &str) -> Option<Setting> {
        self.wanted.get(node).copied()
    }

    /// The same as a message.
    pub(super) fn message(&self, node: &str, end: Option<&Instant>, now: Instant) -> Option<Setting> {
        let left = lease_left(self.deadline, end, now);
        // Also sent when the lease has expired, so that the loss is observed.
        Some(convert::setting(self.of(node)?, left))
    }
}

impl TestnetState {
    /// Makes exactly these settings desired, for their lease from now on. Returns the earlier ones (`None` at
    /// the first call) and which nodes must confirm. Nodes whose setting is removed are not waited for.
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
        // Before every part is known no agent gets a table. A held node does not report.
        let is_suspended =
            |node: &str| self.suspensions.as_ref().is_none_or(|suspensions| suspensions.of(node).is_some());
        let is_news = |(node, setting): &(&String, &Setting)| {
            let known = before.as_ref().and_then(|before| before.of(node));
            self.is_known() && known != Some(**setting) && !is_suspended(node)
        };
        let desired = self.settings.iter().flat_map(|settings| &settings.wanted);
        let settings = desired.filter(is_news).map(|(node, setting)| (node.clone(), *setting)).collect();
        self.publish(now, true);
        let before = before.map(|before| (before.wanted, before.lasts));
        Ok((before, Awaited { settings, ..Awaited::default() }))
    }

    /// Renews the settings, unless their lease has ended; then returns their names for the error.
    pub(super) fn renew_settings(&mut self, now: Instant) -> Option<String> {
        let settings = self.settings.as_mut().filter(|settings| !settings.wanted.is_empty())?;
        if now >= settings.deadline {
            let names: Vec<&str> = settings.wanted.keys().map(String::as_str).collect();
            return Some(format!("the settings of {}", names.join(", ")));
        }
        settings.deadline = now + settings.lasts;
        None
    }

    /// What nodes report; those whose agents have not reported lately are missing.
    pub(in super::super) fn settings(&self, now: Instant) -> SettingsSeen {
        let seen = |(name, node): (&String, &super::Node)| {
            let agent = node.agent.as_ref()?;
            let is_fresh = now.saturating_duration_since(agent.reported_at) <= FRESH;
            Some((name.clone(), agent.setting.filter(|_| is_fresh)?))
        };
        self.nodes.iter().filter_map(seen).collect()
    }

    /// Nodes that do not report what is awaited of them, each with the reason, if it is known.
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
