//! Tracks how long a node has left a lane's calls unanswered.
//!
//! A lane sends few transfers to a node that hangs, so few measured latencies reveal the hang. Each transfer
//! that becomes due during a hang is therefore recorded with the current age of the hang. In reverse order,
//! these ages are the times that the transfers would have waited.

use std::time::Duration;

use tokio::time::Instant;

/// A call to a node that is not running fails within this time. If a call took longer to fail, the client was
/// waiting for the node.
pub(super) const FAILS_WITHIN: Duration = Duration::from_millis(500);
/// The age from which a hang is reported. Any call may take this long.
const NOTICED_AFTER: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Hang {
    since: Option<Instant>,
    open_calls: usize,
    /// The last time that a call failed after it had waited for the node.
    timed_out_at: Option<Instant>,
}

impl Hang {
    /// Records the start of a call, and returns the time to pass to [`Self::end`].
    pub fn call(&mut self) -> Instant {
        let now = Instant::now();
        self.open_calls += 1;
        self.since.get_or_insert(now);
        now
    }

    /// Records the end of a call. A node whose calls fail immediately is down, which does not count as a
    /// hang.
    pub fn end(&mut self, called_at: Instant, is_answered: bool) {
        self.open_calls -= 1;
        // When a connection times out, the newer calls on it fail too, even though they have not waited long.
        let has_failed_alone = self.open_calls == 0 && self.timed_out_at.is_none_or(|at| at <= called_at);
        if is_answered {
            self.since = (self.open_calls > 0).then(Instant::now);
        } else if called_at.elapsed() >= FAILS_WITHIN {
            self.timed_out_at = Some(Instant::now());
        } else if has_failed_alone {
            self.since = None;
        }
    }

    /// Returns the age of the current hang, or `None` if the node answers in time or is down.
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
