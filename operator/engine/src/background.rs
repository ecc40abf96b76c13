//! Makes a testnet's background calls at their rates, and counts them for the report.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use netsplit_chain_api::Background;
use netsplit_observe::{NodeView, Observer};
use netsplit_outcome::{BackgroundCalls, RunOutcome};
use netsplit_plan::experiment::{Observed, State};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at};

use crate::{
    Session,
    collectors::{Collector, Snapshot},
    load::LoadHeights,
};

/// The maximum number of open calls of one kind to one node. A turn is skipped if no node has room.
const CALLS_PER_NODE: usize = 4;
/// The interval at which the list of the nodes that answer is updated.
const REFRESH: Duration = Duration::from_millis(250);
/// The number of blocks that stay although they have been read. A stream reads the block below its next one again.
const KEPT_BLOCKS: u64 = 2;

/// The calls since the testnet started, by name.
#[derive(Clone, Default)]
pub(crate) struct Counts(Arc<Mutex<BTreeMap<String, BackgroundCalls>>>);

/// Returns the height up to which no stream, load or check needs a block. A node that is down has to be read from where
/// it stopped, and a call to one node may remove the blocks of all.
fn disposable_height(views: &[NodeView], needed_by_load: Option<u64>) -> u64 {
    let read = views.iter().map(|view| view.final_height).chain(needed_by_load);
    read.min().unwrap_or(0).saturating_sub(KEPT_BLOCKS)
}

/// Makes one kind of call for as long as the future is polled.
pub(crate) async fn run(kind: Background, observer: Arc<Observer>, load: LoadHeights, counts: Counts) {
    counts.0.lock().entry(kind.name.clone()).or_default();
    let mut turns = interval_at(Instant::now() + kind.every, kind.every);
    turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut refreshes = interval(REFRESH);
    refreshes.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut nodes = kind.nodes.iter().copied().cycle();
    let mut answers = Vec::new();
    let mut open = BTreeMap::<usize, usize>::new();
    let mut calls = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = refreshes.tick() => {
                answers = observer.nodes().iter().map(|view| view.following && view.told_final_height > 0).collect();
            }
            _ = turns.tick() => {
                let has_room = |node: &usize| answers.get(*node) == Some(&true) && open.get(node) < Some(&CALLS_PER_NODE);
                let Some(node) = nodes.by_ref().take(kind.nodes.len()).find(has_room) else { continue };
                *open.entry(node).or_default() += 1;
                let height = if kind.removes_blocks { disposable_height(&observer.nodes(), load.lowest_needed()) } else { 0 };
                let caller = &kind.caller;
                calls.push(async move { (node, caller.call(node, height).await) });
            }
            Some((node, ended)) = calls.next() => {
                *open.entry(node).or_insert(1) -= 1;
                if let (Some(ended), Some(count)) = (ended, counts.0.lock().get_mut(&kind.name)) {
                    count.calls += 1;
                    if let Err(error) = ended {
                        count.errors += 1;
                        count.last_error = Some(error.with_causes());
                    }
                }
            }
        }
    }
}

/// Reports the calls that have ended during a run. It holds the counts from the run's start.
#[derive(Default)]
pub(crate) struct CallsOfRun(Option<BTreeMap<String, BackgroundCalls>>);

impl Collector for CallsOfRun {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, _: &mut Observed) {
        self.0.get_or_insert_with(|| snapshot.session.background.0.lock().clone());
    }

    fn report(&self, session: &Session, outcome: &mut RunOutcome) {
        outcome.background = session.background.0.lock().clone();
        for (name, before) in self.0.iter().flatten() {
            let Some(now) = outcome.background.get_mut(name) else { continue };
            now.calls -= before.calls;
            now.errors -= before.errors;
            now.last_error.take_if(|_| now.errors == 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_block_is_disposable_that_the_slowest_stream_or_the_load_still_needs() {
        let views = [90, 40].map(|final_height| NodeView { final_height, ..NodeView::default() });
        let heights = [None, Some(70), Some(12), Some(0)].map(|load| disposable_height(&views, load));
        assert_eq!(heights, [38, 38, 10, 0]);
    }
}
