//! `netsplit links`: shows the configured and the measured quality of each link.

use anyhow::Result;
use netsplit_control::quality;
use netsplit_proto::control::{Link, Quality, link::Measured};
use netsplit_report::table;
use netsplit_spec::{Share, format_bits, format_duration};
use serde_json::{Value, json};

use crate::{
    cli::StatusArgs,
    targets::{self, Links, Target},
};

pub async fn run(target: &dyn Target, args: &StatusArgs) -> Result<()> {
    let found = targets::find(target, args.name.name()).await?;
    let Links { total, measured, as_asked, cut, listed: links } = found.handle.links().await?;
    if args.json {
        let links: Vec<Value> = links.iter().map(json).collect();
        let summary = json!({
            "testnet": found.name(), "total": total, "measured": measured, "asAsked": as_asked, "cut": cut, "links": links,
        });
        println!("{summary:#}");
        return Ok(());
    }
    let rows: Vec<Vec<String>> = links.iter().map(row).collect();
    if !rows.is_empty() {
        print!(
            "{}",
            table::render(&["FROM", "TO", "CONFIGURED", ">MEASURED", ">LOST", "OTHER", "STATE"], &rows)
        );
    }
    if cut > 0 {
        println!("{cut} of {total} links are cut");
    }
    if measured == 0 && cut == 0 {
        println!(
            "no link has latency, loss or a rate configured, so nothing is measured: see `netsplit link --help`"
        );
    } else if measured > 0 && (links.len() as u64) < total {
        println!(
            "{as_asked} of {measured} measured links are as configured; the table shows those that differ \
             most, and a run's report lists more"
        );
    }
    Ok(())
}

fn row(link: &Link) -> Vec<String> {
    let configured = quality::from_proto(&link.asked.unwrap_or_default());
    let measured = link.measured.as_ref();
    let latency = measured.and_then(|measured| measured.latency_us);
    let lost = measured.filter(|measured| measured.sent > 0);
    let state = match measured {
        _ if link.cut => "cut",
        None => "-",
        Some(_) if link.problem.is_empty() => "as configured",
        Some(_) => link.problem.as_str(),
    };
    vec![
        link.from.clone(),
        link.to.clone(),
        if configured.is_empty() { "-".to_owned() } else { configured.to_string() },
        latency.map_or_else(|| "-".to_owned(), |us| format!("{:.2} ms", us as f64 / 1_000.0)),
        lost.map_or_else(
            || "-".to_owned(),
            |seen| {
                format!(
                    "{:.1} %",
                    (seen.sent - seen.received.min(seen.sent)) as f64 / seen.sent as f64 * 100.0
                )
            },
        ),
        measured.and_then(other_measures).unwrap_or_else(|| "-".to_owned()),
        state.to_owned(),
    ]
}

/// Describes what the probes measured besides latency and loss. Returns `None` if there is nothing to show.
fn other_measures(seen: &Measured) -> Option<String> {
    let share = |count: u64, what: &str| {
        (count > 0).then(|| format!("{:.1} % {what}", count as f64 / seen.received.max(1) as f64 * 100.0))
    };
    let parts = [
        seen.rate.map(format_bits),
        share(seen.probes_duplicated, "duplicated"),
        share(seen.probes_reordered, "reordered"),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns a link as JSON. Scripts rely on the keys, so do not rename them.
fn json(link: &Link) -> Value {
    let measured = link.measured.as_ref().map(|seen| {
        json!({
            "latencyMs": seen.latency_us.map(|us| us as f64 / 1_000.0), "probesSent": seen.sent,
            "probesReceived": seen.received, "probesDuplicated": seen.probes_duplicated,
            "probesReordered": seen.probes_reordered, "rate": seen.rate.map(format_bits), "packets": seen.packets, "lost": seen.lost,
            "duplicated": seen.duplicated, "reordered": seen.reordered, "corrupted": seen.corrupted,
        })
    });
    json!({
        "from": link.from, "to": link.to, "asked": quality_json(&link.asked.unwrap_or_default()), "measured": measured,
        "asAsked": link.measured.as_ref().map(|_| link.problem.is_empty()), "cut": link.cut,
        "problem": (!link.problem.is_empty()).then_some(&link.problem),
    })
}

/// Returns a link's quality as JSON, with the same field names and units as in the YAML.
fn quality_json(quality: &Quality) -> Value {
    let links = quality::from_proto(quality);
    let share = |share: Option<Share>| share.map(|share| share.to_string());
    let fields = [
        ("latency", links.latency.map(format_duration)),
        ("jitter", links.jitter.map(format_duration)),
        ("loss", share(links.loss)),
        ("rate", links.rate.map(format_bits)),
        ("duplicate", share(links.duplicate)),
        ("reorder", share(links.reorder)),
        ("corrupt", share(links.corrupt)),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), Value::from(value?)))).collect()
}
