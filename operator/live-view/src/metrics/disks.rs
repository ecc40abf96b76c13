//! The metrics of what power losses and disk faults have done to each node.

use netsplit_backend::Evidence;
use netsplit_metrics::Registry;
use prometheus::Result;

pub(super) fn register<'a>(
    all: &mut Registry,
    nodes: impl IntoIterator<Item = (&'a String, &'a Evidence)>,
) -> Result<()> {
    let losses = all.counters(
        "netsplit_node_power_losses_total",
        &["node"],
        "The number of times that the node lost power.",
    )?;
    let files = all.gauges(
        "netsplit_node_lost_files",
        &["node"],
        "Files that lost changes in the node's latest power loss.",
    )?;
    let bytes = all.gauges(
        "netsplit_node_lost_bytes",
        &["node"],
        "Bytes that the node lost in its latest power loss.",
    )?;
    let calls = all.counters(
        "netsplit_node_disk_fault_calls_total",
        &["node", "effect"],
        "Calls of a declared chain's node that a disk fault has affected. Effects: delayed, no_space, io_error.",
    )?;
    for (name, evidence) in nodes {
        let name = name.as_str();
        losses.with_label_values(&[name]).inc_by(evidence.power_losses.into());
        files.with_label_values(&[name]).set(evidence.lost_files as i64);
        bytes.with_label_values(&[name]).set(evidence.lost_bytes as i64);
        let counts = &evidence.status.counts;
        for (effect, count) in
            [("delayed", counts.delayed), ("no_space", counts.no_space), ("io_error", counts.io_errors)]
        {
            calls.with_label_values(&[name, effect]).inc_by(count);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_series_have_the_losses_and_the_affected_calls() {
        let mut evidence =
            Evidence { power_losses: 2, lost_files: 3, lost_bytes: 4_096, ..Evidence::default() };
        evidence.status.counts.io_errors = 7;
        let mut all = Registry::default();
        register(&mut all, [(&"a".to_owned(), &evidence)]).unwrap();
        let text = netsplit_metrics::text(all.gather(&[])).unwrap();
        for line in [
            r#"netsplit_node_power_losses_total{node="a"} 2"#,
            r#"netsplit_node_lost_files{node="a"} 3"#,
            r#"netsplit_node_lost_bytes{node="a"} 4096"#,
            r#"netsplit_node_disk_fault_calls_total{effect="io_error",node="a"} 7"#,
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
    }
}
