//! Tracks the settings that faults apply to nodes, such as a clock offset. For each node, the hub knows the
//! desired setting and the setting that the node's agent reports.
//!
//! The node or its listener enforces the lease, and its agent renews it with each table. The lease therefore
//! expires if the agent or the operator is gone.

use std::time::{Duration, Instant};

use netsplit_backend::{BackendError, ProcessFault, Setting, Settings, SettingsSeen};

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
    /// first call), and the nodes that must confirm.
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
        let awaited = |node: &String| {
            let setting = self.settings.as_ref()?.of(node);
            let is_changed = setting != before.as_ref().and_then(|before| before.of(node));
            let awaited = match self.suspensions.as_ref()?.of(node) {
                None => setting?,
                // Even a removal is awaited, so that the released node cannot start on a disk that still fails.
                Some(ProcessFault::MayExit) => setting.unwrap_or_default(),
                // A node that is paused or down may be unable to confirm.
                Some(_) => return None,
            };
            // No table is sent while a part of the tables is unknown.
            (is_changed && self.is_known()).then(|| (node.clone(), awaited))
        };
        let settings = self.nodes.keys().filter_map(awaited).collect();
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
