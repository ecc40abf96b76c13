//! The metrics of directed links: their configuration, and what the link agents have measured and counted.

use std::collections::{BTreeMap, HashMap};

use netsplit_backend::Counters;
use netsplit_engine::links::SeenLink;
use netsplit_metrics::Registry;
use netsplit_plan::PlannedNode;
use prometheus::Result;

/// The largest testnet in which each link has its own series. It has 4,032 links.
const MAX_SINGLE_NODES: usize = 64;
const ENDS: &[&str] = &["from", "to"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkDetail {
    /// In a large testnet, links are summed by the region of their ends, or else by their group.
    Bounded,
    All,
}

impl LinkDetail {
    pub fn all_if(requested: bool) -> Self {
        if requested { Self::All } else { Self::Bounded }
    }
}

/// A gauge that is averaged over the links that have a value.
struct Mean {
    name: &'static str,
    help: &'static str,
    of: fn(&SeenLink) -> Option<f64>,
}

const MEANS: [Mean; 8] = [
    Mean {
        name: "netsplit_link_cut_ratio",
        help: "1 while a fault cuts the link.",
        of: |link| Some(link.cut.into()),
    },
    Mean {
        name: "netsplit_link_off_ratio",
        help: "1 while measurements contradict the link's configuration.",
        of: |link| link.measured.as_ref().map(|_| link.problem.is_some().into()),
    },
    Mean {
        name: "netsplit_link_configured_latency_seconds",
        help: "The configured one-way latency, including active faults.",
        of: |link| {
            (!link.configured.is_empty()).then(|| link.configured.latency.unwrap_or_default().as_secs_f64())
        },
    },
    Mean {
        name: "netsplit_link_measured_latency_seconds",
        help: "The one-way latency that probes have measured, without jitter.",
        of: |link| Some(link.measured.as_ref().filter(|_| !link.cut)?.latency_us? as f64 / 1e6),
    },
    Mean {
        name: "netsplit_link_configured_loss_ratio",
        help: "The configured share of packets that the link drops.",
        of: |link| {
            let millionths = link.configured.loss.map_or(0, netsplit_spec::Share::as_millionths);
            (!link.configured.is_empty()).then(|| f64::from(millionths) / 1e6)
        },
    },
    Mean {
        name: "netsplit_link_measured_loss_ratio",
        help: "Share of the latest probes that were lost.",
        of: |link| {
            let seen = link.measured.as_ref().filter(|seen| !link.cut && seen.sent > 0)?;
            Some(seen.sent.saturating_sub(seen.received) as f64 / seen.sent as f64)
        },
    },
    Mean {
        name: "netsplit_link_configured_rate_bytes_per_second",
        help: "The configured rate limit, if the link has one.",
        of: |link| Some(link.configured.rate? as f64 / 8.0),
    },
    Mean {
        name: "netsplit_link_measured_rate_bytes_per_second",
        help: "The rate that trains of probes have measured, if the link has a rate limit.",
        of: |link| Some(link.measured.as_ref().filter(|_| !link.cut)?.rate? as f64 / 8.0),
    },
];

pub(super) fn register(
    all: &mut Registry,
    nodes: &[PlannedNode],
    links: impl Iterator<Item = SeenLink>,
    detail: LinkDetail,
) -> Result<()> {
    let packets = all.counters(
        "netsplit_link_packets_total",
        ENDS,
        "Packets that nodes have sent into the link. A burst may count as one packet.",
    )?;
    let bytes =
        all.counters("netsplit_link_bytes_total", ENDS, "Bytes that nodes have sent into the link.")?;
    let dropped = all.counters(
        "netsplit_link_dropped_packets_total",
        &["from", "to", "cause"],
        "Packets dropped by the configured loss, by the rate limit, or by a cut while in flight.",
    )?;
    let queued = all.gauges(
        "netsplit_link_held_packets",
        ENDS,
        "Packets that are queued in the link, including probes.",
    )?;
    let count = |[from, to]: [&str; 2], seen: Counters| {
        packets.with_label_values(&[from, to]).inc_by(seen.packets);
        bytes.with_label_values(&[from, to]).inc_by(seen.bytes);
        queued.with_label_values(&[from, to]).add(seen.queued as i64);
        for (cause, packets) in [("loss", seen.lost), ("rate", seen.overflowed), ("cut", seen.cut)] {
            dropped.with_label_values(&[from, to, cause]).inc_by(packets);
        }
    };
    let labels = labels(nodes, detail);
    let mut sums: BTreeMap<[&str; 2], [(f64, u32); MEANS.len()]> = BTreeMap::new();
    for link in links {
        let ends = [labels[link.from.as_str()], labels[link.to.as_str()]];
        for ((sum, links), mean) in sums.entry(ends).or_default().iter_mut().zip(&MEANS) {
            if let Some(value) = (mean.of)(&link) {
                *sum += value;
                *links += 1;
            }
        }
        if let Some(seen) = link.measured {
            count(ends, seen.counters);
        }
    }
    for (place, mean) in MEANS.iter().enumerate() {
        let gauges = all.float_gauges(mean.name, ENDS, mean.help)?;
        for (ends, sums) in &sums {
            if let (sum, links @ 1..) = sums[place] {
                gauges.with_label_values(ends).set(sum / f64::from(links));
            }
        }
    }
    Ok(())
}

/// Returns the value of the `from` and `to` labels for each node.
fn labels(nodes: &[PlannedNode], detail: LinkDetail) -> HashMap<&str, &str> {
    let is_summed = detail == LinkDetail::Bounded && nodes.len() > MAX_SINGLE_NODES;
    let labels = nodes.iter().map(|node| {
        let label = if is_summed { node.region.as_ref().unwrap_or(&node.group) } else { &node.name };
        (node.name.as_str(), label.as_str())
    });
    labels.collect()
}

#[cfg(test)]
mod tests {
    use netsplit_backend::LinksEvidence;
    use netsplit_engine::links::LinkBook;
    use netsplit_plan::{LinkSet, plan_testnet};
    use netsplit_spec::Document;

    use super::*;

    /// Returns the series of `netsplit_link_cut_ratio` for a testnet of four validators, one of which cannot
    /// reach the other three.
    fn cuts(full: u32, detail: LinkDetail) -> Vec<String> {
        let text = include_str!("../../../../examples/quickstart.yaml");
        let Document::Testnet(mut testnet) = netsplit_spec::parse(text, "quickstart.yaml").unwrap().remove(0)
        else {
            panic!("quickstart.yaml starts with its testnet")
        };
        testnet.nodes[1].count = full;
        let book = LinkBook::new(&testnet);
        let cut = [LinkSet {
            from: vec!["validator-0".to_owned()],
            to: ["validator-1", "validator-2", "validator-3"].map(str::to_owned).to_vec(),
        }];
        let links = book.links(&[], &book.cuts([&cut[..]].into_iter()), &LinksEvidence::default());
        let mut all = Registry::default();
        register(&mut all, &plan_testnet(&testnet).nodes, links.into_iter(), detail).unwrap();
        let text = netsplit_metrics::text(all.gather(&[])).unwrap();
        text.lines()
            .filter_map(|line| line.strip_prefix("netsplit_link_cut_ratio"))
            .map(str::to_owned)
            .collect()
    }

    #[test]
    fn above_64_nodes_links_are_summed_unless_all_are_requested() {
        assert_eq!(cuts(60, LinkDetail::Bounded).len(), 64 * 63);
        assert_eq!(cuts(61, LinkDetail::All).len(), 65 * 64);
        assert_eq!(
            cuts(61, LinkDetail::Bounded),
            [
                r#"{from="full",to="full"} 0"#,
                r#"{from="full",to="validator"} 0"#,
                r#"{from="validator",to="full"} 0"#,
                r#"{from="validator",to="validator"} 0.25"#,
            ]
        );
    }
}
