//! Runs one load from start to end. It waits for the nonces and a block stream, issues credit by the clock,
//! closes the lanes, and waits for the transfers in flight.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use netsplit_chain_api::{ChainClient, LoadSource};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};

use super::LoadConfig;
use super::follower::follow;
use super::gate::Gate;
use super::lane::Lane;
use super::report::{Dropped, LoadReport};
use super::sender::{Maker, SenderLane};
use super::sequenced::Sequencer;
use super::tracker::Tracker;

/// The interval at which lanes get credit. A batch covers about this much time.
const TICK: Duration = Duration::from_millis(10);
/// The interval at which the live report is updated, in ticks.
const PUBLISH_TICKS: u64 = 25;
/// The interval at which the tracker forgets late transfers, in ticks.
const CLEAN_TICKS: u64 = 100;
/// The longest time to wait for the nonces and a block stream before the clock starts anyway.
const READY_LIMIT: Duration = Duration::from_secs(3);
/// A load with a duration gives up if its setup on the chain is not final within this time, or within
/// [`PREPARE_SETTLES`] times its settle time if that is longer. Some setup steps have to wait for earlier
/// ones.
const PREPARE_LIMIT: Duration = Duration::from_mins(1);
const PREPARE_SETTLES: u32 = 3;
/// The longest time to wait for the lanes to use up their remaining credit.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// Runs until the duration is over or `stopped` becomes true, and returns the final report.
pub(super) async fn run(
    config: LoadConfig,
    source: LoadSource,
    tracker: Arc<Tracker>,
    mut stopped: watch::Receiver<bool>,
    publish: watch::Sender<LoadReport>,
) -> LoadReport {
    let patience =
        config.duration.map_or(Duration::MAX, |_| PREPARE_LIMIT.max(PREPARE_SETTLES * config.settle));
    tokio::select! {
        prepared = timeout(patience, prepare(&source)) => if prepared.is_err() {
            let offered = due(config.rate, config.duration.unwrap_or_default());
            tracker.count(|counters| counters.drop_credit(Dropped::NotSetUp, offered));
            return tracker.report(offered, Duration::ZERO);
        },
        _ = stopped.wait_for(|stop| *stop) => return tracker.report(0, Duration::ZERO),
    }
    // Both `JoinSet`s abort their tasks when they go out of scope, so also when this future is dropped.
    let mut follower = JoinSet::new();
    let (open, mut opened) = watch::channel(false);
    let followed = match &source {
        LoadSource::Signed { nodes, .. } => {
            nodes.iter().map(|node| Arc::clone(node) as Arc<dyn ChainClient>).collect()
        }
        LoadSource::Sent { followed, .. } | LoadSource::Sequenced { followed, .. } => followed.clone(),
    };
    follower.spawn(follow(Arc::clone(&tracker), followed, open));
    let gates: Vec<Arc<Gate>> = (0..source.lanes()).map(|_| Arc::default()).collect();
    let mut lanes = start_lanes(&config, &source, &tracker, &gates);

    let ready = async {
        // The follower only ends with this function, so the channel cannot close.
        let follower_ready = opened.wait_for(|open| *open).await.is_ok();
        for gate in &gates {
            gate.ready().await;
        }
        follower_ready
    };
    tokio::select! {
        result = timeout(READY_LIMIT, ready) => if result.is_err() {
            tracing::warn!("starting the load although some nodes do not answer");
        },
        _ = stopped.wait_for(|stop| *stop) => return tracker.report(0, Duration::ZERO),
    }

    let ahead = due(config.rate, config.duration.unwrap_or_default());
    if let Some(signer) = &tracker.signer {
        signer.sign_ahead(ahead, |account| tracker.confirmed(account)).await;
    }
    let (offered, ran) = pace(&config, &tracker, &gates, &mut stopped, &publish).await;

    for gate in &gates {
        gate.close();
    }
    let deadline = Instant::now() + CLOSE_LIMIT;
    while let Ok(Some(ended)) = timeout_at(deadline, lanes.join_next()).await {
        if let Err(error) = ended {
            tracing::error!(%error, "a lane of the load generator panicked");
        }
    }
    lanes.shutdown().await;
    for gate in &gates {
        let unused = gate.take_credit();
        tracker.count(|counters| counters.drop_credit(Dropped::Behind, unused));
    }

    let deadline = Instant::now() + config.settle;
    let mut ticks = interval(TICK);
    for tick in 1_u64.. {
        if tracker.outstanding() == 0 || Instant::now() >= deadline {
            break;
        }
        if tick % PUBLISH_TICKS == 0 {
            publish.send_replace(tracker.report(offered, ran));
        }
        ticks.tick().await;
    }
    let report = tracker.report(offered, ran);
    publish.send_replace(report.clone());
    report
}

fn start_lanes(
    config: &LoadConfig,
    source: &LoadSource,
    tracker: &Arc<Tracker>,
    gates: &[Arc<Gate>],
) -> JoinSet<()> {
    let mut lanes = JoinSet::new();
    let rate = f64::from(config.rate) / gates.len() as f64;
    for (number, gate) in gates.iter().cloned().enumerate() {
        let accounts = (number..source.accounts()).step_by(gates.len());
        let tracker = Arc::clone(tracker);
        let maker = match source {
            LoadSource::Signed { wallet, nodes } => {
                let node = Arc::clone(&nodes[number]);
                lanes.spawn(
                    Lane::new(node, Arc::clone(wallet), tracker, gate, accounts, rate, config.max_in_flight)
                        .run(),
                );
                continue;
            }
            LoadSource::Sent { senders, .. } => Maker::Node(Arc::clone(&senders[number])),
            LoadSource::Sequenced { nodes, .. } => Maker::Sequencer(Sequencer::new(
                Arc::clone(&nodes[number]),
                Arc::clone(&tracker),
                accounts.clone(),
            )),
        };
        let max_in_flight = source.accounts() * config.max_in_flight as usize;
        lanes.spawn(
            SenderLane { maker, tracker, gate, accounts: accounts.collect(), rate, max_in_flight }.run(),
        );
    }
    lanes
}

async fn prepare(source: &LoadSource) {
    let mut starting: FuturesUnordered<_> = match source {
        LoadSource::Sequenced { nodes, .. } => nodes.iter().map(|node| node.until_started()).collect(),
        LoadSource::Sent { senders, .. } => senders.iter().map(|node| node.until_prepared()).collect(),
        LoadSource::Signed { .. } => FuturesUnordered::new(),
    };
    // A transfer that is due before the first blocks could only fail. A node that is down must not keep the
    // load from the others.
    starting.next().await;
    if timeout(READY_LIMIT, starting.count()).await.is_err() {
        tracing::warn!("starting the load although some nodes lack the first blocks");
    }
    let LoadSource::Signed { wallet, nodes: clients } = source else { return };
    for client in clients.iter().cycle() {
        match wallet.prepare(client.as_ref()).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "the load is not prepared yet"),
        }
        tokio::time::sleep(20 * TICK).await;
    }
}

/// Issues credit by the clock, so that the total is always the rate times the elapsed time, even if ticks are
/// late. Returns the number of offered transfers and how long the load ran.
async fn pace(
    config: &LoadConfig,
    tracker: &Tracker,
    gates: &[Arc<Gate>],
    stopped: &mut watch::Receiver<bool>,
    publish: &watch::Sender<LoadReport>,
) -> (u64, Duration) {
    let start = tracker.start();
    let mut offered = 0;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for tick in 1_u64.. {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stopped.wait_for(|stop| *stop) => break,
        }
        let elapsed = start.elapsed();
        let ran = config.duration.map_or(elapsed, |limit| elapsed.min(limit));
        let due = due(config.rate, ran);
        share(offered, due, gates);
        offered = due;
        if tick % CLEAN_TICKS == 0 {
            tracker.forget_late();
        }
        if tick % PUBLISH_TICKS == 0 {
            publish.send_replace(tracker.report(offered, ran));
        }
        if config.duration.is_some_and(|limit| elapsed >= limit) {
            return (offered, ran);
        }
    }
    (offered, start.elapsed())
}

/// Returns the number of transfers that are due after `elapsed`.
fn due(rate: u32, elapsed: Duration) -> u64 {
    (u128::from(rate) * elapsed.as_nanos() / 1_000_000_000) as u64
}

/// Distributes the transfers numbered `from..to` among the gates, round-robin.
fn share(from: u64, to: u64, gates: &[Arc<Gate>]) {
    let count = gates.len() as u64;
    for (number, gate) in (0..count).zip(gates) {
        // Counts the numbers in `0..n` that are congruent to `number` modulo `count`.
        let up_to = |n: u64| (n + count - 1 - number) / count;
        gate.give(up_to(to) - up_to(from));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_follows_the_clock_and_not_the_ticks() {
        assert_eq!(due(3, Duration::from_millis(333)), 0);
        assert_eq!(due(3, Duration::from_millis(334)), 1);
        assert_eq!(due(1000, Duration::from_hours(1)), 3_600_000);
    }

    #[test]
    fn credit_is_shared_in_turn_without_loss() {
        let gates: Vec<_> = (0..3).map(|_| Arc::new(Gate::default())).collect();
        let mut before = 0;
        for after in [1, 1, 2, 7, 20] {
            share(before, after, &gates);
            before = after;
        }
        let given: Vec<_> = gates.iter().map(|gate| gate.take_credit()).collect();
        assert_eq!(given, [7, 7, 6]);
    }
}
