//! Periodically measures the resource usage of every process, and the size of every node's directory.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use netsplit_e2e::{Kind, processes_of};
use parking_lot::{Mutex, MutexGuard};

const MIB: f64 = (1 << 20) as f64;
/// The size of the blocks that `stat` counts, regardless of the file system's own block size.
const BLOCK: f64 = 512.0;

/// The resource usage of one process at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Seconds since the meter started.
    pub at: f64,
    pub pid: i32,
    /// The proportional set size (PSS), in MiB.
    pub memory: f64,
    pub descriptors: f64,
    pub threads: f64,
}

/// What one node has on disk at one moment, in MiB.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    pub at: f64,
    pub store: f64,
    pub wal: f64,
    pub log: f64,
}

#[derive(Debug, Default)]
pub struct Readings {
    /// The measurements of each process, by node name, or by `outer` (the supervisor), `inner` (the sandbox)
    /// and `agent`.
    pub processes: BTreeMap<String, Vec<Usage>>,
    pub disks: BTreeMap<String, Vec<Disk>>,
    /// The size of the supervisor's own logs over time.
    pub supervisor_log: Vec<(f64, f64)>,
}

impl Readings {
    /// Formats all readings as CSV with the columns `seconds,subject,quantity,value`. Memory and disk usage
    /// are in MiB.
    pub fn csv(&self) -> String {
        let mut out = "seconds,subject,quantity,value\n".to_owned();
        let mut line = |at: f64, subject: &str, quantity: &str, value: f64| {
            writeln!(out, "{at:.1},{subject},{quantity},{value:.3}").expect("a String takes it all");
        };
        for (subject, usages) in &self.processes {
            for usage in usages {
                line(usage.at, subject, "memory", usage.memory);
                line(usage.at, subject, "open files", usage.descriptors);
                line(usage.at, subject, "threads", usage.threads);
            }
        }
        for (subject, disks) in &self.disks {
            for disk in disks {
                line(disk.at, subject, "store", disk.store);
                line(disk.at, subject, "wal", disk.wal);
                line(disk.at, subject, "log", disk.log);
            }
        }
        self.supervisor_log.iter().for_each(|(at, log)| line(*at, "supervisor", "log", *log));
        out
    }
}

/// A background thread that takes readings until this value is dropped.
#[derive(Debug)]
pub struct Meter {
    started: Instant,
    readings: Arc<Mutex<Readings>>,
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Meter {
    /// Starts measuring `testnet`, which must be the only one in the state directory.
    pub fn start(state: PathBuf, testnet: &str, every: Duration) -> Self {
        let readings = Arc::new(Mutex::new(Readings::default()));
        let (stop, stopped) = mpsc::channel();
        let started = Instant::now();
        let (shared, root) = (Arc::clone(&readings), state.join(testnet));
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                read(&state, &root, started.elapsed().as_secs_f64(), &shared);
            }
        });
        Self { started, readings, stop: Some(stop), thread: Some(thread) }
    }

    /// Returns the seconds since the meter started, which is the time scale of the readings.
    pub fn now(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    pub fn readings(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock()
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        drop(self.stop.take());
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            eprintln!("the thread that measures has panicked");
        }
    }
}

fn read(state: &Path, root: &Path, at: f64, readings: &Mutex<Readings>) {
    for process in processes_of(state) {
        let name = match (process.kind, process.node) {
            (Kind::Node, Some(node)) => node,
            (Kind::Supervisor, _) => "outer".to_owned(),
            (Kind::Sandbox, _) => "inner".to_owned(),
            (Kind::Agent, _) => "agent".to_owned(),
            _ => continue,
        };
        // The process may have exited in the meantime, or not have started yet.
        if let Some(usage) = usage(process.pid, at) {
            readings.lock().processes.entry(name).or_default().push(usage);
        }
    }
    let logs = root.join("logs");
    for node in entries(&root.join("nodes")) {
        let Some(name) = node.file_name().and_then(|name| name.to_str()) else { continue };
        let disk = Disk {
            at,
            store: mib(&node.join("data/db")),
            wal: mib(&node.join("data/wal")),
            log: logs_of(&logs, name),
        };
        readings.lock().disks.entry(name.to_owned()).or_default().push(disk);
    }
    let own = logs_of(root, "netsplit") + logs_of(&logs, "netsplit");
    readings.lock().supervisor_log.push((at, own));
}

/// Measures a process. Returns `None` if it has exited.
fn usage(pid: i32, at: f64) -> Option<Usage> {
    let field = |file: &str, name: &str| -> Option<f64> {
        let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(name))?;
        value.trim_start_matches(':').trim().trim_end_matches("kB").trim().parse().ok()
    };
    Some(Usage {
        at,
        pid,
        memory: field("smaps_rollup", "Pss:")? * 1024.0 / MIB,
        descriptors: fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as f64,
        threads: field("status", "Threads:")?,
    })
}

/// Returns the size of the log with this name and of its rotated files, in MiB.
fn logs_of(dir: &Path, name: &str) -> f64 {
    let own = format!("{name}.log");
    let is_log = |file: &PathBuf| {
        file.file_name().and_then(|file| file.to_str()).is_some_and(|file| file.starts_with(&own))
    };
    entries(dir).iter().filter(|file| is_log(file)).map(|file| mib(file)).sum()
}

/// Returns the disk usage of a file or directory, in MiB. A file that disappears during the scan counts as
/// empty.
fn mib(path: &Path) -> f64 {
    let Ok(metadata) = path.symlink_metadata() else { return 0.0 };
    let below: f64 = if metadata.is_dir() { entries(path).iter().map(|entry| mib(entry)).sum() } else { 0.0 };
    below + metadata.blocks() as f64 * BLOCK / MIB
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let found: io::Result<Vec<PathBuf>> =
        fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    found.unwrap_or_default()
}
