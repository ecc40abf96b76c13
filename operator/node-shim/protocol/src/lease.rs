//! The lease that ends a fault when nothing renews it.

use std::time::{Duration, Instant};

/// The time for which a fault stays in force unless it is renewed.
///
/// A lease only keeps the time. Its owner waits until [`Self::expires_at`], and then ends the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    duration: Duration,
    expires_at: Instant,
}

impl Lease {
    /// Starts a lease at `now`.
    pub fn new(duration: Duration, now: Instant) -> Self {
        Self { duration, expires_at: now + duration }
    }

    /// Returns how long the lease lasts from its start, and from each renewal.
    pub fn duration(self) -> Duration {
        self.duration
    }

    /// Returns the first instant at which the lease counts as expired.
    pub fn expires_at(self) -> Instant {
        self.expires_at
    }

    /// Returns the time until the lease expires, which is zero once it has.
    pub fn remaining(self, now: Instant) -> Duration {
        self.expires_at.saturating_duration_since(now)
    }

    pub fn is_expired(self, now: Instant) -> bool {
        self.expires_at <= now
    }

    /// Restarts the lease at `now`. An expired lease stays expired, because its fault may already have ended.
    pub fn renew(&mut self, now: Instant) {
        if !self.is_expired(now) {
            self.expires_at = now + self.duration;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_renewal_restarts_the_whole_duration() {
        let start = Instant::now();
        let mut lease = Lease::new(SECOND * 3, start);
        assert_eq!(lease.remaining(start + SECOND), SECOND * 2);
        lease.renew(start + SECOND * 2);
        assert_eq!(lease.expires_at(), start + SECOND * 5);
        assert!(!lease.is_expired(start + SECOND * 4));
    }

    #[test]
    fn an_expired_lease_is_not_renewed() {
        let start = Instant::now();
        let mut lease = Lease::new(SECOND, start);
        lease.renew(start + SECOND);
        assert!(lease.is_expired(start + SECOND));
        assert_eq!(lease.remaining(start + SECOND * 2), Duration::ZERO);
    }
}
