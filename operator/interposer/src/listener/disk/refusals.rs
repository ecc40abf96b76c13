//! Remembers the calls that were refused with `ENOSYS`, and whether the node has gone on without them. It is pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::protocol::Status;

/// A node that cannot do without a call has logged that and stopped writing within this time.
const GIVING_UP: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Refusals {
    refused: BTreeSet<&'static str>,
    /// The time of each call's first refusal since the latest start of a process.
    recent: BTreeMap<&'static str, Duration>,
    tolerated: BTreeSet<&'static str>,
}

impl Refusals {
    pub fn add(&mut self, call: &'static str, now: Duration) {
        self.refused.insert(call);
        self.recent.entry(call).or_insert(now);
    }

    /// The writes of a new process do not show that its predecessor went on.
    pub fn note_start(&mut self) {
        self.recent.clear();
    }

    /// Notes a write or a sync in the node's folder.
    pub fn note_work(&mut self, now: Duration) {
        self.tolerated
            .extend(self.recent.extract_if(.., |_, at| now > *at + GIVING_UP).map(|(call, _)| call));
    }

    pub fn report(&self, status: &mut Status) {
        let names = |calls: &BTreeSet<&str>| calls.iter().map(|call| (*call).to_owned()).collect();
        status.refused = names(&self.refused);
        status.tolerated = names(&self.tolerated);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_excuses_a_failure_until_the_same_process_has_gone_on() {
        let excuses = |is_restarted: bool, worked_at: Duration, output: &str| {
            let mut refusals = Refusals::default();
            refusals.add("io_uring_setup", Duration::ZERO);
            if is_restarted {
                refusals.note_start();
            }
            refusals.note_work(worked_at);
            let mut status = Status::default();
            refusals.report(&mut status);
            !status.causes_after_failure(output).is_empty()
        };
        assert!(!excuses(false, 2 * GIVING_UP, "panic: bad block"));
        assert!(excuses(false, GIVING_UP / 2, "panic: bad block"));
        assert!(excuses(true, 2 * GIVING_UP, "panic: bad block"));
        assert!(excuses(false, 2 * GIVING_UP, "cannot read the log: Function not implemented"));
    }
}
