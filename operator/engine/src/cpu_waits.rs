//! Measures whether nodes are able to work, while a run watches a silent node or a miss on an overloaded host.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use netsplit_backend::{Backend, CpuWait};
use netsplit_plan::experiment::{self, Observed, State};
use tokio::{sync::mpsc, task::JoinSet, time::sleep};

use crate::{
    Session,
    collectors::{Collector, Snapshot},
    probe::{Probe, probe},
};

const PAUSE: Duration = Duration::from_secs(1);

/// The accumulated wait of each node, by node name.
pub(crate) type Totals = BTreeMap<String, CpuWait>;

struct Sample {
    totals: Totals,
    /// The probe of each node, in the order of the plan's nodes.
    probes: Vec<Probe>,
}

#[derive(Default)]
pub(crate) struct CpuWaits {
    /// The receiver of the samples. Dropping it ends the measurement.
    samples: Option<mpsc::Receiver<Sample>>,
    before: Totals,
}

impl Collector for CpuWaits {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        if !state.is_watching() {
            *self = Self::default();
            return;
        }
        let samples = self.samples.get_or_insert_with(|| start(Arc::clone(snapshot.session)));
        let Ok(Sample { totals, probes }) = samples.try_recv() else { return };
        for (seen, probe) in observed.nodes.iter_mut().zip(probes) {
            seen.is_reachable = probe.is_reachable;
            seen.is_silent &= !probe.has_answered;
            seen.cpu_wait = growth(self.before.get(&seen.name), totals.get(&seen.name)).unwrap_or_default();
        }
        self.before = totals;
    }
}

/// Returns the increase between two samples, or `None` if a sample is missing or the totals have restarted at
/// zero.
pub(crate) fn growth(before: Option<&CpuWait>, now: Option<&CpuWait>) -> Option<experiment::CpuWait> {
    let (before, now) = before.zip(now)?;
    Some(experiment::CpuWait {
        measured_ms: now.measured_ms.checked_sub(before.measured_ms)?,
        waited_ms: now.waited_ms.checked_sub(before.waited_ms)?,
    })
}

pub(crate) async fn sample(backend: &dyn Backend) -> Option<Totals> {
    let totals = backend.cpu_waits().await;
    totals.inspect_err(|error| tracing::warn!(%error, "cannot measure whether nodes are starved")).ok()
}

fn start(session: Arc<Session>) -> mpsc::Receiver<Sample> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut calls: Vec<JoinSet<bool>> = session.plan.nodes.iter().map(|_| JoinSet::new()).collect();
        while let Ok(permit) = sender.reserve().await {
            let views = session.views();
            let nodes = session.plan.nodes.iter().zip(&views).zip(&mut calls);
            let probes = join_all(nodes.map(|((node, view), call)| probe(&session, node, view, call))).await;
            if let Some(totals) = sample(&*session.backend).await {
                permit.send(Sample { totals, probes });
            }
            sleep(PAUSE).await;
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_growth_between_two_samples_of_one_meter_counts() {
        let earlier = CpuWait { measured_ms: 5_000, waited_ms: 4_000 };
        let later = CpuWait { measured_ms: 6_000, waited_ms: 4_100 };
        let expected = experiment::CpuWait { measured_ms: 1_000, waited_ms: 100 };
        assert_eq!(growth(Some(&earlier), Some(&later)), Some(expected));
        assert_eq!(growth(None, Some(&later)), None);
        assert_eq!(growth(Some(&later), Some(&earlier)), None);
    }
}
