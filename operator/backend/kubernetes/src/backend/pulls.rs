//! Decides when to give up on pulling an image.
//!
//! One failed pull says little: the registry may have been busy, or the kubelet may have hit its own rate
//! limit. Failures are counted rather than timed, because a container's status keeps showing the last failure
//! for as long as the next attempt takes.

const FAILED: &str = "ErrImagePull";
const BACKING_OFF: &str = "ImagePullBackOff";
const MAX_FAILURES: u8 = 2;

/// Returns whether a container's failure, which begins with its waiting reason, is a pull that the kubelet
/// retries.
pub(super) fn is_retried(failure: &str) -> bool {
    failure.starts_with(FAILED) || failure.starts_with(BACKING_OFF)
}

/// The failed attempts to pull one container's image.
#[derive(Debug, Clone, Default)]
pub(super) struct FailedPulls {
    count: u8,
    /// Whether the previous status showed a failed attempt, which must not be counted again.
    was_failed: bool,
}

impl FailedPulls {
    /// Records the container's current failure, if it has one, and returns whether that failure is final.
    pub(super) fn see(&mut self, failure: Option<&str>) -> bool {
        let is_failed = failure.is_some_and(|failure| failure.starts_with(FAILED));
        self.count = self.count.saturating_add(u8::from(is_failed && !self.was_failed));
        self.was_failed = is_failed;
        failure.is_some_and(|failure| !is_retried(failure) || self.count >= MAX_FAILURES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_failed_pull_is_final_and_any_other_failure_at_once() {
        let mut pulls = FailedPulls::default();
        let failed = Some("ErrImagePull: pull QPS exceeded");
        let seen = [None, failed, failed, Some(BACKING_OFF), failed].map(|failure| pulls.see(failure));
        assert_eq!(seen, [false, false, false, false, true]);
        assert!(FailedPulls::default().see(Some("ErrImageNeverPull")));
    }
}
