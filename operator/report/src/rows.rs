//! The tables and lines of a run that both the terminal and the page show.

use netsplit_outcome::{
    BackgroundCalls, Miner, Mining, ProcessOutcome, Ran, RunOutcome, short_digest, with_overlay,
};
use serde_json::Value;

const NEVER_MADE: &str =
    "not tested: it was never due, or would have removed blocks that a check such as `durability` needs";

/// Formats an amount of memory for a table. 0 means that it is not known.
pub fn mebibytes(bytes: u64) -> String {
    if bytes == 0 { "-".to_owned() } else { format!("{} MiB", bytes.div_ceil(1 << 20)) }
}

/// Returns a line with the processor time that netsplit spent on signing the load, or `None` if that time
/// would be shown as zero. netsplit signs nothing for a Chain with `send`.
pub fn cost_of_load(outcome: &RunOutcome) -> Option<String> {
    let load = outcome.load.as_ref()?;
    let signing = load["signingSeconds"].as_f64().filter(|seconds| *seconds > 0.005)?;
    Some(format!("signing the load took {signing:.2} s of CPU in {:.1} s", load["seconds"].as_f64()?))
}

pub const KIND_COLUMNS: [&str; 5] = ["KIND", ">FINAL", ">P50 MS", ">P90 MS", ">P99 MS"];

/// Returns a table row for each kind of transaction in a mixed load.
pub fn kinds(outcome: &RunOutcome) -> Vec<Vec<String>> {
    let kinds = outcome.load.iter().filter_map(|load| load["kinds"].as_object()).flatten();
    let numbers = |latency: &Value| {
        ["samples", "p50Ms", "p90Ms", "p99Ms"]
            .map(|key| format!("{:.0}", latency[key].as_f64().unwrap_or(0.0)))
    };
    kinds.map(|(kind, latency)| [kind.clone()].into_iter().chain(numbers(latency)).collect()).collect()
}

pub const BACKGROUND_COLUMNS: [&str; 4] = ["BACKGROUND", ">CALLS", ">ERRORS", "REMARK"];

/// Returns a table row for each kind of background call.
pub fn background(outcome: &RunOutcome) -> Vec<Vec<String>> {
    let row = |(name, BackgroundCalls { calls, errors, last_error }): (&String, &BackgroundCalls)| {
        let remark = match last_error {
            Some(error) => format!("last error: {error}"),
            None if *calls == 0 => NEVER_MADE.to_owned(),
            None => String::new(),
        };
        vec![name.clone(), calls.to_string(), errors.to_string(), remark]
    };
    outcome.background.iter().map(row).collect()
}

pub const PROCESS_COLUMNS: [&str; 3] = ["PROCESS", ">PEAK MEMORY", "LAST EXIT"];

/// Returns the rows below [`PROCESS_COLUMNS`].
pub fn processes(outcome: &RunOutcome) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for node in &outcome.nodes {
        for ProcessOutcome { name, peak_memory_bytes } in &node.processes {
            let mut exits =
                outcome.exits.iter().filter(|event| event.node == node.name).map(|event| &event.exit);
            let last = exits.rfind(|exit| exit.process == *name && exit.child_of.is_none());
            let status = last.map_or_default(|exit| exit.status.to_string());
            rows.push(vec![format!("{}/{name}", node.name), mebibytes(*peak_memory_bytes), status]);
        }
    }
    rows
}

pub const SOFTWARE_COLUMNS: [&str; 5] = ["NODES", ">FIRST AT", "VERSION", "RAN", "DIGEST"];

pub fn software(ran: &Ran) -> Vec<String> {
    let what = if ran.image.is_empty() {
        ran.program.clone()
    } else {
        format!("{} in {}", ran.program, with_overlay(&ran.image, &ran.overlay))
    };
    let sidecar = ran.sidecar.as_ref().map_or_default(|name| format!("{name} of "));
    vec![
        sidecar + &netsplit_backend::first_few(&ran.nodes, 8),
        format!("{:.1} s", ran.from_ms as f64 / 1_000.0),
        ran.version.clone(),
        format!("{what} {}", ran.options).trim_end().to_owned(),
        short_digest(&ran.digest).to_owned(),
    ]
}

pub const MINER_COLUMNS: [&str; 5] = ["MINER", ">HASHES", ">BLOCKS", ">WON", ">LOST"];

pub fn miners(mining: &Mining) -> Vec<Vec<String>> {
    let row = |miner: &Miner| {
        vec![
            miner.name.clone(),
            format!("{:.1}%", miner.hash_percent),
            format!("{:.1}%", miner.blocks_percent),
            miner.won.to_string(),
            miner.lost.to_string(),
        ]
    };
    mining.miners.iter().map(row).collect()
}
