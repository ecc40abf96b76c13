//! Reads the kernel's CPU statistics. A figure is `None` if the kernel does not provide its file.

use std::collections::VecDeque;
use std::fs;
use std::time::{Duration, Instant};

/// The time over which CPU steal is measured. The kernel counts steal in ticks of 10 ms, so one step of 50 ms
/// has only ten ticks on two CPUs. With so few, a host that loses 5 % of its time would often appear to lose
/// 25 %.
const STEAL_WINDOW: Duration = Duration::from_millis(500);

/// The kernel's cumulative CPU counters at one moment.
#[derive(Debug, Clone)]
pub(super) struct CpuTimes {
    at: Instant,
    /// The total time since boot in which some task was waiting for a CPU.
    stalled: Option<Duration>,
    ticks: Option<Ticks>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ticks {
    total: u64,
    steal: u64,
}

impl CpuTimes {
    /// Reads the counters. The two small reads of `/proc` take about ten microseconds.
    pub fn read() -> Self {
        // The kernel may not have one of these files, or a container may hide it.
        let read = |path| fs::read_to_string(path).ok();
        Self {
            at: Instant::now(),
            stalled: read("/proc/pressure/cpu").and_then(|text| stalled(&text)),
            ticks: read("/proc/stat").and_then(|text| ticks(&text)),
        }
    }

    /// Returns the share of the time since `earlier`, from 0 to 1, in which some task waited for a CPU.
    pub fn pressure_since(&self, earlier: &Self) -> Option<f64> {
        let stalled = self.stalled?.saturating_sub(earlier.stalled?);
        share(stalled.as_secs_f64(), (self.at - earlier.at).as_secs_f64())
    }

    /// Returns the share of CPU time since `earlier`, from 0 to 1, that the hypervisor gave to other
    /// machines.
    fn steal_since(&self, earlier: &Self) -> Option<f64> {
        let (now, then) = (self.ticks?, earlier.ticks?);
        share(now.steal.saturating_sub(then.steal) as f64, now.total.saturating_sub(then.total) as f64)
    }
}

/// The readings that span the last [`STEAL_WINDOW`], the oldest first.
#[derive(Debug, Clone)]
pub(super) struct StealWindow(VecDeque<CpuTimes>);

impl StealWindow {
    pub fn new(first: CpuTimes) -> Self {
        Self(VecDeque::from([first]))
    }

    /// Adds a reading, and returns the share that was stolen in the window that ends with it.
    pub fn advance(&mut self, now: CpuTimes) -> Option<f64> {
        while self.0.get(1).is_some_and(|second| now.at - second.at >= STEAL_WINDOW) {
            self.0.pop_front();
        }
        let steal = self.0.front().and_then(|oldest| now.steal_since(oldest));
        self.0.push_back(now);
        steal
    }
}

/// Returns `part / whole`, or `None` if no time has passed. That can happen, because a tick is 10 ms long.
fn share(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| (part / whole).clamp(0.0, 1.0))
}

/// Parses `total=`, which is in microseconds, from the line
/// `some avg10=0.00 avg60=0.00 avg300=0.00 total=12345`.
fn stalled(text: &str) -> Option<Duration> {
    let line = text.lines().find(|line| line.starts_with("some "))?;
    let total = line.split(' ').find_map(|field| field.strip_prefix("total="))?;
    total.parse().ok().map(Duration::from_micros)
}

/// Parses the line `cpu user nice system idle iowait irq softirq steal guest guest_nice`. Guest time is
/// skipped, because user time already includes it.
fn ticks(text: &str) -> Option<Ticks> {
    let line = text.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let fields: Vec<u64> =
        line.split_whitespace().take(8).map(|field| field.parse().ok()).collect::<Option<_>>()?;
    let steal = *fields.get(7)?;
    Some(Ticks { total: fields.iter().sum(), steal })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_kernels_formats() {
        let pressure = "some avg10=1.53 avg60=0.87 avg300=0.73 total=1500000\nfull avg10=0.00 total=7\n";
        assert_eq!(stalled(pressure), Some(Duration::from_millis(1500)));
        assert_eq!(stalled("full avg10=0.00 total=7\n"), None);
        let stat = "cpu  10 20 30 40 50 60 70 80 90 100\ncpu0 1 2 3 4 5 6 7 8 9 10\nintr 5\n";
        assert_eq!(ticks(stat), Some(Ticks { total: 360, steal: 80 }));
        assert_eq!(ticks("cpu  10 20 30\n"), None);
        assert_eq!(ticks(""), None);
    }

    #[test]
    fn a_few_stolen_ticks_are_a_small_share_and_lasting_steal_a_large_one() {
        let mut ticks = Ticks { total: 0, steal: 0 };
        let mut at = Instant::now();
        let mut window = StealWindow::new(CpuTimes { at, stalled: None, ticks: Some(ticks) });
        let mut after_steps = |stolen: &[u64]| {
            let mut share = None;
            for steal in stolen {
                ticks = Ticks { total: ticks.total + 10, steal: ticks.steal + steal };
                at += Duration::from_millis(50);
                share = window.advance(CpuTimes { at, stalled: None, ticks: Some(ticks) });
            }
            share
        };
        assert_eq!(after_steps(&[0; 100]), Some(0.0));
        assert_eq!(after_steps(&[3]), Some(0.03));
        assert_eq!(after_steps(&[3; 9]), Some(0.3));
        assert_eq!(after_steps(&[0; 10]), Some(0.0));
    }

    #[test]
    fn shares_are_of_the_time_between() {
        let then = CpuTimes {
            at: Instant::now(),
            stalled: Some(Duration::from_secs(10)),
            ticks: Some(Ticks { total: 1_000, steal: 10 }),
        };
        let now = CpuTimes {
            at: then.at + Duration::from_secs(4),
            stalled: Some(Duration::from_secs(11)),
            ticks: Some(Ticks { total: 1_400, steal: 50 }),
        };
        assert_eq!(now.pressure_since(&then), Some(0.25));
        assert_eq!(now.steal_since(&then), Some(0.1));
        assert_eq!(then.steal_since(&then), None);
        let silent = CpuTimes { stalled: None, ticks: None, ..now.clone() };
        assert_eq!(silent.pressure_since(&then), None);
        assert_eq!(now.steal_since(&silent), None);
    }
}
