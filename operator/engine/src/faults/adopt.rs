//! Adopting faults that another process applied.

use std::time::Duration;

use netsplit_plan::{Effect, LinkFault};
use tokio::time::Instant;

use super::{Fault, RENEWALS};

/// A fault of an experiment that another process applied.
#[derive(Clone, Debug)]
pub struct Adopted {
    pub owner: String,
    pub name: String,
    pub effect: Effect<String>,
    pub lasts: Duration,
    pub applied_at_ms: Option<u64>,
    /// When that process last stored the fault's state; until then it renewed the lease.
    pub kept_at_ms: u64,
    pub proven: bool,
    /// It was healed, or its heal was requested.
    pub is_over: bool,
    pub healed_at_ms: Option<u64>,
}

impl Adopted {
    /// The time without renewal, if the lease may have expired: applying the fault again would hide the gap.
    fn unrenewed(&self, lease: Duration, now_ms: u64) -> Option<Duration> {
        let unrenewed = Duration::from_millis(now_ms.saturating_sub(self.kept_at_ms));
        // The state may have been stored just before a renewal was due.
        (!self.is_over && unrenewed + lease / RENEWALS >= lease).then_some(unrenewed)
    }

    /// Converts it to an active fault, or to a healed one if it is over. `change` has nodes by index.
    pub(super) fn into_fault(self, change: Option<LinkFault>, lease: Duration, now_ms: u64) -> Fault {
        let expired = self.unrenewed(lease, now_ms);
        let since_ms = self.applied_at_ms.unwrap_or(now_ms);
        let ends_ms = since_ms + self.lasts.as_millis() as u64;
        let ends_at = Instant::now() + Duration::from_millis(ends_ms.saturating_sub(now_ms));
        let is_over = self.is_over || expired.is_some();
        let healed_at_ms = match expired {
            Some(_) => now_ms.min(self.kept_at_ms + lease.as_millis() as u64),
            None => self.healed_at_ms.unwrap_or(now_ms),
        };
        let mut fault = Fault {
            since_ms,
            until: Some((ends_at, ends_ms)),
            applied_at_ms: self.applied_at_ms,
            healed_at_ms: is_over.then_some(healed_at_ms),
            was_proven: self.proven,
            proof: "proven before another operator took over".to_owned(),
            adopted_open: is_over,
            change,
            ..Fault::new(&self.owner, &self.name, self.effect, Some(self.lasts))
        };
        if let Some(unrenewed) = expired {
            fault.violate(format!(
                "no operator renewed it for {:.1} s (was the API server unreachable?): its lease of {} s expired",
                unrenewed.as_secs_f64(),
                lease.as_secs()
            ));
        }
        fault
    }
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{CutState, Proof};
    use netsplit_plan::CutFault;

    use super::super::evidence::evidence;
    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    /// Applied at 1,000 s, for ten minutes, and proven.
    fn left(kept_at_ms: u64) -> Adopted {
        Adopted {
            owner: "e".to_owned(),
            name: "split".to_owned(),
            effect: Effect::Cut(CutFault { link_sets: Vec::new() }),
            lasts: Duration::from_mins(10),
            applied_at_ms: Some(1_000_000),
            kept_at_ms,
            proven: true,
            is_over: false,
            healed_at_ms: None,
        }
    }

    #[test]
    fn an_adopted_fault_keeps_its_planned_end() {
        let before = Instant::now();
        let fault = left(1_100_000).into_fault(None, LEASE, 1_123_999);
        assert_eq!((fault.state(), fault.healed_at_ms, fault.was_proven), ("applying", None, true));
        let (ends, ends_ms) = fault.until.unwrap();
        assert_eq!(ends_ms, 1_600_000);
        let left = Duration::from_millis(1_600_000 - 1_123_999);
        assert!(ends >= before + left && ends <= Instant::now() + left);
    }

    #[test]
    fn a_fault_whose_lease_may_have_expired_is_not_applied_again() {
        // A renewal was due within six seconds of the stored state.
        let fault = left(1_100_000).into_fault(None, LEASE, 1_124_000);
        assert_eq!((fault.state(), fault.healed_at_ms), ("violated", Some(1_124_000)));
        let fault = left(1_100_000).into_fault(None, LEASE, 1_162_000);
        assert_eq!((fault.is_open(), fault.healed_at_ms), (true, Some(1_130_000)));
        assert!(
            fault.violations[0].starts_with("no operator renewed it for 62.0 s"),
            "{:?}",
            fault.violations
        );
    }

    #[test]
    fn a_fault_that_was_healed_before_its_adoption_is_not_violated() {
        let over = Adopted { is_over: true, healed_at_ms: Some(1_099_000), ..left(1_100_000) };
        let fault = over.into_fault(None, LEASE, 1_162_000);
        assert_eq!((fault.state(), fault.healed_at_ms), ("open", Some(1_099_000)));
    }

    /// Measurements after a heal show only that the fault is gone.
    #[test]
    fn a_heal_does_not_prove_a_fault() {
        let over = |proven| {
            let over = Adopted { proven, is_over: true, ..left(1_100_000) };
            let mut fault = over.into_fault(None, LEASE, 1_123_999);
            fault.evidence = Some(evidence(&fault, CutState::Open, Proof::Proven));
            (fault.is_open(), fault.observed().proven)
        };
        assert_eq!((over(true), over(false)), ((true, true), (true, false)));
    }
}
