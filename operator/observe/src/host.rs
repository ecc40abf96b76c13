//! Measures the load on the host that runs the observer, the nodes and the links.
//!
//! To measure the scheduling lag, a thread repeatedly sleeps for 10 ms and records how late it wakes up. The
//! thread shares no runtime with other work, so only the host can delay it.

mod proc;

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use netsplit_plan::experiment::HostPressure;
use parking_lot::Mutex;

use self::proc::{CpuTimes, StealWindow};
use crate::ring::{Cursor, Ring};

/// How long the thread sleeps at a time.
const SLEEP: Duration = Duration::from_millis(10);
/// The number of samples that are kept, which covers one minute.
const KEPT: usize = 6_000;

/// Returns whether a test has replaced the host with one that is never under pressure. A scenario that
/// expects a missed limit then gets Failed even on a busy machine. This is always false without the
/// `replaceable-host` feature, which no release enables.
pub(crate) fn is_assumed_quiet() -> bool {
    cfg!(feature = "replaceable-host")
        && std::env::var_os("NETSPLIT_TEST_HOST").is_some_and(|host| host == "quiet")
}

struct Lags {
    samples: Ring<Duration>,
    /// When the current sleep began.
    asleep_since: Instant,
}

struct Shared {
    lags: Mutex<Lags>,
    stop: AtomicBool,
}

/// Samples the host's scheduling lag until it is dropped. This costs a hundred wake-ups per second.
pub struct HostSampler {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl fmt::Debug for HostSampler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostSampler").field("running", &self.thread.is_some()).finish_non_exhaustive()
    }
}

/// The position of one reader.
#[derive(Debug, Clone)]
pub struct HostCursor {
    lags: Cursor,
    times: CpuTimes,
    steal: StealWindow,
}

impl HostSampler {
    /// Starts the sampling thread. If the host cannot even start a thread, every reading reports it as
    /// overloaded.
    pub fn start() -> Self {
        Self::start_with(thread::sleep)
    }

    /// Works like [`start`](Self::start), but uses a custom sleep function.
    pub fn start_with(sleep: impl Fn(Duration) + Send + 'static) -> Self {
        let shared = Arc::new(Shared {
            lags: Mutex::new(Lags { samples: Ring::new(KEPT), asleep_since: Instant::now() }),
            stop: AtomicBool::new(false),
        });
        let sampled = Arc::clone(&shared);
        let spawned =
            thread::Builder::new().name("host-sampler".to_owned()).spawn(move || sample(&sampled, &sleep));
        let thread = spawned
            .inspect_err(
                |error: &io::Error| tracing::error!(%error, "cannot measure the host's scheduling lag"),
            )
            .ok();
        Self { shared, thread }
    }

    /// Returns a cursor for a reader that starts now.
    pub fn cursor(&self) -> HostCursor {
        let times = CpuTimes::read();
        HostCursor {
            lags: self.shared.lags.lock().samples.end(),
            steal: StealWindow::new(times.clone()),
            times,
        }
    }

    /// Returns the pressure on the host since `cursor` was last used. CPU steal is measured over at least the
    /// last half second.
    pub fn pressure(&self, cursor: &mut HostCursor) -> HostPressure {
        let times = CpuTimes::read();
        let since = std::mem::replace(&mut cursor.times, times.clone());
        let mut lags = {
            let lags = self.shared.lags.lock();
            let (samples, _) = lags.samples.read(&mut cursor.lags);
            let mut found: Vec<_> = samples.copied().collect();
            // A thread that is not scheduled writes no sample, so its current lag counts as one.
            found.push(lags.asleep_since.elapsed().saturating_sub(SLEEP));
            found
        };
        lags.sort_unstable();
        HostPressure {
            lag_p99_ms: millis(quantile(&lags, 99, 100)),
            lag_max_ms: millis(quantile(&lags, 1, 1)),
            cpu_pressure: times.pressure_since(&since),
            steal: cursor.steal.advance(times),
        }
    }
}

impl Drop for HostSampler {
    fn drop(&mut self) {
        // The thread exits after its current sleep, and is not joined.
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

fn sample(shared: &Shared, sleep: &impl Fn(Duration)) {
    while !shared.stop.load(Ordering::Relaxed) {
        let begun = Instant::now();
        shared.lags.lock().asleep_since = begun;
        sleep(SLEEP);
        let lag = begun.elapsed().saturating_sub(SLEEP);
        let mut lags = shared.lags.lock();
        lags.samples.push(lag);
        lags.asleep_since = Instant::now();
    }
}

/// Returns the smallest value that the fraction `numerator / denominator` of the sorted values does not
/// exceed.
fn quantile(sorted: &[Duration], numerator: usize, denominator: usize) -> Duration {
    let rank = (sorted.len() * numerator).div_ceil(denominator).max(1);
    sorted.get(rank - 1).copied().unwrap_or_default()
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(10);
        while !condition() {
            assert!(Instant::now() < deadline, "{what} within 10 s");
            thread::yield_now();
        }
    }

    #[test]
    fn quantiles_take_the_nearest_rank() {
        let of = |values: &[u64], n| {
            let values: Vec<_> = values.iter().copied().map(Duration::from_millis).collect();
            quantile(&values, n, 100).as_millis()
        };
        assert_eq!(of(&[], 99), 0);
        assert_eq!(of(&[7], 99), 7);
        assert_eq!(of(&[1, 2, 3, 4], 50), 2);
        let hundred: Vec<u64> = (1..=100).collect();
        assert_eq!(of(&hundred, 99), 99);
        assert_eq!(of(&hundred, 100), 100);
    }

    #[test]
    fn a_late_wake_up_is_a_lag() {
        let sampler = HostSampler::start_with(|time| thread::sleep(time + Duration::from_millis(60)));
        let mut cursor = sampler.cursor();
        wait_for("two samples", || {
            sampler.shared.lags.lock().samples.read(&mut Ring::<Duration>::beginning()).0.count() >= 2
        });
        let pressure = sampler.pressure(&mut cursor);
        assert!(pressure.lag_max_ms >= 60.0, "{pressure:?}");
        assert!(pressure.lag_p99_ms >= 60.0, "{pressure:?}");
    }

    #[test]
    fn a_thread_that_does_not_wake_at_all_is_a_lag_too() {
        let (wake, asleep) = mpsc::channel::<()>();
        let sampler = HostSampler::start_with(move |_| {
            // Sleeps until the test is over.
            assert!(asleep.recv().is_err());
        });
        let mut cursor = sampler.cursor();
        wait_for("a lag of 30 ms", || sampler.pressure(&mut cursor).lag_max_ms >= 30.0);
        drop(wake);
    }

    #[test]
    fn a_window_holds_only_its_own_samples() {
        let (sleeps, slow) = mpsc::channel::<Duration>();
        let (done, awake) = mpsc::channel::<()>();
        let sampler = HostSampler::start_with(move |_| {
            if let Ok(time) = slow.recv() {
                thread::sleep(time);
                // The receiver is gone at the end of the test.
                done.send(()).ok();
            }
        });
        let mut cursor = sampler.cursor();
        sleeps.send(Duration::from_millis(200)).unwrap();
        awake.recv().unwrap();
        // The sample is written after the sleep; the next one begins after that.
        sleeps.send(Duration::ZERO).unwrap();
        awake.recv().unwrap();
        assert!(sampler.pressure(&mut cursor).lag_max_ms >= 190.0);
        sleeps.send(Duration::ZERO).unwrap();
        awake.recv().unwrap();
        let pressure = sampler.pressure(&mut cursor);
        assert!(pressure.lag_max_ms < 190.0, "{pressure:?}");
    }
}
