//! How long a node has waited for a processor, and how much memory it uses.

use std::{io, path::Path};

use crate::files;

/// The file in which a shim publishes its totals for the agent, which cannot see the processes in the node's
/// container.
const FILE: &str = "cpu-wait";
/// The file in which a shim publishes the resident memory of the node's processes, in bytes.
const MEMORY_FILE: &str = "memory";

/// The running totals of a node. They start from zero again with a new meter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuWait {
    pub measured_ms: u64,
    /// The part of `measured_ms` in which the processes were ready to run, but had no processor.
    pub waited_ms: u64,
}

pub fn write(
    folder: &Path,
    CpuWait { measured_ms, waited_ms }: CpuWait,
    resident_bytes: u64,
) -> io::Result<()> {
    files::replace(folder, FILE, &format!("{measured_ms} {waited_ms}"))?;
    files::replace(folder, MEMORY_FILE, &resident_bytes.to_string())
}

/// Reads the totals that a shim has published.
pub fn read(folder: &Path) -> io::Result<Option<CpuWait>> {
    let text = files::read(folder, FILE)?;
    let parse = |(measured, waited): (&str, &str)| {
        Some(CpuWait { measured_ms: measured.parse().ok()?, waited_ms: waited.parse().ok()? })
    };
    Ok(text.split_once(' ').and_then(parse))
}

/// Reads the resident memory that a shim has published, in bytes.
pub fn read_memory(folder: &Path) -> io::Result<Option<u64>> {
    Ok(files::read(folder, MEMORY_FILE)?.parse().ok())
}
