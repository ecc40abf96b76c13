//! Scenarios on a real Kubernetes.
//!
//! `make test` runs the modules `essentials` and `setup`. `make test-all` adds `extended`, and `make soak` adds
//! `soak`.
//! `make test-chains` runs `real_chains`.

mod essentials;
#[path = "../everywhere/mod.rs"]
mod everywhere;
mod extended;
mod installed;
mod namespaced;
mod real_chains;
mod setup;
mod soak;
mod turns;

use parking_lot::{Mutex, MutexGuard};

/// Takes the lock that serializes the scenarios of one process. .config/nextest.toml sets how many processes
/// run in parallel.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock()
}
