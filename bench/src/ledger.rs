//! Compares the throughput of contract calls and trades with that of transfers, on four validators that are
//! offered more than they can process. Each figure comes from one run.

use anyhow::{Result, ensure};

use crate::harness::{Harness, SATURATING, read};
use crate::report::{Goal, Row, progress};

pub fn rows(harness: &Harness) -> [Row; 2] {
    [
        ("calls of a counter (baseline: transfers)", 0.6, ["mix: {transfers: 1}", "mix: {calls: 1}"]),
        // The goal leaves a margin, because two identical runs differ by a tenth.
        (
            "fills among 10,000 open offers (baseline: among 10)",
            0.9,
            ["mix: {trades: 1}", "mix: {trades: 1}, offers: 10000"],
        ),
    ]
    .map(|(measure, share, loads)| {
        progress(measure);
        let rates = rate(harness, loads[0]).and_then(|baseline| Ok((baseline, rate(harness, loads[1])?)));
        let baseline = rates.as_ref().ok().map(|rates| rates.0);
        Row {
            baseline,
            ..Row::once(
                measure,
                "/s",
                Goal::AtLeast,
                share * baseline.unwrap_or(0.0),
                rates.as_ref().map(|rates| rates.1),
            )
        }
    })
}

fn rate(harness: &Harness, load: &str) -> Result<f64> {
    let testnet = harness.up_with(4, 0, "100ms", &format!("load: {{{load}}}"))?;
    let rate = testnet.load(SATURATING, 15)?.committed_per_second;
    let [failed] = read(&testnet.metrics_addresses()?, ["netsplit_chain_failed_transactions_total"])?;
    ensure!(failed == 0.0, "{failed} transactions have failed");
    Ok(rate)
}
