//! Measures the cost of running and observing declared chains. The node is this program itself, which starts
//! immediately and derives its height from the clock.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;

use crate::{
    harness::{self, Harness, Testnet, unix_ms},
    report::{Goal, Row, progress},
};

/// The subcommand that must call [`run_node`].
pub const NODE_COMMAND: &str = "__clock-node";
/// The block time. It is not a multiple of the observer's polling interval, so that blocks appear at all
/// points between two polls.
pub const BLOCK_MS: u64 = 473;
/// The environment variable that sets how many lines a node logs per second.
const LINES_VARIABLE: &str = "LINES_A_SECOND";
const LINES_A_SECOND: u32 = 1_000;
const MEASURING_TIME: Duration = Duration::from_secs(10);

pub fn rows(harness: &Harness) -> Vec<Row> {
    progress("declared chains");
    let mut rows = Vec::new();
    let up = Row::new("`up` of four declared nodes that start at once", "s", Goal::AtMost, 0.5);
    let ups: Result<Vec<f64>> =
        (0..5).map(|_| Ok(start_clock_nodes(harness, 4, "")?.up.as_secs_f64())).collect();
    rows.push(ups.map_or_else(|error| up.clone().failed(&error), |ups| up.clone().median_of(ups)));

    let seen =
        Row::new("from a block at a declared node to the observer, longest", "ms", Goal::AtMost, 100.0);
    rows.push(
        lags(harness)
            .map_or_else(|error| seen.clone().failed(&error), |lags| seen.clone().quantile_of(lags, 1.0)),
    );

    let many = start_clock_nodes(harness, 50, "").and_then(|testnet| {
        cost(&testnet, || {
            sleep(MEASURING_TIME);
            Ok(())
        })
    });
    let of = |figure: fn(&Cost) -> f64| many.as_ref().map(figure);
    rows.push(Row::once(
        "observing 50 declared nodes",
        "% of a core",
        Goal::AtMost,
        10.0,
        of(|it| it.percent),
    ));
    rows.push(Row::once(
        "observing 50 declared nodes: memory (PSS)",
        "MiB",
        Goal::AtMost,
        50.0,
        of(|it| it.mib),
    ));
    rows
}

/// Measures a run that expects 50 heavily logging nodes never to log a pattern. The run has to pass, which
/// shows that no line was lost.
pub fn log_rows(harness: &Harness) -> Vec<Row> {
    progress("logs");
    let followed = start_clock_nodes(harness, 50, &format!("env: {{{LINES_VARIABLE}: '{LINES_A_SECOND}'}}"))
        .and_then(|testnet| {
            let before = cost(&testnet, || {
                sleep(MEASURING_TIME);
                Ok(())
            })?;
            let expect = r"[log: {never: '(?i)panic|\bERROR\b|fatal'}]";
            let during = cost(&testnet, || {
                testnet.experiment(&format!("baseline: 1s, settle: 30s, expect: {expect}"))
            })?;
            Ok(Cost { percent: during.percent - before.percent, mib: during.mib - before.mib })
        });
    let measure = "a run with `log` on 50 nodes at 1,000 lines/s each, beyond observing them";
    vec![
        Row::once(measure, "% of a core", Goal::AtMost, 20.0, followed.as_ref().map(|cost| cost.percent)),
        Row::once(
            "that run: further memory (PSS)",
            "MiB",
            Goal::AtMost,
            50.0,
            followed.as_ref().map(|cost| cost.mib),
        ),
    ]
}

fn group(nodes: usize) -> String {
    format!("{{name: n, role: validator, count: {nodes}}}")
}

/// Starts nodes whose Chain has `field` as a further line of its spec.
pub fn start_clock_nodes<'a>(harness: &'a Harness, nodes: usize, field: &str) -> Result<Testnet<'a>> {
    harness.launch(&format!("bft: {{blockTime: {BLOCK_MS}ms}}"), &group(nodes), &clock_chain(1, field)?)
}

/// Returns the last line of a Testnet's spec, followed by the Chain of nodes that are now at this height.
pub fn clock_chain(height: u64, field: &str) -> Result<String> {
    let program = std::env::current_exe()?;
    Ok(format!(
        "chain: {{name: clock}}\n---\napiVersion: netsplit.dev/v1alpha1\nkind: Chain\nmetadata: {{name: clock}}\nspec:\n  \
         command: \"'{}' {NODE_COMMAND} {}\"\n  {field}\n  height: get('/height')\n  block: {{id: \"get('/block/' ~ height)\"}}",
        program.display(),
        unix_ms() - height * BLOCK_MS
    ))
}

/// Returns, for each block, the milliseconds from its creation until the observer first requested it.
fn lags(harness: &Harness) -> Result<Vec<f64>> {
    let testnet = start_clock_nodes(harness, 4, "")?;
    let first = *testnet.metrics_addresses()?.first().context("the testnet has no nodes")?;
    let read = || -> Result<Vec<f64>> {
        Ok(serde_json::from_str(&netsplit_e2e::http_get(first, "/lags").context("a node does not answer")?)?)
    };
    let during_start = read()?.len();
    sleep(MEASURING_TIME);
    Ok(read()?.split_off(during_start))
}

/// The resource usage of the supervisor, which observes the nodes and sends the load.
pub struct Cost {
    pub percent: f64,
    mib: f64,
}

pub fn cost(testnet: &Testnet<'_>, during: impl FnOnce() -> Result<()>) -> Result<Cost> {
    let supervisor = testnet.supervisor()?;
    let before = harness::processor_seconds(supervisor)?;
    let began = Instant::now();
    during()?;
    let used = harness::processor_seconds(supervisor)? - before;
    Ok(Cost { percent: 100.0 * used / began.elapsed().as_secs_f64(), mib: harness::pss_mib(supervisor)? })
}

/// Runs a node whose block 0 was created at `genesis_ms`. The node has its own network namespace.
pub fn run_node(genesis_ms: &str) -> Result<()> {
    let genesis_ms = genesis_ms.parse()?;
    if let Ok(rate) = std::env::var(LINES_VARIABLE) {
        let rate = rate.parse()?;
        thread::spawn(move || write_logs(rate).inspect_err(|error| eprintln!("{error:#}")));
    }
    let listener = TcpListener::bind("0.0.0.0:26601")?;
    loop {
        let (stream, _) = listener.accept()?;
        thread::spawn(move || serve(&stream, genesis_ms).inspect_err(|error| eprintln!("{error:#}")));
    }
}

/// Logs lines of about 120 bytes at a constant rate.
fn write_logs(lines_a_second: u128) -> Result<()> {
    let began = Instant::now();
    let mut written = 0;
    loop {
        sleep(Duration::from_millis(20));
        let due = began.elapsed().as_millis() * lines_a_second / 1_000;
        let mut lines = Vec::new();
        for line in written..due {
            writeln!(
                lines,
                "{} INFO consensus: received a vote number={line} round=0 block={line:048x}",
                unix_ms()
            )?;
        }
        std::io::stdout().write_all(&lines)?;
        written = due;
    }
}

fn serve(mut stream: &TcpStream, genesis_ms: u64) -> Result<()> {
    /// The lag of each block in milliseconds, starting at height 1.
    static LAGS: Mutex<Vec<u64>> = Mutex::new(Vec::new());
    let mut path = String::new();
    let mut closes = false;
    for line in BufReader::new(stream).lines() {
        let line = line?;
        if let Some(request) = line.strip_prefix("GET ") {
            request.split(' ').next().unwrap_or_default().clone_into(&mut path);
        }
        closes |= line.ends_with("HTTP/1.0") || line.eq_ignore_ascii_case("connection: close");
        if !line.is_empty() {
            continue;
        }
        let age = unix_ms() - genesis_ms;
        let mut lags = LAGS.lock();
        let body = match path.strip_prefix("/block/") {
            Some(height) => {
                let height: u64 = height.parse()?;
                let known = lags.len().max(height as usize);
                lags.resize(known, age.saturating_sub(height * BLOCK_MS));
                format!("block-{height}")
            }
            None if path == "/lags" => format!("{lags:?}"),
            None => (age / BLOCK_MS).to_string(),
        };
        drop(lags);
        stream.write_all(
            format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
        )?;
        if closes {
            break;
        }
    }
    Ok(())
}
