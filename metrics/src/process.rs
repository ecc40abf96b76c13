//! The standard `process_*` metrics. The collector of the `prometheus` crate is not used, because it counts
//! processor time in whole seconds, and an idle node uses only one second every two minutes.

use std::{
    fs,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use nix::{
    sys::resource::{Resource, getrlimit},
    time::ClockId,
};
use prometheus::Result;

use crate::Registry;

/// The source of the current process's metrics.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    started: SystemTime,
}

impl Process {
    /// Records the current time as the start time of the process. Call this when the program starts.
    pub fn started_now() -> Self {
        Self { started: SystemTime::now() }
    }

    /// Returns the current metrics of the process. A value that the kernel does not report is left out.
    pub fn read(&self) -> Result<Registry> {
        let mut registry = Registry::default();
        if let Ok(used) = ClockId::CLOCK_PROCESS_CPUTIME_ID.now() {
            registry
                .float_counter(
                    "process_cpu_seconds_total",
                    "Total user and system CPU time used by the process.",
                )?
                .inc_by(Duration::from(used).as_secs_f64());
        }
        let status = fs::read_to_string("/proc/self/status").ok();
        let field = |name: &str| -> Option<u64> {
            let rest = status.as_ref()?.lines().find_map(|line| line.strip_prefix(name))?;
            rest.split_whitespace().next()?.parse().ok()
        };
        let bytes = |name| field(name).map(|kib| kib << 10);
        let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
        let limit = getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(soft, _)| soft);
        let started = self.started.duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs());
        for (name, value, help) in [
            ("process_resident_memory_bytes", bytes("VmRSS:"), "Resident memory, including shared pages."),
            ("process_virtual_memory_bytes", bytes("VmSize:"), "The size of the virtual address space."),
            ("process_threads", field("Threads:"), "The number of threads."),
            ("process_open_fds", open, "Open file descriptors."),
            ("process_max_fds", limit, "The maximum number of open file descriptors."),
            ("process_start_time_seconds", started, "Unix time at which the process started."),
        ] {
            if let Some(value) = value {
                registry.float_gauge(name, help)?.set(value as f64);
            }
        }
        Ok(registry)
    }
}
