//! Coordinates manual load with a testnet's own load.
//!
//! On a cluster, the two loads are sent by different processes from the same accounts, so each would use the
//! other's nonces. A manual sender therefore puts a mark on the Testnet object, and renews the mark while it
//! sends. All other loads, including the operator's, wait until the mark is removed or expires.

use std::{fmt, time::Duration};

use k8s_openapi::jiff::Timestamp;

/// The annotation that contains the mark.
pub const MARK: &str = "netsplit.dev/load-by-hand";
/// The condition that reports whether the operator's own load is waiting, and for which manual sender.
pub const LOAD_MADE_WAY: &str = "LoadMadeWay";
/// The time after which a mark expires unless it is renewed. Its sender is then assumed to have exited.
pub const LEASE: Duration = Duration::from_secs(15);

/// The parsed value of the [`MARK`] annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The time of the last renewal, according to the sender's clock.
    pub renewed: Timestamp,
    /// The sender's name, which is unique and meant to be shown to users.
    pub by: String,
}

impl Mark {
    /// Parses the annotation's value. Any text is accepted, but one that netsplit did not write yields a mark
    /// that has already expired.
    pub fn read(text: &str) -> Self {
        let read = text.split_once(' ').and_then(|(time, by)| Some((time.parse().ok()?, by)));
        let (renewed, by) = read.unwrap_or((Timestamp::MIN, text));
        Self { renewed, by: by.to_owned() }
    }

    /// Returns whether the mark has expired. A renewal time in the future is tolerated up to one lease,
    /// because the clocks of two machines may differ by a few seconds.
    pub fn is_over(&self, now: Timestamp) -> bool {
        now.duration_since(self.renewed).unsigned_abs() >= LEASE
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.renewed, self.by)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_as_it_was_written_and_ends() {
        let renewed: Timestamp = "2026-01-01T00:00:05.25Z".parse().unwrap();
        let mark = Mark { renewed, by: "me@here (1f)".to_owned() };
        assert_eq!(Mark::read(&mark.to_string()), mark);
        assert!(!mark.is_over(renewed + Duration::from_secs(14)));
        assert!(mark.is_over(renewed + LEASE));
        assert!(Mark::read("somebody wrote this").is_over(renewed));
    }
}
