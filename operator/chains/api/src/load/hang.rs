//! For how long a node has left a lane's calls unanswered.
//!
//! A lane sends little to such a node, so few latencies show the hang. Each transfer that falls due meanwhile is counted
//! with the age of the hang. Those ages are, in reverse order, the times that the transfers would have waited.

use std::time::Duration;

use tokio::time::Instant;

/// A call to a node that does not run fails within this time. After a longer one, the client has waited for the node.
pub(super) const FAILS_WITHIN: Duration = Duration::from_millis(500);
/// Any call may take this long.
const NOTICED_AFTER: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Hang {
    since: Option<Instant>,
    open_calls: usize,
    /// When a call that had waited last failed.
    timed_out_at: Option<Instant>,
}

impl Hang {
    /// Returns the time for [`Self::end`].
    pub fn call(&mut self) -> Instant {
        let now = Instant::now();
        self.open_calls += 1;
        self.since.get_or_insert(now);
        now
    }

    /// A node whose calls fail at once is down, and does not hang.
    pub fn end(&mut self, called_at: Instant, is_answered: bool) {
        self.open_calls -= 1;
        // A connection that is given up takes its newer calls with it.
        let has_failed_alone = self.open_calls == 0 && self.timed_out_at.is_none_or(|at| at <= called_at);
        if is_answered {
            self.since = (self.open_calls > 0).then(Instant::now);
        } else if called_at.elapsed() >= FAILS_WITHIN {
            self.timed_out_at = Some(Instant::now());
        } else if has_failed_alone {
            self.since = None;
        }
    }

    /// `None` while the node answers in time, or is down.
    pub fn age(&self) -> Option<Duration> {
        self.since.map(|since| since.elapsed()).filter(|age| *age >= NOTICED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_hang_outlasts_calls_that_time_out_and_ends_with_an_answer_or_a_refusal() {
        let mut hang = Hang::default();
        let first = hang.call();
        assert_eq!(hang.age(), None);
        advance(2 * SECOND).await;
        let second = hang.call();
        advance(SECOND / 10).await;
        hang.end(first, false);
        hang.end(second, false);
        assert_eq!(hang.age(), Some(2 * SECOND + SECOND / 10));
        let refused = hang.call();
        hang.end(refused, false);
        assert_eq!(hang.age(), None);

        let slow = hang.call();
        advance(SECOND / 10).await;
        assert_eq!(hang.age(), Some(SECOND / 10));
        hang.end(slow, true);
        advance(SECOND).await;
        assert_eq!(hang.age(), None);
    }
}
