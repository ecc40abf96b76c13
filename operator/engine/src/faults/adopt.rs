//! Adopting faults that another process applied.

use std::{collections::BTreeMap, time::Duration};

use netsplit_plan::Effect;
use tokio::time::Instant;

use super::{
    Fault, RENEWALS,
    ends::{end_of, ends},
    interposed::Interposed,
};

/// A fault of an experiment that another process applied.
#[derive(Clone, Debug)]
pub struct Adopted {
    pub owner: String,
    pub name: String,
    pub effect: Effect<String>,
    pub lasts: Duration,
    pub applied_at_ms: Option<u64>,
    /// When the other process last stored the fault's state. It renewed the lease at least until then.
    pub kept_at_ms: u64,
    pub proven: bool,
    /// Whether the fault was healed, or its heal was requested.
    pub is_over: bool,
    pub healed_at_ms: Option<u64>,
    /// How many power losses each of the fault's nodes had had before it.
    pub earlier_power_losses: BTreeMap<String, u32>,
}

/// Converts each adopted fault to an active fault, or to a healed one if it is over.
pub(super) fn faults(left: &[Adopted], lease: Duration, now_ms: u64) -> Vec<Fault> {
    // An `Instant` may be unable to represent a time in the past. The ends are therefore calculated as if the
    // first fault started now.
    let first_ms = left.iter().filter_map(|one| one.applied_at_ms).min().unwrap_or(now_ms);
    let first = Instant::now();
    // A heal that was only requested may not have reached the agents.
    let in_force = left.iter().filter(|one| one.healed_at_ms.is_none());
    let ends = ends(&in_force.map(|one| one.in_force(first, first_ms)).collect::<Vec<_>>());
    let fault = |one: &Adopted| {
        let fault = one.in_force(first, now_ms);
        let end_ms = end_of(&fault, &ends).map(|end| first_ms + (end - first).as_millis() as u64);
        one.as_of(fault, end_ms, lease, now_ms)
    };
    left.iter().map(fault).collect()
}

impl Adopted {
    /// Returns the fault as the other process had it. `now` is the instant that corresponds to `now_ms`.
    fn in_force(&self, now: Instant, now_ms: u64) -> Fault {
        let since_ms = self.applied_at_ms.unwrap_or(now_ms);
        let until_ms = since_ms + self.lasts.as_millis() as u64;
        Fault {
            since_ms,
            until: Some((now + Duration::from_millis(until_ms.saturating_sub(now_ms)), until_ms)),
            applied_at_ms: self.applied_at_ms,
            was_proven: self.proven,
            interposed: Interposed::adopted(self.earlier_power_losses.clone()),
            proof: format!(
                "{}proven before another operator took over",
                if self.proven { "" } else { "not " }
            ),
            ..Fault::new(&self.owner, &self.name, self.effect.clone(), Some(self.lasts))
        }
    }

    /// Updates `fault` with what has happened to it since the state was stored. `end_ms` is when it ends by
    /// itself, regardless of its lease.
    fn as_of(&self, mut fault: Fault, end_ms: Option<u64>, lease: Duration, now_ms: u64) -> Fault {
        let until_ms = fault.until.map_or(u64::MAX, |(_, until_ms)| until_ms);
        let lease_ms = lease.as_millis() as u64;
        // The state may have been stored just before a renewal was due.
        let surely_leased_ms = self.kept_at_ms + lease_ms - lease_ms / u64::from(RENEWALS);
        let ended_ms = now_ms.min(self.kept_at_ms + lease_ms).min(end_ms.unwrap_or(u64::MAX));
        if self.effect.upgrade().is_some() && self.healed_at_ms.is_none() {
            fault.healed_at_ms = Some(now_ms);
            fault.violate(
                "another operator took over during the upgrade, and does not know what the nodes ran before"
                    .to_owned(),
            );
        } else if self.is_over {
            fault.healed_at_ms = Some(self.healed_at_ms.unwrap_or(ended_ms));
        } else if now_ms.min(until_ms) >= surely_leased_ms {
            // Applying the fault again would hide that it was interrupted.
            fault.healed_at_ms = Some(ended_ms);
            fault.violate(format!(
                "no operator renewed it for {:.1} s (was the API server unreachable?): its lease of {} s expired",
                now_ms.saturating_sub(self.kept_at_ms) as f64 / 1_000.0,
                lease.as_secs()
            ));
        } else if now_ms >= until_ms {
            fault.healed_at_ms = Some(ended_ms);
        }
        fault.has_ended_by_itself = fault.healed_at_ms.is_some();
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

    /// Returns a proven fault that was applied at 1,000 s and lasts ten minutes.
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
            earlier_power_losses: BTreeMap::new(),
        }
    }

    fn adopt(one: Adopted, now_ms: u64) -> Fault {
        faults(&[one], LEASE, now_ms).remove(0)
    }

    #[test]
    fn a_fault_whose_time_was_over_within_its_lease_has_ended_by_itself() {
        let fault = adopt(left(1_590_000), 1_700_000);
        assert_eq!(
            (fault.stage().as_str(), fault.healed_at_ms, fault.was_proven),
            ("open", Some(1_601_000), true)
        );
        assert_eq!(adopt(left(1_590_000), 1_600_400).healed_at_ms, Some(1_600_400));
    }

    #[test]
    fn an_adopted_fault_keeps_its_planned_end() {
        let before = Instant::now();
        let fault = adopt(left(1_100_000), 1_123_999);
        assert_eq!((fault.stage().as_str(), fault.healed_at_ms, fault.was_proven), ("applying", None, true));
        let (ends, ends_ms) = fault.until.unwrap();
        assert_eq!(ends_ms, 1_600_000);
        let left = Duration::from_millis(1_600_000 - 1_123_999);
        assert!(ends >= before + left && ends <= Instant::now() + left);
    }

    #[test]
    fn a_fault_whose_lease_may_have_expired_is_not_applied_again() {
        // A renewal was due within six seconds of the stored state.
        let fault = adopt(left(1_100_000), 1_124_000);
        assert_eq!((fault.stage().as_str(), fault.healed_at_ms), ("violated", Some(1_124_000)));
        let fault = adopt(left(1_100_000), 1_162_000);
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
        let fault = adopt(over, 1_162_000);
        assert_eq!((fault.stage().as_str(), fault.healed_at_ms), ("open", Some(1_099_000)));
    }

    #[test]
    fn a_fault_whose_heal_was_only_requested_has_ended_by_itself_at_the_latest() {
        let healed_at_ms = |now_ms| adopt(Adopted { is_over: true, ..left(1_600_000) }, now_ms).healed_at_ms;
        assert_eq!([1_600_400, 1_608_000].map(healed_at_ms), [Some(1_600_400), Some(1_601_000)]);
    }

    /// Measurements after a heal show only that the fault is gone.
    #[test]
    fn a_heal_does_not_prove_a_fault() {
        let over = |proven| {
            let over = Adopted { proven, is_over: true, ..left(1_100_000) };
            let mut fault = adopt(over, 1_123_999);
            fault.evidence = Some(evidence(&fault, CutState::Open, Proof::Proven));
            assert_eq!(fault.proof_text().starts_with("not proven"), !proven);
            (fault.is_open(), fault.observed().proven)
        };
        assert_eq!((over(true), over(false)), ((true, true), (true, false)));
    }
}
