//! Scenarios on a real Kubernetes.

mod admission;
mod blocked;
mod chains;
mod changes;
mod chart;
mod checks;
mod clocks;
mod command_line;
mod consensus;
mod edits;
#[path = "../everywhere/mod.rs"]
mod everywhere;
mod evicted;
mod experiments;
mod files;
mod images;
mod installed;
mod ipv6;
mod limits;
mod links;
mod monitors;
mod neighbours;
mod node_faults;
mod observe;
mod oldest;
mod peers;
mod refused;
mod restored;
mod scope;
mod succession;
mod test_cluster;
mod upgrades;
mod waiting;
mod wallet;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Scenarios of one process run one after another; .config/nextest.toml sets how many run side by side.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    // A scenario that failed has cleaned up.
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}
