//! `forks`: few mined blocks lose, and no long branch.

use netsplit_spec::{ForkLimits, Share};
use serde::{Deserialize, Serialize};

use super::{Ruling, View};
use crate::experiment::{Branches, Reason};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forks {
    pub limits: ForkLimits,
    pub seen: Option<Branches>,
}

pub(super) fn text(limits: ForkLimits) -> String {
    let parts = [
        limits.deepest.map(|blocks| format!("{blocks} blocks deep")),
        limits.stale.map(|share| format!("{share} of all blocks")),
    ];
    format!("forks at most {}", parts.into_iter().flatten().collect::<Vec<_>>().join(" and "))
}

impl Forks {
    pub fn judge(&self, view: &View<'_>) -> Option<Ruling> {
        let Branches { mined, stale, deepest, unseen, .. } =
            view.at_end.then_some(self.seen.unwrap_or_default())?;
        let detail = format!("{stale} of {mined} blocks have lost, at most {deepest} in a row");
        let millionths = |share: Share| u64::from(share.as_millionths());
        let reason = if mined == 0 {
            return Some(Ruling::invalid(Reason::BlocksNotCompared, "no block was mined: raise `settle`"));
        } else if self.limits.deepest.is_some_and(|limit| deepest > limit.into()) {
            Reason::ForkTooDeep
        } else if self
            .limits
            .stale
            .is_some_and(|limit| stale * millionths(Share::ALL) > mined * millionths(limit))
        {
            Reason::TooManyStaleBlocks
        } else if unseen > 0 {
            let why = format!(
                "{unseen} of {mined} blocks were final before their rivals could be seen: raise `finalDepth`"
            );
            return Some(Ruling::invalid(Reason::BlocksNotCompared, why));
        } else {
            return Some(Ruling::passed(detail, None));
        };
        Some(Ruling::missed(view, (view.zero_ms, view.now_ms), reason, detail, None))
    }
}
