//! Rate-limits the log lines about connections whose peer is not known yet, so that unknown peers cannot fill
//! the log.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Lets through `per_second` lines a second and counts the rest.
#[derive(Debug)]
pub(crate) struct LogBudget {
    per_second: u32,
    state: Mutex<(Option<Instant>, u32, u64)>,
}

impl LogBudget {
    pub(crate) fn new(per_second: u32) -> Self {
        Self { per_second, state: Mutex::new((None, 0, 0)) }
    }

    /// Checks whether a line may be written now. If so, returns the number of lines that were suppressed
    /// before it.
    pub(crate) fn take(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        let (window, used, suppressed) = &mut *state;
        if window.is_none_or(|start| now.duration_since(start) >= Duration::from_secs(1)) {
            (*window, *used) = (Some(now), 0);
        }
        if *used < self.per_second {
            *used += 1;
            Some(std::mem::take(suppressed))
        } else {
            *suppressed += 1;
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_bounded_and_the_rest_counted() {
        let budget = LogBudget::new(2);
        let start = Instant::now();
        let written: Vec<_> = (0..5).filter_map(|_| budget.take(start)).collect();
        assert_eq!(written, [0, 0]);
        assert_eq!(budget.take(start + Duration::from_secs(1)), Some(3));
    }
}
