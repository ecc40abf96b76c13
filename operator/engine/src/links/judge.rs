//! Judges whether the measured links are as the spec and the faults configure them.

use std::{collections::BTreeSet, time::Duration};

use netsplit_backend::{FASTEST_MEASURED, LinkEvidence, LinksEvidence, Proof};
use netsplit_links::PeerPorts;
use netsplit_plan::{
    LinkFault,
    expected::{self, Shares},
    experiment::{Lateness, limits::LATE_LINK_PARTS},
};
use netsplit_spec::{NodeIndex, format_bits, units::format_measured_bits};
use serde::{Deserialize, Serialize};

use super::{LinkBook, Pair, by_name, covers, pairs};

/// The number of probes that are needed to measure a link's latency and jitter, unless most probes are lost.
const LATENCY_SAMPLES: usize = 25;
/// The number of probes that are needed to measure the shares of lost, duplicated and reordered packets.
const SHARE_SAMPLES: u64 = 60;
/// The error in such a share that a busy machine may cause.
const SHARE_SLACK: f64 = 0.02;
/// The accepted probability that a share on a fault's link looks wrong by chance. Such a false alarm only
/// delays the proof.
pub(super) const FAULT_FALSE_ALARM: f64 = 1e-4;
/// The accepted probability that any share on any link without faults looks wrong by chance. Such a false
/// alarm ends the run.
const BASE_FALSE_ALARM: f64 = 1e-9;
/// The number of shares that are measured per link.
const SHARES: usize = 3;
/// The maximum number of links that a review lists.
const MAX_NAMED: usize = 20;

/// How many links of a testnet are as configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// How a link without faults differs from its configuration.
    pub base_problem: Option<String>,
    /// The kind of lateness, if all links without faults that differ are only slightly late.
    pub base_lateness: Option<Lateness>,
    pub measured: usize,
    /// The number of measured links that do not contradict their configuration.
    pub as_configured: usize,
    /// The first few links that do contradict it.
    pub off: Vec<OffLink>,
}

/// A link that is not as configured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffLink {
    pub from: NodeIndex,
    pub to: NodeIndex,
    /// How the link differs, as one sentence.
    pub problem: String,
}

impl LinkBook {
    /// Checks whether every link of a fault is as the active faults configure it. The same check shows that a
    /// healed fault is gone. Links that are cut are skipped.
    ///
    /// A link that differs makes the fault unproven, not violated. The cause may be a brief load on the
    /// machine, and a lasting difference ends the run anyway.
    pub fn judge(
        &self,
        of: &LinkFault,
        active: &[LinkFault],
        cuts: &[LinkFault],
        seen: &LinksEvidence,
    ) -> Proof {
        let by_name = by_name(seen);
        let mut unproven = None;
        for (from, to) in pairs(of).filter(|pair| !covers(cuts, *pair)) {
            let (a, b) = (self.names[from].as_str(), self.names[to].as_str());
            let Some(link) = by_name.get(&(a, b)) else {
                unproven.get_or_insert(format!("the link from {a} to {b} is not measured"));
                continue;
            };
            match self.judge_one((from, to), active, link) {
                Proof::Proven => {}
                Proof::Unproven(what) | Proof::Violated(what) => drop(unproven.get_or_insert(what)),
            }
        }
        unproven.map_or(Proof::Proven, Proof::Unproven)
    }

    /// Reviews all links, even those with few measurements. A link that is cut counts as being as configured.
    pub fn review(&self, active: &[LinkFault], cuts: &[LinkFault], seen: &LinksEvidence) -> Review {
        let touched: BTreeSet<Pair> = active.iter().flat_map(pairs).collect();
        let chance = BASE_FALSE_ALARM / (self.names.len().pow(2) * SHARES) as f64;
        let mut review = Review { measured: seen.links.len(), ..Review::default() };
        for link in &seen.links {
            let Some(pair) = self.pair(link) else { continue };
            let problem = if covers(cuts, pair) {
                None
            } else {
                self.contradiction(pair, active, link, FAULT_FALSE_ALARM)
            };
            let Some(problem) = problem else {
                review.as_configured += 1;
                continue;
            };
            if review.off.len() < MAX_NAMED {
                review.off.push(OffLink { from: pair.0, to: pair.1, problem });
            }
            let is_wrong = review.base_problem.is_some() && review.base_lateness.is_none();
            if !is_wrong
                && !touched.contains(&pair)
                && let Some(problem) = self.contradiction(pair, active, link, chance)
            {
                let so_far = review.base_lateness.unwrap_or(Lateness::OfAgent);
                review.base_lateness = self.lateness(pair, link, chance).map(|lateness| lateness.max(so_far));
                // A link that is wrong ends the run, so it is named in preference to one that is only late.
                if review.base_problem.is_none() || review.base_lateness.is_none() {
                    review.base_problem = Some(problem);
                }
            }
        }
        review
    }

    /// Returns the kind of lateness if a link without faults differs from its configuration only by being
    /// slightly late.
    fn lateness(&self, pair: Pair, link: &LinkEvidence, chance: f64) -> Option<Lateness> {
        let (from, to) = pair;
        let latency = self.expected.latency(&[], from, to);
        let jitter = self.expected.jitter(&[], from, to);
        let tolerance = expected::tolerance(latency);
        let most = self.block_time / LATE_LINK_PARTS;
        // An error in the agent's table would also make packets late, so compare the table with the spec
        // directly.
        let set = self.base.link(from, to);
        let has_settings = set.latency.unwrap_or_default().abs_diff(latency) <= tolerance
            && set.jitter.unwrap_or_default().abs_diff(jitter) <= tolerance;
        let duration = |us: i64| u64::try_from(us).ok().map(Duration::from_micros);
        let measured = duration(link.latency_us?)?;
        let own = duration(link.latency_us? - link.late_us)?;
        // A busy host also makes the delays uneven.
        let least_spread = *expected::spread_bounds(jitter, latency).start();
        let has_spread = self.off_jitter(pair, &[], link).is_none()
            || link
                .spread_us
                .and_then(duration)
                .is_some_and(|spread| (least_spread..jitter + most).contains(&spread));
        let is_only_late = has_settings
            && has_spread
            && own + tolerance >= latency
            && measured < latency + most
            && self.off_shares(pair, &[], link, chance).is_none()
            && self.off_rate(pair, &[], link).is_none();
        let is_of_agent = own <= latency + tolerance && measured > latency + tolerance;
        is_only_late.then_some(if is_of_agent { Lateness::OfAgent } else { Lateness::Unexplained })
    }

    fn pair(&self, link: &LinkEvidence) -> Option<Pair> {
        Some((*self.indices.get(&link.from)?, *self.indices.get(&link.to)?))
    }

    pub(super) fn judge_one(&self, pair: Pair, active: &[LinkFault], link: &LinkEvidence) -> Proof {
        let doubt = self
            .contradiction(pair, active, link, FAULT_FALSE_ALARM)
            .or_else(|| self.missing_measure(pair, active, link));
        doubt.map_or(Proof::Proven, Proof::Unproven)
    }

    /// Describes how a link differs from its configuration. A share counts as different only if the
    /// probability of seeing it by accident is below `chance`.
    pub(super) fn contradiction(
        &self,
        pair: Pair,
        active: &[LinkFault],
        link: &LinkEvidence,
        chance: f64,
    ) -> Option<String> {
        self.off_latency(pair, active, link)
            .or_else(|| self.off_jitter(pair, active, link))
            .or_else(|| self.off_shares(pair, active, link, chance))
            .or_else(|| self.off_rate(pair, active, link))
    }

    /// Describes the measurement that is still missing because too few probes have arrived.
    pub(super) fn missing_measure(
        &self,
        pair: Pair,
        active: &[LinkFault],
        link: &LinkEvidence,
    ) -> Option<String> {
        let (from, to) = pair;
        let (a, b) = (&link.from, &link.to);
        let shares = self.expected.shares(active, from, to);
        let (samples, needed) = (link.samples, self.latency_samples(pair, active));
        if samples < needed {
            return Some(format!(
                "{samples} probes arrived from {a} to {b}, but measuring the latency needs {needed}"
            ));
        }
        let wanted = if shares == Shares::default() { LATENCY_SAMPLES as u64 } else { SHARE_SAMPLES };
        if link.sent < wanted {
            let sent = link.sent;
            return Some(format!(
                "{sent} probes were sent from {a} to {b}, but measuring the loss needs {wanted}"
            ));
        }
        let is_unknown = link.rate.is_none() && self.measurable_rate(pair, active).is_some();
        is_unknown.then(|| format!("too few trains of probes arrived from {a} to {b} to measure the rate"))
    }

    /// Returns the number of probes that are needed to measure this link's latency. Lost and reordered probes do not
    /// show it, so a link with many of those needs only half of what is left of [`SHARE_SAMPLES`]. A jitter cannot
    /// be measured with so few.
    fn latency_samples(&self, (from, to): Pair, active: &[LinkFault]) -> usize {
        let Shares { lost, reordered, .. } = self.expected.shares(active, from, to);
        let left = (SHARE_SAMPLES as f64 * (1.0 - lost) * (1.0 - reordered)).ceil() as usize;
        let has_jitter = !self.expected.jitter(active, from, to).is_zero();
        if has_jitter && left > 0 { LATENCY_SAMPLES } else { left.div_ceil(2).min(LATENCY_SAMPLES) }
    }

    fn measurable_rate(&self, (from, to): Pair, active: &[LinkFault]) -> Option<u64> {
        self.expected.rate(active, from, to).filter(|rate| *rate <= FASTEST_MEASURED)
    }

    fn off_latency(&self, (from, to): Pair, active: &[LinkFault], link: &LinkEvidence) -> Option<String> {
        let (a, b) = (&link.from, &link.to);
        let latency = self.expected.latency(active, from, to);
        let measured =
            link.latency_us.filter(|_| link.samples >= self.latency_samples((from, to), active))?;
        let own = measured - link.late_us;
        let is_off =
            own.abs_diff(latency.as_micros() as i64) > expected::tolerance(latency).as_micros() as u64;
        let is_late = link.late_us > expected::lateness(latency).as_micros() as i64;
        let off = |us: i64| {
            let (took, configured) = (us as f64 / 1_000.0, latency.as_secs_f64() * 1_000.0);
            format!("packets from {a} to {b} take {took:.2} ms, not {configured:.2} ms")
        };
        match (is_off, is_late) {
            (true, false) => Some(off(own)),
            (true, true) => {
                let late_ms = link.late_us as f64 / 1_000.0;
                Some(format!("{}, and the busy machine delays them by another {late_ms:.2} ms", off(own)))
            }
            (false, true) => {
                Some(format!("{}: the machine is too busy to release them in time", off(measured)))
            }
            (false, false) => None,
        }
    }

    fn off_jitter(&self, (from, to): Pair, active: &[LinkFault], link: &LinkEvidence) -> Option<String> {
        let spread = Duration::from_micros(u64::try_from(link.spread_us?).ok()?);
        let (latency, jitter) =
            (self.expected.latency(active, from, to), self.expected.jitter(active, from, to));
        let is_off =
            link.samples >= LATENCY_SAMPLES && !expected::spread_bounds(jitter, latency).contains(&spread);
        is_off.then(|| {
            format!(
                "packets from {} to {} deviate by {:.2} ms in the median, which does not fit a jitter of {:.2} ms",
                link.from,
                link.to,
                spread.as_secs_f64() * 1_000.0,
                jitter.as_secs_f64() * 1_000.0
            )
        })
    }

    fn off_rate(&self, pair: Pair, active: &[LinkFault], link: &LinkEvidence) -> Option<String> {
        let (a, b) = (&link.from, &link.to);
        let (rate, measured) = (self.measurable_rate(pair, active)?, link.rate?);
        (!expected::rate_bounds(rate).contains(&measured)).then(|| {
            format!(
                "the link from {a} to {b} has a rate of {}, not {}",
                format_bits(measured),
                format_bits(rate)
            )
        })
    }

    fn off_shares(
        &self,
        (from, to): Pair,
        active: &[LinkFault],
        link: &LinkEvidence,
        chance: f64,
    ) -> Option<String> {
        let (a, b) = (&link.from, &link.to);
        let shares = self.expected.shares(active, from, to);
        let lost = link.sent.saturating_sub(link.received);
        let mut checks = vec![
            (lost, link.sent, shares.lost, "were lost"),
            (link.duplicated, link.received, shares.duplicated, "were duplicated"),
        ];
        if expected::shows_order(self.expected.latency(active, from, to)) {
            checks.push((link.reordered, link.received, shares.reordered, "were reordered"));
        }
        let off = checks.into_iter().find(|(count, of, share, _)| is_off(*count, *of, *share, chance));
        off.map(|(count, of, share, what)| {
            let is_blocked = link.received == 0;
            let advice =
                if is_blocked { format!("; {}", PeerPorts::firewall_advice()) } else { String::new() };
            format!(
                "{:.1} % of {of} probes from {a} to {b} {what}, not {:.1} %{advice}",
                count as f64 / of as f64 * 100.0,
                share * 100.0
            )
        })
    }

    /// Describes the measurements of a fault's links in one sentence.
    pub fn words(&self, of: &LinkFault, seen: &LinksEvidence) -> String {
        let wanted: BTreeSet<(&str, &str)> =
            pairs(of).map(|(from, to)| (self.names[from].as_str(), self.names[to].as_str())).collect();
        let links: Vec<&LinkEvidence> = seen
            .links
            .iter()
            .filter(|link| wanted.contains(&(link.from.as_str(), link.to.as_str())))
            .collect();
        let latencies = || links.iter().filter_map(|link| link.latency_us).map(|us| us as f64 / 1_000.0);
        let (sent, received): (u64, u64) =
            links.iter().fold((0, 0), |(sent, received), link| (sent + link.sent, received + link.received));
        let some = |count: u64, how: &str| {
            if count > 0 { format!(", {count} {how}") } else { String::new() }
        };
        let range = latencies().reduce(f64::min).zip(latencies().reduce(f64::max));
        let range =
            range.map_or(String::new(), |(least, most)| format!("{least:.2} to {most:.2} ms one way, "));
        let milliseconds = |us: i64| format!("{:.2}", us as f64 / 1_000.0);
        let spread =
            of.links.jitter.and_then(|_| span(links.iter().filter_map(|link| link.spread_us), milliseconds));
        let spread = spread.map_or(String::new(), |spread| format!("a median deviation of {spread} ms, "));
        let rate =
            match (of.links.rate, span(links.iter().filter_map(|link| link.rate), format_measured_bits)) {
                (_, Some(measured)) => format!("a rate of {measured}, "),
                (Some(rate), None) if rate > FASTEST_MEASURED => {
                    format!("a rate above {} is not measured, ", format_bits(FASTEST_MEASURED))
                }
                (_, None) => String::new(),
            };
        format!(
            "{} links measured: {range}{spread}{rate}{received} of {sent} probes arrived{}{}",
            links.len(),
            some(links.iter().map(|link| link.duplicated).sum(), "duplicated"),
            some(links.iter().map(|link| link.reordered).sum(), "reordered"),
        )
    }
}

/// Formats values as `LEAST to MOST`, or as one value if both are written alike. Returns `None` if there are
/// no values.
fn span<T: Ord>(values: impl Iterator<Item = T> + Clone, write: impl Fn(T) -> String) -> Option<String> {
    let least = write(values.clone().min()?);
    let most = write(values.max()?);
    Some(if least == most { least } else { format!("{least} to {most}") })
}

/// Returns whether the share `count / of` contradicts the configured one. It does if, by Chernoff's bound,
/// the probability of such a difference arising by accident is below `chance`.
fn is_off(count: u64, of: u64, configured: f64, chance: f64) -> bool {
    if of == 0 {
        return false;
    }
    let seen = count as f64 / of as f64;
    let nearest = seen.clamp((configured - SHARE_SLACK).max(0.0), (configured + SHARE_SLACK).min(1.0));
    of as f64 * divergence(seen, nearest) > -chance.ln()
}

/// Returns the Kullback-Leibler divergence of two Bernoulli distributions.
fn divergence(seen: f64, other: f64) -> f64 {
    let part = |seen: f64, other: f64| if seen > 0.0 { seen * (seen / other).ln() } else { 0.0 };
    part(seen, other) + part(1.0 - seen, 1.0 - other)
}

/// Returns the first error of the link emulation that is not in `before`.
pub fn emulation_fault(before: &[String], seen: &LinksEvidence) -> Option<String> {
    seen.faults.iter().find(|fault| !before.contains(fault)).cloned()
}
