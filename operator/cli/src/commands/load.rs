//! `netsplit load`: sends transfers to a running testnet.

use std::io::IsTerminal as _;

use anyhow::Result;
use futures::TryStreamExt as _;
use netsplit_control::progress::NOT_SENT;
use netsplit_load::MAX_RATE;
use netsplit_proto::control::{LatencyBar, LoadProgress, RunLoadRequest};
use netsplit_report::histogram;
use netsplit_spec::Feature;
use serde_json::{Value, json};

use super::screen;
use crate::{
    cli::LoadArgs,
    output,
    problem::{ChainFailed, Usage},
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &LoadArgs) -> Result<()> {
    if !(1..=u64::from(MAX_RATE)).contains(&args.rate.0) {
        return Err(Usage(format!("--rate must be between 1/s and {MAX_RATE}/s")).into());
    }
    let found = targets::find(target, args.name.name()).await?;
    if let Some(lack) = found.handle.current_spec().await?.capabilities().lack_of(Feature::Load) {
        return Err(Usage(format!("a load {lack}")).into());
    }
    let request = RunLoadRequest { rate: args.rate.0, for_ms: args.duration.0.as_millis() as u64 };
    let mut updates = found.handle.load(request).await?;
    let live = !args.json && std::io::stderr().is_terminal();
    let mut last = LoadProgress::default();
    while let Some(progress) = updates.try_next().await? {
        if live {
            let text = format!("{:>5.1} s  {}", progress.seconds, line(&progress));
            let width = screen::size(std::io::stderr()).map_or(usize::MAX, |(width, _)| width);
            output::replace_line(&text.chars().take(width).collect::<String>());
        }
        last = progress;
    }
    if live {
        eprintln!();
    }
    anyhow::ensure!(last.done, "the load stopped unexpectedly after {:.1} s", last.seconds);
    if args.json {
        println!("{:#}", json(&last));
    } else {
        println!("{}", line(&last));
        let bars: Vec<_> = last.latency_histogram.iter().map(|bar| (bar.up_to_ms, bar.count)).collect();
        print!("{}", histogram::line(&bars));
        if let Some(signing) = signing_line(&last) {
            println!("  {signing}");
        }
        for kind in &last.kinds {
            println!(
                "  {}: {} final, p50 {:.0} ms, p99 {:.0} ms",
                kind.name, kind.committed, kind.latency_p50_ms, kind.latency_p99_ms
            );
        }
        for (reason, count) in last.refused_by_reason.iter().filter(|(_, count)| **count > 0) {
            let refused = if reason.starts_with(NOT_SENT) { "" } else { "refused, " };
            println!("  {refused}{reason}: {count}");
        }
    }
    let was_sent = last.accepted + last.refused + last.committed + last.failed > 0;
    if !was_sent && last.offered > 0 {
        let mut reasons: Vec<&str> = last.refused_by_reason.keys().map(String::as_str).collect();
        reasons.sort_unstable();
        anyhow::bail!("no node accepted a transfer ({}): see `netsplit status`", reasons.join("; "));
    }
    if last.committed == 0 && last.failed > 0 {
        return Err(ChainFailed(format!("all {} transactions failed in their blocks", last.failed)).into());
    }
    if last.committed == 0 && last.offered > 0 {
        return Err(ChainFailed("no transfer was finalized".to_owned()).into());
    }
    Ok(())
}

/// Returns the processor time of signing, or `None` if netsplit signed nothing, as for a Chain with `send`.
fn signing_line(load: &LoadProgress) -> Option<String> {
    let (ahead, during) = (load.signing_ahead_seconds, load.signing_seconds);
    (ahead + during > 0.0)
        .then(|| format!("signing took {ahead:.2} s of CPU before the load, and {during:.2} s during it"))
}

/// Returns one line of figures. It includes latencies only once a transfer is final.
pub fn line(load: &LoadProgress) -> String {
    let unchecked = if load.signatures_checked { "" } else { "; no signature is checked" };
    let part =
        |count: u64, how: &str| if count > 0 { format!("{count} failed {how}, ") } else { String::new() };
    let failed = part(load.failed, "in their blocks") + &part(load.failed_as_intended, "as intended");
    let latency = if load.committed > 0 {
        format!(
            "; time to finality: p50 {:.0} ms, p90 {:.0} ms, p99 {:.0} ms, max {:.0} ms",
            load.latency_p50_ms, load.latency_p90_ms, load.latency_p99_ms, load.latency_max_ms
        )
    } else {
        String::new()
    };
    format!(
        "{} offered, {} accepted, {} refused, {failed}{} final ({:.0}/s){latency}{unchecked}",
        load.offered, load.accepted, load.refused, load.committed, load.committed_per_second
    )
}

pub fn json(load: &LoadProgress) -> Value {
    let bar = |bar: &LatencyBar| json!({ "upToMs": bar.up_to_ms, "count": bar.count });
    let mut all = json!({
        "seconds": load.seconds, "offered": load.offered, "accepted": load.accepted, "refused": load.refused,
        "refusedByReason": load.refused_by_reason, "committed": load.committed, "failed": load.failed,
        "committedPerSecond": load.committed_per_second,
        "latencyMs": {
            "p50": load.latency_p50_ms, "p90": load.latency_p90_ms, "p99": load.latency_p99_ms,
            "max": load.latency_max_ms,
        },
        "latencyHistogram": load.latency_histogram.iter().map(bar).collect::<Vec<_>>(),
        "signaturesChecked": load.signatures_checked,
        "signingAheadSeconds": load.signing_ahead_seconds,
        "signingSeconds": load.signing_seconds,
    });
    if load.failed_as_intended > 0 {
        all["failedAsIntended"] = load.failed_as_intended.into();
    }
    for kind in &load.kinds {
        all["kinds"][&kind.name] = json!({ "committed": kind.committed, "latencyMs": { "p50": kind.latency_p50_ms, "p99": kind.latency_p99_ms } });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intended_failures_are_shown_apart() {
        let load = LoadProgress { failed: 1, failed_as_intended: 8, ..LoadProgress::default() };
        assert!(
            line(&load).contains("1 failed in their blocks, 8 failed as intended, 0 final"),
            "{}",
            line(&load)
        );
        assert_eq!(json(&load)["failedAsIntended"], 8);
    }

    #[test]
    fn signing_is_mentioned_only_if_netsplit_signed_the_load() {
        let signed_by_the_chain = LoadProgress { signatures_checked: true, ..LoadProgress::default() };
        assert_eq!(signing_line(&signed_by_the_chain), None);
        let signed_ahead = LoadProgress { signing_ahead_seconds: 0.25, ..LoadProgress::default() };
        assert!(signing_line(&signed_ahead).unwrap().starts_with("signing took 0.25 s"));
    }

    #[test]
    fn latencies_are_shown_only_once_a_transfer_is_final() {
        let load = |committed| LoadProgress { committed, latency_p50_ms: 80.0, ..LoadProgress::default() };
        assert!(!line(&load(0)).contains("p50"));
        assert!(line(&load(1)).contains("; time to finality: p50 80 ms"));
    }
}
