//! Tracks the periods in which the host was too busy for a missed expectation to count.

use serde::{Deserialize, Serialize};

use crate::experiment::{
    HostPressure,
    limits::{BUSY_MS, CPU_PRESSURE, LAG_MS, STEAL, STEP_GAP_MS},
    span::Span,
};

/// The maximum number of periods. Any further period is merged into the last one, which then covers too much.
/// This errs towards Invalid.
const MAX_INTERVALS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pressure {
    busy: Vec<Busy>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Busy {
    from_ms: u64,
    to_ms: u64,
    /// The idle time within the period. Short breaks do not end a period.
    idle_ms: u64,
    kind: Kind,
    text: String,
}

impl Busy {
    fn lasted_ms(&self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms).saturating_sub(self.idle_ms)
    }

    fn span(&self) -> Span {
        Span::new(self.from_ms, self.to_ms)
    }

    /// Returns how much of the busy time can lie within `span`.
    fn within_ms(&self, span: Span) -> u64 {
        self.to_ms.min(span.to_ms).saturating_sub(self.from_ms.max(span.from_ms)).min(self.lasted_ms())
    }

    fn describe(&self) -> String {
        format!("host overloaded: {}", self.text)
    }

    fn is_overload(&self) -> bool {
        self.kind == Kind::Late || self.lasted_ms() >= BUSY_MS
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    /// Threads or the observer itself were delayed. This is an overload, however short it was.
    Late,
    /// The host was short of CPU time. This is an overload once it has lasted for [`BUSY_MS`].
    Short,
}

impl Pressure {
    /// Records one step's measurements. Returns the description of a busy period at the step in which it
    /// becomes an overload. A single busy step is not an overload, because all nodes wake at once after a
    /// heal, and even an idle machine is then short of CPUs.
    pub fn record(&mut self, from_ms: u64, to_ms: u64, host: &HostPressure) -> Option<String> {
        let (kind, text) = classify(to_ms.saturating_sub(from_ms), host)?;
        self.add(Span::new(from_ms, to_ms), kind, text)
    }

    /// Counts a step with late links as busy, unless [`Self::record`] has done so already.
    pub fn record_late_link(&mut self, step: Span, problem: &str) -> Option<String> {
        if self.busy.last().is_some_and(|last| last.to_ms >= step.to_ms) {
            return None;
        }
        self.add(step, Kind::Short, format!("a link is late: {problem}"))
    }

    fn add(&mut self, Span { from_ms, to_ms }: Span, kind: Kind, text: String) -> Option<String> {
        let full = self.busy.len() >= MAX_INTERVALS;
        if let Some(last) = self.busy.last_mut() {
            let gap_ms = from_ms.saturating_sub(last.to_ms);
            let goes_on = last.kind == kind && gap_ms <= STEP_GAP_MS;
            if full || goes_on {
                let was_overload = last.is_overload();
                last.idle_ms += if goes_on { gap_ms } else { 0 };
                last.to_ms = to_ms;
                return (!was_overload && last.is_overload()).then(|| last.text.clone());
            }
        }
        let busy = Busy { from_ms, to_ms, idle_ms: 0, kind, text };
        let text = busy.is_overload().then(|| busy.text.clone());
        self.busy.push(busy);
        text
    }

    fn overloads(&self, span: Span) -> impl Iterator<Item = &Busy> {
        self.busy.iter().filter(move |busy| busy.is_overload() && busy.span().overlaps(span))
    }

    /// Describes the first overload in this time.
    pub fn overload_in(&self, span: Span) -> Option<String> {
        self.overloads(span).next().map(Busy::describe)
    }

    /// Returns how long the host was overloaded during `span`.
    pub fn overloaded_ms(&self, span: Span) -> u64 {
        // A lag is reported by one step, which may be much shorter than the lag itself.
        let least_ms = |busy: &Busy| if busy.kind == Kind::Late { LAG_MS as u64 } else { 0 };
        self.overloads(span).map(|busy| busy.within_ms(span).max(least_ms(busy))).sum()
    }

    /// Describes the overload that may have disturbed something between these two times. Use it for misses
    /// that have no delay to explain, such as a block during a stall or a fork between miners.
    pub fn excuse(&self, from_ms: u64, to_ms: u64) -> Option<String> {
        self.excuse_lasting(from_ms, to_ms, BUSY_MS)
    }

    /// Returns [`Self::excuse`], but counts a shortage of CPU only if it has lasted for `least_ms` in total.
    pub fn excuse_lasting(&self, from_ms: u64, to_ms: u64, least_ms: u64) -> Option<String> {
        let overlap = |busy: &Busy| busy.within_ms(Span::new(from_ms, to_ms));
        let overlaps = |busy: &&Busy| busy.from_ms <= to_ms && busy.to_ms >= from_ms;
        let late = self.busy.iter().filter(overlaps).find(|busy| busy.kind == Kind::Late);
        let short = || {
            let periods = || self.busy.iter().filter(overlaps).filter(|busy| busy.kind == Kind::Short);
            let total: u64 = periods().map(overlap).sum();
            // A short window cannot contain `least_ms` of overload, so an overload that extends beyond the
            // window also counts if it covers half of it.
            let covers_half = 2 * total >= to_ms.saturating_sub(from_ms);
            periods().find(|busy| total >= least_ms || (covers_half && busy.is_overload()))
        };
        late.or_else(short).map(Busy::describe)
    }
}

fn classify(gap_ms: u64, host: &HostPressure) -> Option<(Kind, String)> {
    let percent = |share: f64| (share * 100.0).round();
    if gap_ms > STEP_GAP_MS {
        return Some((Kind::Late, format!("the observer was delayed for {gap_ms} ms (limit {STEP_GAP_MS})")));
    }
    if host.lag_p99_ms > LAG_MS {
        let lag = host.lag_p99_ms.round();
        return Some((Kind::Late, format!("scheduling lag of {lag} ms (limit {LAG_MS})")));
    }
    if let Some(steal) = host.steal.filter(|share| *share > STEAL) {
        let (steal, limit) = (percent(steal), percent(STEAL));
        return Some((
            Kind::Short,
            format!("{steal} % of the CPU time was stolen by other machines (limit {limit} %)"),
        ));
    }
    let pressure = host.cpu_pressure.filter(|share| *share > CPU_PRESSURE)?;
    let (pressure, limit) = (percent(pressure), percent(CPU_PRESSURE));
    Some((Kind::Short, format!("tasks waited for a CPU {pressure} % of the time (limit {limit} %)")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pressure(cpu: f64) -> HostPressure {
        HostPressure { cpu_pressure: Some(cpu), ..HostPressure::default() }
    }

    #[test]
    fn lag_in_the_window_excuses_and_outside_does_not() {
        let mut seen = Pressure::default();
        let lag = HostPressure { lag_p99_ms: 251.0, ..HostPressure::default() };
        assert!(seen.record(1_000, 1_100, &lag).is_some());
        assert!(seen.record(1_100, 1_200, &lag).is_none(), "one period is reported once");
        assert!(seen.excuse(0, 999).is_none());
        assert!(seen.excuse(1_201, 5_000).is_none());
        assert!(seen.excuse(0, 1_050).is_some_and(|text| text.contains("host overloaded")));
    }

    #[test]
    fn a_short_burst_of_cpu_pressure_is_not_an_excuse() {
        let mut seen = Pressure::default();
        for step in 0..4 {
            seen.record(step * 100, step * 100 + 100, &pressure(0.95));
        }
        assert!(seen.excuse(0, 10_000).is_none());
        seen.record(400, 500, &pressure(0.95));
        assert!(seen.excuse(0, 10_000).is_some());
        assert!(seen.excuse(300, 10_000).is_none(), "only what lies in the window counts");
    }

    #[test]
    fn an_overload_excuses_a_window_that_is_shorter_than_itself() {
        let mut seen = Pressure::default();
        seen.record(1_000, 1_400, &pressure(0.95));
        assert!(seen.excuse(1_100, 1_300).is_none(), "a burst is no overload");
        seen.record(1_400, 2_000, &pressure(0.95));
        assert!(seen.excuse(1_100, 1_300).is_some());
        assert!(seen.excuse(1_900, 2_100).is_some(), "it covers half of the window");
        assert!(seen.excuse(1_950, 2_150).is_none(), "it ended early in the window");
    }

    /// The steps are 50 ms long, as in a real run.
    #[test]
    fn short_busy_periods_are_no_overload_and_are_not_reported() {
        let mut seen = Pressure::default();
        for burst in 0..9 {
            assert_eq!(seen.record(burst * 900, burst * 900 + 50, &pressure(1.0)), None, "burst {burst}");
        }
        assert!(seen.excuse(0, 20_000).is_none(), "450 ms in all");
        let reported =
            (0..20).filter_map(|step| seen.record(30_000 + step * 50, 30_050 + step * 50, &pressure(1.0)));
        assert_eq!(reported.count(), 1, "a period is reported once");
        assert!(seen.excuse(30_000, 31_000).is_some());
    }

    #[test]
    fn limits_are_exclusive_and_a_gap_counts() {
        let mut seen = Pressure::default();
        seen.record(0, STEP_GAP_MS, &pressure(CPU_PRESSURE));
        seen.record(
            0,
            100,
            &HostPressure { lag_p99_ms: LAG_MS, steal: Some(STEAL), ..HostPressure::default() },
        );
        assert!(seen.busy.is_empty());
        assert!(seen.record(1_000, 2_001, &HostPressure::default()).is_some());
        assert!(seen.excuse(1_500, 1_600).is_some());
    }

    #[test]
    fn intervals_are_bounded() {
        let mut seen = Pressure::default();
        let lag = HostPressure { lag_p99_ms: 300.0, ..HostPressure::default() };
        for n in 0..2 * MAX_INTERVALS as u64 {
            seen.record(n * 10_000, n * 10_000 + 100, &lag);
        }
        assert_eq!(seen.busy.len(), MAX_INTERVALS);
        assert!(seen.excuse(5_000_000, 5_000_050).is_some());
    }
}
