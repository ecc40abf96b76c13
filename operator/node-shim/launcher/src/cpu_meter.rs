//! Measures how long a node's processes wait for a processor, using the scheduler's statistics for each
//! thread.
//!
//! The waits of all threads that were kept from their work are added up, and capped at the elapsed time. This
//! overestimates the wait of a node whose threads wait at the same time, so it errs on the side of reporting
//! a node as starved. Idle threads are left out. Each of them waits for a moment whenever a timer wakes it,
//! and dozens of them would add up to a starved node.
//!
//! The kernel forgets the waits of a thread that has exited. If a sample finds a new thread that is ready to
//! run, the whole time since the previous sample therefore counts as waiting. Over many samples, this gives
//! the share of time in which short-lived threads and processes had work to do.
//!
//! With each sample, a shim also publishes the resident memory of the same processes.

use std::{
    collections::BTreeMap,
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

use netsplit_container::{kernel, sidecars};
use netsplit_shim_protocol::cpu_wait::{self, CpuWait};
use nix::unistd::Pid;

/// The minimum time between two samples of a shim.
const PUBLISH_EVERY: Duration = Duration::from_secs(2);

/// A thread counts as kept from its work if it waited for at least the time between two samples divided by
/// this number.
const BUSY_PARTS: u32 = 10;
/// A thread also counts as kept from its work if its waits were this long on average. This detects work that
/// passes through many threads in turn.
const LONG_WAIT: Duration = Duration::from_millis(20);

/// The statistics of one thread since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Thread {
    waited: Duration,
    /// How often the thread was scheduled on a processor.
    turns: u64,
    /// Whether the thread is running or waiting for a processor.
    is_ready: bool,
}

impl Thread {
    /// Returns how long the thread was kept from its work in the time that has `passed` since an earlier
    /// sample.
    fn hindered_since(self, before: Option<&Self>, passed: Duration) -> Duration {
        if before.is_none() && self.is_ready {
            return passed;
        }
        let before = before.copied().unwrap_or_default();
        let waited = self.waited.saturating_sub(before.waited);
        let turns = u32::try_from(self.turns.saturating_sub(before.turns)).unwrap_or(u32::MAX);
        let is_hindered = waited >= passed / BUSY_PARTS || waited / turns.max(1) >= LONG_WAIT;
        if is_hindered { waited } else { Duration::ZERO }
    }
}

/// The statistics of each thread, by thread id.
type Threads = BTreeMap<u32, Thread>;

/// Measures one node.
#[derive(Debug, Default)]
pub struct Meter {
    /// The time and the threads of the last sample. The map is empty if no thread could be read.
    last: Option<(Instant, Threads)>,
    totals: CpuWait,
}

impl Meter {
    /// Reads the threads of these processes, and returns the new totals. It blocks while it reads `/proc`.
    pub fn sample(&mut self, pids: impl IntoIterator<Item = Pid>, now: Instant) -> CpuWait {
        self.add(pids.into_iter().flat_map(threads).collect(), now)
    }

    fn add(&mut self, mut threads: Threads, now: Instant) -> CpuWait {
        // A kernel that keeps no statistics reports no turns.
        if threads.values().all(|thread| thread.turns == 0) {
            threads.clear();
        }
        if let Some((then, before)) = &self.last
            && !before.is_empty()
            && !threads.is_empty()
        {
            let passed = now.saturating_duration_since(*then);
            let hindered = |(id, thread): (&u32, &Thread)| thread.hindered_since(before.get(id), passed);
            let waited: Duration = threads.iter().map(hindered).sum();
            self.totals.measured_ms += passed.as_millis() as u64;
            self.totals.waited_ms += waited.min(passed).as_millis() as u64;
        }
        self.last = Some((now, threads));
        self.totals
    }

    /// Measures the sidecars' containers, and all descendants of this process except the families of `scripts`.
    /// It writes the totals into the folder, unless the last sample is recent. Only the shim calls this.
    pub fn publish(&mut self, folder: &Path, scripts: &[Pid], now: Instant) -> io::Result<()> {
        if self.last.as_ref().is_some_and(|(then, _)| now < *then + PUBLISH_EVERY) {
            return Ok(());
        }
        let table = kernel::ProcessTable::read();
        let of_scripts = table.families(scripts.iter().copied());
        let below = table.families([Pid::this()]).into_iter().skip(1).filter(|pid| !of_scripts.contains(pid));
        let below = below.chain(sidecars::processes());
        let resident_bytes: u64 = below.clone().filter_map(kernel::resident_bytes).sum();
        cpu_wait::write(folder, self.sample(below, now), resident_bytes)
    }
}

/// Reads the threads of a process, and skips those that exit in the meantime.
fn threads(pid: Pid) -> impl Iterator<Item = (u32, Thread)> {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().filter_map(|entry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let read = |file: &str| kernel::read_lossy(entry.path().join(file));
        Some((id, parse(&read("stat")?, &read("schedstat")?)?))
    })
}

/// Parses a thread's `stat` and `schedstat` files. The latter has the form `RUN_NS WAIT_NS TIMESLICES`.
fn parse(stat: &str, schedstat: &str) -> Option<Thread> {
    let [_, waited, turns] = schedstat.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    Some(Thread {
        waited: Duration::from_nanos(waited.parse().ok()?),
        turns: turns.parse().ok()?,
        is_ready: kernel::after_name(stat)?.starts_with('R'),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_without_statistics_gives_no_measurement() {
        let measured_ms = |schedstat| {
            let threads = || parse("7 (a) b) S 1", schedstat).map(|thread| (7, thread)).into_iter().collect();
            let mut meter = Meter::default();
            let start = Instant::now();
            meter.add(threads(), start);
            meter.add(threads(), start + Duration::from_secs(1)).measured_ms
        };
        assert_eq!(["230987 6328891 3\n", "0 0 0\n", ""].map(measured_ms), [1_000, 0, 0]);
    }

    #[test]
    fn work_in_short_lived_threads_counts_as_waiting() {
        let waited_ms = |(new_id, stat): (u32, &str)| {
            let thread = |stat| parse(stat, "9 9 1").unwrap();
            let mut meter = Meter::default();
            let start = Instant::now();
            meter.add([(1, thread("1 (node) S 1"))].into(), start);
            meter.add([(new_id, thread(stat))].into(), start + Duration::from_secs(1)).waited_ms
        };
        let samples = [(2, "2 (step) R 1"), (2, "2 (step) S 1"), (1, "1 (node) R 1")];
        assert_eq!(samples.map(waited_ms), [1_000, 0, 0]);
    }

    #[test]
    fn many_idle_threads_do_not_add_up_to_a_starved_node() {
        let waited_ms = |(count, each_ms, turns): (u32, u64, u64)| {
            let threads = |thread: Thread| (0..count).map(|id| (id, thread)).collect();
            let mut meter = Meter::default();
            let start = Instant::now();
            meter.add(threads(Thread { turns: 1, ..Thread::default() }), start);
            let later = Thread { waited: Duration::from_millis(each_ms), turns: turns + 1, is_ready: false };
            meter.add(threads(later), start + Duration::from_secs(1)).waited_ms
        };
        let idle = (24, 40, 20);
        let busy = (4, 200, 60);
        let in_turn = (24, 40, 1);
        assert_eq!([idle, busy, in_turn].map(waited_ms), [0, 800, 960]);
    }

    #[test]
    fn the_waits_of_threads_add_up_to_at_most_the_time_that_has_passed() {
        let mut meter = Meter::default();
        let start = Instant::now();
        let mut add = |second: u64, waits_ms: &[(u32, u64)]| {
            let thread = |ms: u64| Thread { waited: Duration::from_millis(ms), turns: 1, is_ready: false };
            let threads = waits_ms.iter().map(|(id, ms)| (*id, thread(*ms))).collect();
            let totals = meter.add(threads, start + Duration::from_secs(second));
            (totals.measured_ms, totals.waited_ms)
        };
        assert_eq!(add(0, &[(1, 9_000), (2, 9_000)]), (0, 0), "earlier waits do not count");
        assert_eq!(add(1, &[(1, 9_100), (3, 200)]), (1_000, 300), "one thread has ended, and one is new");
        assert_eq!(add(2, &[(1, 10_000), (3, 1_100)]), (2_000, 1_300));
        assert_eq!(add(3, &[]), (2_000, 1_300), "a node without a process is not measured");
    }

    #[test]
    fn the_agent_reads_what_the_shim_has_published() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(cpu_wait::read(folder.path()).unwrap(), None);
        let totals = CpuWait { measured_ms: 900, waited_ms: 40 };
        Meter { last: None, totals }.publish(folder.path(), &[], Instant::now()).unwrap();
        assert_eq!(cpu_wait::read(folder.path()).unwrap(), Some(totals));
    }

    #[test]
    fn the_shim_publishes_the_memory_of_its_children() {
        use std::{io::Read as _, process::Stdio};

        let folder = tempfile::tempdir().unwrap();
        assert_eq!(cpu_wait::read_memory(folder.path()).unwrap(), None);
        let mut command = std::process::Command::new("sh");
        command.args(["-c", "echo; read line"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        Meter::default().publish(folder.path(), &[], Instant::now()).unwrap();
        child.wait().unwrap();
        assert!(cpu_wait::read_memory(folder.path()).unwrap() > Some(0));
    }
}
