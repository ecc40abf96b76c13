//! `forks`: only few mined blocks end up on losing branches, and no losing branch is long.

use netsplit_spec::{ForkLimits, Share};
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{Branches, Problem, Reason, record::view::Record, rules::evidence::Need};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forks {
    limits: ForkLimits,
    /// The counts of the whole run.
    seen: Option<Branches>,
    /// The counts of earlier operators. Each operator starts with an empty tree of blocks.
    earlier: Option<Branches>,
}

pub(super) fn text(limits: ForkLimits) -> String {
    let parts = [
        limits.deepest.map(|blocks| format!("{blocks} blocks deep")),
        limits.stale.map(|share| format!("{share} of all blocks")),
    ];
    format!("forks at most {}", parts.into_iter().flatten().collect::<Vec<_>>().join(" and "))
}

impl Forks {
    pub fn new(limits: ForkLimits) -> Self {
        Self { limits, seen: None, earlier: None }
    }

    pub fn resume(&mut self) {
        self.earlier = self.seen;
    }

    pub fn see(&mut self, now: Branches) {
        let earlier = self.earlier.unwrap_or_default();
        self.seen = Some(Branches {
            mined: earlier.mined + now.mined,
            stale: earlier.stale + now.stale,
            deepest: earlier.deepest.max(now.deepest),
            unseen: earlier.unseen + now.unseen,
            ..now
        });
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let Branches { mined, stale, deepest, unseen, .. } =
            record.at_end.then_some(self.seen.unwrap_or_default())?;
        let detail = format!("{stale} of {mined} blocks have lost, at most {deepest} in a row");
        let millionths = |share: Share| u64::from(share.as_millionths());
        let too_deep = self.limits.deepest.map_or(0, |limit| deepest.saturating_sub(limit.into()));
        let allowed = |limit| mined * millionths(limit) / millionths(Share::ALL);
        let too_many = self.limits.stale.map_or(0, |limit| stale.saturating_sub(allowed(limit)));
        let reason = if mined == 0 {
            return Some(Ruling::invalid(Reason::BlocksNotCompared, "no block was mined: raise `settle`"));
        } else if too_deep > 0 {
            Reason::ForkTooDeep
        } else if too_many > 0 {
            Reason::TooManyStaleBlocks
        } else if unseen > 0 {
            let why = format!(
                "{unseen} of {mined} blocks were final before their rivals could be seen: raise `finalDepth`"
            );
            return Some(Ruling::invalid(Reason::BlocksNotCompared, why));
        } else {
            // Nodes forget a branch that has lost, so it cannot be read after a gap.
            let needs = [Need::Driven { longest_gap_ms: 0 }, Need::Blocks];
            return Some(Ruling::passed_with(record, &needs, detail, None));
        };
        // A busy host explains at most as many stale blocks as were mined while it was busy.
        let run = record.so_far();
        let mining_ms = too_deep.max(too_many) * run.lasts_ms() / mined;
        Some(Ruling::failed_unless(
            record.invalidating_cause_lasting(run, mining_ms),
            Problem::new(reason, detail),
        ))
    }
}
