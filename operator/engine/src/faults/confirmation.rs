//! Reads a node's setting once more before the node is paused or ended.
//!
//! A process that is held answers no more, and its successor is given the setting again. So only an answer from just
//! before the hold shows that the process kept its setting until then.

use std::{collections::BTreeMap, time::Duration};

use netsplit_backend::{NodeStatus, Observed, Setting, SettingSeen};
use tokio::time::{Instant, sleep};

use super::{
    FaultTable,
    settings::{Given, is_up},
};

/// A node that has just been resumed needs about a second to be connected again. The rest is for a busy host, and
/// leaves time to apply the fault.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(25);
/// The report that is known at first, the answer to a call that may have been in flight, and one to a later call.
const REPORTS: u32 = 3;

/// Counts the different reports of one node. The node's time tells them apart.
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
            // It was confirmed before an earlier hold, or it has exited, which is judged by itself.
            _ if !status.is_some_and(is_up) => return Progress::Confirmed,
            None => return Progress::Awaited,
            Some(report) => report,
        };
        let time_ms = report.node.time_ms;
        self.count += u32::from(std::mem::replace(&mut self.last_time_ms, time_ms) != time_ms);
        // A node is no longer read once its setting is removed, and agents of earlier releases report no time.
        if self.count >= REPORTS || report.setting() == Setting::default() || time_ms == 0 {
            Progress::Confirmed
        } else {
            Progress::Awaited
        }
    }
}

impl FaultTable {
    /// To be called before these nodes are paused or ended. The faults that have set something in a node are violated
    /// unless it confirms that. The table is not locked meanwhile, so leases are renewed and other faults end on time.
    pub(crate) async fn confirm_settings(&self, nodes: &[String]) {
        let mut awaited: BTreeMap<&String, (Given, Reports)> = {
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
                "{node} did not report its setting within {} s before it was paused or ended, so nothing shows that it \
                 still had it",
                LIMIT.as_secs()
            );
            losses.insert(node.clone(), what);
        }
        let mut entries = self.entries.lock().await;
        // Without a fault that it is about, a loss would be held against the next one.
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
        SettingSeen::new(NodeReport { offset_ms, time_ms, ..NodeReport::default() }, strayed)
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
        for last in [report(100, 0, false), report(0, 2_000, false)] {
            assert_eq!(Reports::default().see(Some(&status()), Some(&last)), Progress::Confirmed);
        }
    }
}
