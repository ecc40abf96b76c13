//! Reads a node's setting once more before the node is paused or stopped.
//!
//! A suspended process does not answer, and its successor receives the setting again. Only an answer from
//! just before the suspension can therefore show that the process kept its setting until then.

use std::{collections::BTreeMap, time::Duration};

use netsplit_backend::{NodeStatus, Observed, Setting, SettingSeen};
use tokio::time::{Instant, sleep};

use super::{
    FaultTable,
    settings::{SentSetting, is_up},
};

/// How long a node has to confirm its setting. A node that has just been resumed needs about a second to
/// reconnect. The rest allows for a busy host, and still leaves time to apply the fault.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(25);
/// The number of distinct reports that confirm a setting: the one that is already known, the answer to a call
/// that may have been in flight, and the answer to a later call.
const REPORTS: u32 = 3;

/// Counts the distinct reports of one node, which are distinguished by the node's time.
#[derive(Default)]
struct Reports {
    count: u32,
    last_time_ms: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Progress<'a> {
    Awaited,
    Confirmed,
    Lost(&'a SettingSeen),
}

impl Reports {
    fn see<'a>(&mut self, status: Option<&NodeStatus>, report: Option<&'a SettingSeen>) -> Progress<'a> {
        let report = match report {
            Some(report) if report.strayed => return Progress::Lost(report),
            // Either the setting was confirmed before an earlier suspension, or the node has exited, which is
            // judged separately.
            _ if !status.is_some_and(is_up) => return Progress::Confirmed,
            None => return Progress::Awaited,
            Some(report) => report,
        };
        let time_ms = report.node.time_ms;
        self.count += u32::from(std::mem::replace(&mut self.last_time_ms, time_ms) != time_ms);
        // A node is not polled after its setting is removed.
        if self.count >= REPORTS || report.setting() == Setting::default() {
            Progress::Confirmed
        } else {
            Progress::Awaited
        }
    }
}

impl FaultTable {
    /// Waits for these nodes to confirm their settings, and must be called before they are paused or stopped.
    /// If a node does not confirm its setting, the faults that set it are violated.
    ///
    /// The table is not locked while waiting, so leases are still renewed and other faults end on time.
    pub(crate) async fn confirm_settings(&self, nodes: &[String]) {
        let mut awaited: BTreeMap<&String, (SentSetting, Reports)> = {
            let entries = self.entries.lock().await;
            let given = |node| entries.given.get(node).copied().filter(|given| given.process.must_confirm());
            nodes.iter().filter_map(|node| Some((node, (given(node)?, Reports::default())))).collect()
        };
        let mut losses = BTreeMap::new();
        let deadline = Instant::now() + LIMIT;
        while !awaited.is_empty() && Instant::now() < deadline {
            sleep(POLL).await;
            let Observed { nodes: statuses, settings, .. } = self.backend.observe().await;
            let (statuses, read) = match (statuses, settings) {
                (Ok(statuses), Ok(read)) => (statuses, read),
                (Err(error), _) | (_, Err(error)) => {
                    tracing::warn!(%error, "cannot read the settings of the nodes");
                    continue;
                }
            };
            awaited.retain(|node, (given, reports)| {
                let progress =
                    reports.see(statuses.iter().find(|status| status.name == **node), read.get(*node));
                if let Progress::Lost(report) = progress {
                    losses.insert((*node).clone(), given.describe_loss(node, report));
                }
                progress == Progress::Awaited
            });
        }
        for node in awaited.into_keys() {
            let what = format!(
                "{node} did not report its setting within {} s before it was paused or stopped, \
                 so there is no evidence that it still had the setting",
                LIMIT.as_secs()
            );
            losses.insert(node.clone(), what);
        }
        let mut entries = self.entries.lock().await;
        // Drop the losses that no current fault relates to, or they would count against the next fault.
        losses.retain(|node, _| entries.given.contains_key(node));
        entries.losses.extend(losses);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{NodeReport, ProcessFault};

    use super::*;
    use crate::faults::settings::tests::status;

    fn report(time_ms: u64, offset_ms: i64, strayed: bool) -> SettingSeen {
        let setting = Some(Setting { offset_ms, ..Setting::default() });
        SettingSeen::new(NodeReport { offset_ms, time_ms, setting, ..NodeReport::default() }, strayed)
    }

    #[test]
    fn only_an_answer_to_a_later_call_confirms_a_setting() {
        let mut reports = Reports::default();
        for time_ms in [Some(100), Some(100), None, Some(100), Some(200), Some(200)] {
            let report = time_ms.map(|time_ms| report(time_ms, 2_000, false));
            assert_eq!(reports.see(Some(&status()), report.as_ref()), Progress::Awaited, "{time_ms:?}");
        }
        assert_eq!(reports.see(Some(&status()), Some(&report(300, 2_000, false))), Progress::Confirmed);
    }

    #[test]
    fn a_loss_counts_at_once_and_nothing_is_awaited_that_cannot_come() {
        let reset = report(100, 0, true);
        assert_eq!(Reports::default().see(Some(&status()), Some(&reset)), Progress::Lost(&reset));
        let paused = NodeStatus { suspension: Some(ProcessFault::Paused), ..status() };
        assert_eq!(Reports::default().see(Some(&paused), None), Progress::Confirmed);
        assert_eq!(
            Reports::default().see(Some(&status()), Some(&report(100, 0, false))),
            Progress::Confirmed
        );
    }
}
