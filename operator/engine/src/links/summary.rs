//! A summary of the measured links: how many are as configured, and which differ most.

use netsplit_backend::LinkEvidence;
use netsplit_plan::expected;

use super::SeenLink;

/// Counts of all links of a testnet, and a bounded list of the worst.
#[derive(Clone, Debug, Default)]
pub struct LinkSummary {
    pub total: usize,
    /// The number of measured links, excluding those that are cut.
    pub measured: usize,
    pub as_configured: usize,
    pub cut: usize,
    /// At most [`Self::WORST`] links. Links that are not as configured come first, then those that a fault
    /// cuts or changes, and then the others. Within each group, the link that differs most comes first.
    pub worst: Vec<SeenLink>,
}

impl LinkSummary {
    pub const WORST: usize = 10;

    pub fn of(links: Vec<SeenLink>) -> Self {
        let total = links.len();
        let off = |link: &SeenLink| {
            if link.cut { Some(f64::INFINITY) } else { link.measured.as_ref().map(|seen| off(link, seen)) }
        };
        let mut known: Vec<(f64, SeenLink)> =
            links.into_iter().filter_map(|link| Some((off(&link)?, link))).collect();
        let count = |is_one: fn(&SeenLink) -> bool| known.iter().filter(|(_, link)| is_one(link)).count();
        let (cut, measured) = (count(|link| link.cut), count(|link| !link.cut));
        let as_configured = count(|link| !link.cut && link.doubt().is_none());
        let kind = |link: &SeenLink| (link.doubt().is_none(), !link.changed && !link.cut);
        known.sort_by(|(a_off, a), (b_off, b)| kind(a).cmp(&kind(b)).then(b_off.total_cmp(a_off)));
        known.truncate(Self::WORST);
        let worst = known.into_iter().map(|(_, link)| link).collect();
        Self { total, measured, as_configured, cut, worst }
    }
}

/// Returns how far a link's latency is from the configured one, as a multiple of the tolerance.
fn off(link: &SeenLink, measured: &LinkEvidence) -> f64 {
    let configured = link.configured.latency.unwrap_or_default();
    let tolerance = expected::tolerance(configured).as_micros() as f64;
    let difference = |us: i64| us.abs_diff(configured.as_micros() as i64) as f64;
    measured.latency_us.map_or(f64::INFINITY, |us| difference(us) / tolerance)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netsplit_spec::Links;

    use super::*;

    fn link(to: usize, configured_ms: u64, us: Option<i64>, problem: Option<&str>) -> SeenLink {
        let evidence = LinkEvidence {
            from: "a".into(),
            to: to.to_string(),
            sent: 60,
            received: 60,
            duplicated: 0,
            reordered: 0,
            latency_us: us,
            samples: 33,
            spread_us: None,
            rate: None,
            late_us: 0,
            counters: netsplit_backend::Counters::default(),
        };
        SeenLink {
            from: "a".into(),
            to: to.to_string(),
            configured: Links { latency: Some(Duration::from_millis(configured_ms)), ..Links::default() },
            changed: false,
            cut: false,
            measured: us.is_some().then_some(evidence),
            problem: None,
            awaited: problem.map(str::to_owned),
        }
    }

    #[test]
    fn links_that_differ_most_by_their_tolerance_come_first() {
        let mut links: Vec<SeenLink> = (0..20).map(|to| link(to, 20, Some(20_100), None)).collect();
        links.push(link(20, 20, None, None));
        links.push(link(21, 20, Some(20_900), None));
        // Relative to the tolerance, 1.5 ms of 100 ms is less than 0.9 ms of 20 ms.
        links.push(link(22, 100, Some(101_500), None));
        links.push(link(23, 20, Some(20_000), Some("3 probes have come")));
        links.push(SeenLink { changed: true, ..link(24, 80, Some(80_000), None) });
        // A link that is not shaped, and therefore not measured.
        links.push(SeenLink { cut: true, ..link(25, 0, None, None) });
        let summary = LinkSummary::of(links);
        assert_eq!((summary.total, summary.measured, summary.as_configured, summary.cut), (26, 24, 23, 1));
        let order: Vec<&str> = summary.worst.iter().take(5).map(|link| link.to.as_str()).collect();
        assert_eq!((order, summary.worst.len()), (vec!["23", "25", "24", "21", "22"], LinkSummary::WORST));
    }
}
