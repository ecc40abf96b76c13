//! Finds the highest rate that four validators sustain. The built-in chain and CometBFT are measured
//! alternately, with the same load generator.
//!
//! Each step uses a new testnet. Its requests are prepared before the measurement starts, and are sent on a
//! fixed schedule over one connection to each node. The number of final transactions is read from a node's
//! own counter.

mod builtin;
mod cometbft;

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use tokio::time::{Instant, sleep_until, timeout_at};

use self::builtin::Builtin;
use crate::cometbft::CometBft;
use crate::harness::{Harness, Testnet, read};
use crate::report::{Goal, Row, progress, quantile};

const NODES: usize = 4;
const CONSENSUS: &str = "bft: {blockTime: 100ms}";
/// The number of transactions in one request.
const BATCH: usize = 50;
/// A rate is sustained if this share of the offered transactions is final [`SETTLE`] after the last request
/// was due.
const SUSTAINED: f64 = 0.99;
const SETTLE: Duration = Duration::from_secs(2);
/// The rate of step 0, in transactions per second. The rate doubles every four steps.
const LOWEST_RATE: f64 = 500.0;
const STEPS_TO_DOUBLE: u32 = 4;
const FIRST_STEP: u32 = 3 * STEPS_TO_DOUBLE;

/// The interface through which the load generator drives a chain.
trait ComparedChain {
    const NAME: &str;
    /// The series that counts final transactions.
    const COUNTER: &str;
    type Request;
    type Connection;

    fn launch<'a>(&self, harness: &'a Harness) -> Result<Testnet<'a>>;

    /// Prepares the requests for one node, each with [`BATCH`] transactions.
    fn prepare(&self, node: usize, requests: usize) -> Vec<Self::Request>;

    async fn connect(address: &str) -> Result<Self::Connection>;

    /// Sends a request. It is not an error if the node refuses a transaction, which then simply never becomes
    /// final.
    async fn send(connection: &mut Self::Connection, request: Self::Request) -> Result<()>;
}

/// A step that a chain has sustained.
#[derive(Clone, Copy, Debug)]
struct Sustained {
    step: u32,
    /// The processor time per transaction of all nodes together, in microseconds.
    micros: f64,
}

fn rate_of(step: u32) -> f64 {
    (LOWEST_RATE * (f64::from(step) / f64::from(STEPS_TO_DOUBLE)).exp2()).round()
}

pub async fn rows(harness: &Harness, rounds: usize, lasts: Duration) -> Vec<Row> {
    let name = |what: &str| format!("{what}, 4 validators (baseline: CometBFT's best)");
    let rate = Row::new(&name("highest sustained rate"), "/s", Goal::AtLeast, 0.0);
    let cost = Row::new(&name("processor time of a transaction there"), "us", Goal::AtMost, 0.0);
    let [ours, theirs] = match run_alternately(harness, rounds, lasts).await {
        Ok(both) => both,
        Err(error) => return vec![rate.failed(&error), cost.failed(&error)],
    };
    let rates = |all: &[Sustained]| all.iter().map(|one| rate_of(one.step)).collect::<Vec<_>>();
    let costs = |all: &[Sustained]| all.iter().map(|one| one.micros.round()).collect::<Vec<_>>();
    for (name, all) in [(Builtin::NAME, &ours), (CometBft::NAME, &theirs)] {
        eprintln!("{name} by round: {:?} a second, {:?} us each", rates(all), costs(all));
    }
    let against = |row: Row, baseline: Option<f64>, factor: f64| Row {
        baseline,
        to_reach: factor * baseline.unwrap_or_default(),
        beats_baseline: true,
        ..row
    };
    vec![
        against(rate, quantile(&rates(&theirs), 1.0), 1.5).median_of(rates(&ours)),
        against(cost, quantile(&costs(&theirs), 0.0), 1.0).median_of(costs(&ours)),
    ]
}

async fn run_alternately(harness: &Harness, rounds: usize, lasts: Duration) -> Result<[Vec<Sustained>; 2]> {
    let builtin = Builtin::new(harness)?;
    let cometbft = CometBft::build(&cometbft::CHANGES)?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..rounds {
        ours.push(highest(ours.last(), async |step| offer(harness, &builtin, step, lasts).await).await?);
        theirs.push(highest(theirs.last(), async |step| offer(harness, &cometbft, step, lasts).await).await?);
    }
    Ok([ours, theirs])
}

/// Finds a step that the chain sustains while it does not sustain the next one. The first round searches in
/// long strides, and later rounds begin at the previous result.
async fn highest(
    before: Option<&Sustained>,
    offer: impl AsyncFn(u32) -> Result<Option<Sustained>>,
) -> Result<Sustained> {
    let stride = if before.is_some() { 1 } else { STEPS_TO_DOUBLE };
    let mut step = before.map_or(FIRST_STEP, |before| before.step);
    let mut best = None;
    let mut missed = None;
    loop {
        match offer(step).await? {
            Some(sustained) => best = Some(sustained),
            None => missed = Some(step),
        }
        step = match (best, missed) {
            (Some(best), Some(missed)) if missed == best.step + 1 => return Ok(best),
            (Some(best), Some(missed)) => best.step.midpoint(missed),
            (Some(_), None) => step + stride,
            (None, _) => step.checked_sub(stride).context("not even the lowest rate is sustained")?,
        };
    }
}

async fn offer<C: ComparedChain>(
    harness: &Harness,
    chain: &C,
    step: u32,
    lasts: Duration,
) -> Result<Option<Sustained>> {
    let rate = rate_of(step);
    let pause = Duration::from_secs_f64((NODES * BATCH) as f64 / rate);
    let requests = lasts.div_duration_f64(pause) as usize;
    let prepared: Vec<_> = (0..NODES).map(|node| chain.prepare(node, requests)).collect();
    let testnet = chain.launch(harness)?;
    let metrics = testnet.metrics_addresses()?;
    let connections =
        try_join_all(testnet.api_addresses()?.iter().map(|address| C::connect(address))).await?;
    let used_before = testnet.processor_seconds()?;
    let began = Instant::now();
    let senders = connections.into_iter().zip(prepared).map(async |(mut connection, requests)| {
        for (number, request) in (0..).zip(requests) {
            sleep_until(began + pause * number).await;
            C::send(&mut connection, request).await?;
        }
        anyhow::Ok(())
    });
    let deadline = began + lasts + SETTLE;
    // Transactions that a node has not accepted by the deadline are missing from the count.
    if let Ok(Err(error)) = timeout_at(deadline, try_join_all(senders)).await {
        eprintln!("{} takes no more requests: {error:#}", C::NAME);
    }
    sleep_until(deadline).await;
    let [counted] = read(&metrics[..1], [C::COUNTER])?;
    let micros = (testnet.processor_seconds()? - used_before) * 1e6 / counted;
    let share = counted / (NODES * BATCH * requests) as f64;
    progress(&format!("{}, {rate}/s offered: {:.1} % final", C::NAME, 100.0 * share));
    Ok((share >= SUSTAINED).then_some(Sustained { step, micros }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_highest_step_is_found_from_above_and_from_below() {
        let at = |step| Sustained { step, micros: 0.0 };
        for limit in 0..30 {
            for before in [None, Some(&at(9))] {
                let found = highest(before, async |step| Ok((step <= limit).then(|| at(step)))).await;
                assert_eq!(found.unwrap().step, limit);
            }
        }
        assert!(highest(None, async |_| Ok(None)).await.is_err());
    }
}
