//! Remembers the specs that could not be built. A template may take many seconds to reach its limits, so it
//! must not be rendered at every reconciliation.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use netsplit_spec::crd::AcceptedSpec;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time after which an unchanged spec is built again, because the error may have been the machine's. It
/// doubles after each failure.
pub const FIRST_BACKOFF: Duration = Duration::from_mins(1);
const MAX_BACKOFF: Duration = Duration::from_mins(30);

#[derive(Default)]
pub struct FailedBuilds {
    hasher: RandomState,
    /// The failures, by a hash of the testnet's UID, spec and Chain.
    failures: Mutex<HashMap<u64, Failure>>,
}

#[derive(Clone)]
struct Failure {
    message: String,
    at: Instant,
    backoff: Duration,
}

impl FailedBuilds {
    /// Calls `build`, or returns its earlier error if it has recently failed for the same input. No lock is
    /// held during the call, so other testnets do not wait for it.
    pub fn with_backoff<T>(
        &self,
        uid: &str,
        input: &AcceptedSpec,
        build: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let key = self.hasher.hash_one((uid, &input.spec, &input.chain));
        let earlier = self.failures.lock().get(&key).cloned();
        let backoff = match earlier {
            Some(earlier) if earlier.at.elapsed() < earlier.backoff => return Err(earlier.message),
            Some(earlier) => (2 * earlier.backoff).min(MAX_BACKOFF),
            None => FIRST_BACKOFF,
        };
        let built = build();
        let mut failures = self.failures.lock();
        // A failure that was not retried in time belongs to a testnet that was edited or deleted.
        failures.retain(|other, failure| *other != key && failure.at.elapsed() < 2 * failure.backoff);
        if let Err(message) = &built {
            failures.insert(key, Failure { message: message.clone(), at: Instant::now(), backoff });
        }
        built
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failed_build_is_repeated_only_after_a_change_or_its_backoff() {
        let builds = FailedBuilds::default();
        let is_built = |uid: &str, spec: &str, chain: &str| {
            let input = AcceptedSpec { generation: 1, spec: spec.to_owned(), chain: Some(chain.to_owned()) };
            let mut is_called = false;
            let built = builds.with_backoff::<()>(uid, &input, || {
                assert!(!builds.failures.is_locked());
                is_called = true;
                Err("too large".to_owned())
            });
            assert_eq!(built.unwrap_err(), "too large");
            is_called
        };
        for (uid, spec, chain) in [("1", "a", "a"), ("2", "a", "a"), ("1", "b", "a"), ("1", "a", "b")] {
            assert!(is_built(uid, spec, chain));
            assert!(!is_built("1", "a", "a"));
        }
        for expected in [true, false, true] {
            tokio::time::advance(FIRST_BACKOFF).await;
            assert_eq!(is_built("1", "a", "a"), expected);
        }
        assert_eq!(builds.failures.lock().len(), 1);
    }
}
