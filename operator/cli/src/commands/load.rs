//! `netsplit load`: transfers by hand.

use std::io::IsTerminal as _;

use anyhow::Result;
use futures::TryStreamExt as _;
use netsplit_engine::histogram;
use netsplit_proto::control::{LatencyBar, LoadProgress, RunLoadRequest};
use netsplit_spec::Feature;
use netsplit_supervisor::progress::NOT_SENT;
use serde_json::{Value, json};

use super::screen;
use crate::{
    cli::LoadArgs,
    output,
    problem::{ChainFailed, Usage},
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &LoadArgs) -> Result<()> {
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
    anyhow::ensure!(last.done, "the load broke off after {:.1} s", last.seconds);
    if args.json {
        println!("{:#}", json(&last));
    } else {
        println!("{}", line(&last));
        let bars: Vec<_> = last.latency_histogram.iter().map(|bar| (bar.up_to_ms, bar.count)).collect();
        print!("{}", histogram::line(&bars));
        println!(
            "  signing took {:.2} s of CPU ahead, and {:.2} s beside the nodes",
            last.signing_ahead_seconds, last.signing_seconds
        );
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
        anyhow::bail!("no node took a transfer ({}): see `netsplit status`", reasons.join("; "));
    }
    if last.committed == 0 && last.failed > 0 {
        return Err(ChainFailed(format!("all {} transactions failed in their blocks", last.failed)).into());
    }
    if last.committed == 0 && last.offered > 0 {
        return Err(ChainFailed("no transfer was finalized".to_owned()).into());
    }
    Ok(())
}

/// One line of figures.
pub fn line(load: &LoadProgress) -> String {
    let unchecked = if load.signatures_checked { "" } else { "; no signature is checked" };
    let failed =
        if load.failed > 0 { format!("{} failed in their blocks, ", load.failed) } else { String::new() };
    format!(
        "{} offered, {} accepted, {} refused, {failed}{} final ({:.0}/s); submit to final p50 {:.0} ms, p90 {:.0} ms, p99 {:.0} ms, max {:.0} ms{unchecked}",
        load.offered,
        load.accepted,
        load.refused,
        load.committed,
        load.committed_per_second,
        load.latency_p50_ms,
        load.latency_p90_ms,
        load.latency_p99_ms,
        load.latency_max_ms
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
    for kind in &load.kinds {
        all["kinds"][&kind.name] = json!({ "committed": kind.committed, "latencyMs": { "p50": kind.latency_p50_ms, "p99": kind.latency_p99_ms } });
    }
    all
}
