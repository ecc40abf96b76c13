//! Measures what `spec.interpose` costs. Each round runs a new testnet without it and another with it, and
//! gives one ratio.

use std::{
    hint::black_box,
    io::Write as _,
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::{
    etcd::Client,
    harness::{Harness, Testnet, unix_ms},
    netns::run_in_namespace,
    report::{Goal, Row, progress},
};

/// The subcommand that must call [`time_the_clock`].
pub const CLOCK_COMMAND: &str = "__time-the-clock";
const ETCD_CLIENTS: usize = 16;
const POINTS: usize = 20;
/// One etcd member. With the bundled chain, netsplit would read back every write, and that work would hide a
/// part of the cost.
const ETCD: &str = r#"chain: {name: lone-etcd}
---
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: lone-etcd}
spec:
  ports: {api: 2379}
  command: etcd --data-dir data/db --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
  produce: "post('/v3/kv/put', {'key': 'block' | base64})"
  height: "post('/v3/kv/range', {'key': 'block' | base64}).kvs | default([]) | map(attribute='version') | map('number') | sum"
  block: {get: "get('/version')", id: it.etcdserver ~ height}"#;

pub fn rows(harness: &Harness, rounds: usize, seconds: u64) -> [Row; 4] {
    let row =
        |what: &str, goal, to_reach| Row::new(&format!("`interpose` on/off: {what}"), "x", goal, to_reach);
    [
        compare(row("writes/s of one etcd member", Goal::AtLeast, 0.7), rounds, |is_on| {
            writes_a_second(&start_etcd(harness, is_on, "")?, Duration::from_secs(seconds) / 2)
        }),
        compare(
            Row::new("writes/s of that member, 20 crash points armed / none", "x", Goal::AtLeast, 0.95),
            rounds,
            |is_on| {
                writes_during_a_run(harness, if is_on { POINTS } else { 0 }, Duration::from_secs(seconds) / 2)
            },
        ),
        compare(row("transfers/s of 4 validators", Goal::AtLeast, 0.7), rounds, |is_on| {
            // The built-in node shifts its clock itself.
            let interpose = if is_on { "interpose: {disk: true}" } else { "" };
            Ok(harness.up_with(4, 0, "100ms", interpose)?.saturate(seconds)?.per_second)
        }),
        compare(row("time to read the clock, shifted", Goal::AtMost, 1.5), rounds, |is_on| {
            nanoseconds_a_reading(harness, is_on)
        }),
    ]
}

fn compare(row: Row, rounds: usize, measure: impl Fn(bool) -> Result<f64>) -> Row {
    progress(&row.measure);
    let round = |_| -> Result<f64> {
        let off = measure(false)?;
        let on = measure(true)?;
        eprintln!("{off:.1} off, {on:.1} on");
        ensure!(off > 0.0, "nothing was measured without `interpose`");
        Ok(on / off)
    };
    match (0..rounds).map(round).collect() {
        Ok(ratios) => row.median_of(ratios),
        Err(error) => row.failed(&error),
    }
}

fn start_etcd<'a>(harness: &'a Harness, is_on: bool, sidecar: &str) -> Result<Testnet<'a>> {
    let interpose = if is_on { "interpose: {disk: true, clock: true}" } else { "" };
    harness.launch(
        "bft: {blockTime: 200ms}",
        "{name: member}",
        &format!("{interpose}\n  {ETCD}\n  sidecars: [{sidecar}]"),
    )
}

/// Writes from inside the node's network namespace, because forwarding the port would hide a part of the cost.
fn writes_a_second(testnet: &Testnet<'_>, duration: Duration) -> Result<f64> {
    let pid = *testnet.pids()?.first().context("the testnet has no nodes")?;
    let writes: u64 = run_in_namespace(pid, move || {
        let end = Instant::now() + duration;
        let clients = [(); ETCD_CLIENTS].map(|()| thread::spawn(move || write_until(end)));
        clients.into_iter().map(|client| client.join().map_err(|_| anyhow!("a client panicked"))?).sum()
    })?;
    Ok(writes as f64 / duration.as_secs_f64())
}

/// Measures while a run waits for points that never come. They are for writes and syncs, so that etcd's most frequent
/// calls are compared with their patterns.
fn writes_during_a_run(harness: &Harness, points: usize, duration: Duration) -> Result<f64> {
    const LEAD: Duration = Duration::from_secs(1);
    let testnet = start_etcd(harness, true, "")?;
    let ends_ms = (duration + 2 * LEAD).as_millis();
    let point = |n: usize| {
        let call = ["write", "sync"][n % 2];
        format!(
            "{{kill: [member], for: 1s, before: {{call: {call}, path: 'data/*/*.never{n}', within: {ends_ms}ms}}}}"
        )
    };
    let timed = format!("{{at: {ends_ms}ms, for: 1s, pause: [member]}}");
    let faults: Vec<String> = (0..points).map(point).chain([timed]).collect();
    thread::scope(|scope| {
        let run = scope.spawn(|| testnet.experiment(&format!("faults: [{}]", faults.join(", "))));
        thread::sleep(LEAD);
        let writes = writes_a_second(&testnet, duration)?;
        ensure!(!run.is_finished(), "the run has ended before the measurement");
        let has_passed = run.join().map_err(|_| anyhow!("the run panicked"))?.is_ok();
        ensure!(has_passed == (points == 0), "only the points that never come may make the run Invalid");
        Ok(writes)
    })
}

/// Sends one write at a time, and returns how many etcd has acknowledged.
fn write_until(end: Instant) -> Result<u64> {
    let mut client = Client::connect(2379)?;
    let mut writes = 0;
    while Instant::now() < end {
        client.put()?;
        writes += 1;
    }
    Ok(writes)
}

/// Returns the figure of the fastest batch, because other processes can only make a batch slower.
fn nanoseconds_a_reading(harness: &Harness, is_shifted: bool) -> Result<f64> {
    let command =
        serde_json::to_string(&format!("'{}' {CLOCK_COMMAND}", std::env::current_exe()?.display()))?;
    let testnet = start_etcd(harness, is_shifted, &format!("{{name: timer, command: {command}}}"))?;
    testnet.experiment(if is_shifted {
        "settle: 0s, faults: [{at: 0s, for: 2s, clock: [member], offset: 1h}]"
    } else {
        "baseline: 1s, settle: 1s, expect: [log: {never: panicked}]"
    })?;
    let log = testnet.run(&["logs", "member-0", "--process", "timer", "-n", "1000"])?.stdout;
    let mut batches: Vec<(f64, u64)> =
        serde_json::Deserializer::from_slice(&log).into_iter().collect::<Result<_, _>>()?;
    batches.retain(|(_, at_ms)| (*at_ms > unix_ms()) == is_shifted);
    batches.into_iter().map(|(nanoseconds, _)| nanoseconds).reduce(f64::min).context("no batch was timed")
}

/// Reads the clock in batches. For each, it prints the nanoseconds per reading, and the lower of the Unix times
/// before and after the batch.
pub fn time_the_clock() -> Result<()> {
    const READINGS: u32 = 50_000;
    loop {
        let began_ms = unix_ms();
        let began = Instant::now();
        for _ in 0..READINGS {
            black_box(SystemTime::now());
        }
        let nanoseconds = began.elapsed().as_secs_f64() * 1e9 / f64::from(READINGS);
        writeln!(std::io::stdout(), "[{nanoseconds}, {}]", began_ms.min(unix_ms()))?;
        thread::sleep(Duration::from_millis(20));
    }
}
