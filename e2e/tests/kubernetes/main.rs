//! Scenarios on a real Kubernetes.
//!
//! `make test` runs the module `essentials`. `make test-all` adds `extended`, and `make soak` adds `soak`.

mod essentials;
#[path = "../everywhere/mod.rs"]
mod everywhere;
mod extended;
mod installed;
mod namespaced;
mod soak;
mod turns;

use parking_lot::{Mutex, MutexGuard};

/// Scenarios of one process run one after another; .config/nextest.toml sets how many run side by side.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock()
}
