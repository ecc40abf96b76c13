//! The agent's record of each cut: its probes, its problems, and how it ended.

use std::{
    collections::VecDeque,
    net::IpAddr,
    time::{Duration, Instant},
};

use crate::{
    cuts::{Changed, Observed},
    model::{Cut, CutEvidence, CutState, PairEvidence, ProbeTotals, Proof},
    probe::{PAIRS, Probes, WatchId, sample},
    proof::{Facts, judge},
};

/// The number of ended cuts that are remembered for late requests.
const HISTORY: usize = 64;
/// The number of probes that must arrive on a pair before its link counts as open again.
const OPEN_AFTER: u64 = 2;
/// The time after which an unfinished heal is reported as a problem.
const HEAL_DEADLINE: Duration = Duration::from_secs(5);
/// The maximum number of problems that are recorded for each cut.
const PROBLEMS: usize = 8;

#[derive(Debug)]
struct Tracked {
    cut: Cut,
    watch: WatchId,
    deadline: Instant,
    lapsed: bool,
    drops: u64,
    rule_missing: bool,
    interrupted: Option<String>,
    problems: Vec<String>,
}

/// A cut that is no longer desired.
#[derive(Debug)]
struct Ended {
    evidence: CutEvidence,
    /// The watch of the cut's links and the time of the heal. It is set until their probes arrive.
    healing: Option<(WatchId, Instant)>,
    cut: Cut,
}

/// All cuts of one network.
#[derive(Debug, Default)]
pub struct Tracker {
    active: Vec<Tracked>,
    ended: VecDeque<Ended>,
}

impl Tracker {
    /// Records a change of the desired cuts that the kernel has applied.
    pub fn changed(&mut self, prober: &mut impl Probes, cuts: &[Cut], changed: &Changed, now: Instant) {
        let (kept, gone): (Vec<_>, Vec<_>) =
            self.active.drain(..).partition(|tracked| !changed.ended.contains(&tracked.cut.id));
        self.active = kept;
        for cut in cuts {
            let deadline = now + cut.lease;
            if let Some(tracked) = self.active.iter_mut().find(|tracked| tracked.cut.id == cut.id) {
                tracked.deadline = deadline;
                tracked.lapsed = false;
                tracked.cut = cut.clone();
                prober.extend(tracked.watch, deadline);
            } else {
                let watch = prober.watch(sample(cut, PAIRS), Some(deadline));
                self.active.push(Tracked {
                    cut: cut.clone(),
                    watch,
                    deadline,
                    lapsed: false,
                    drops: 0,
                    rule_missing: false,
                    interrupted: None,
                    problems: Vec::new(),
                });
            }
        }
        for tracked in &mut self.active {
            if let Some((_, open_for)) = changed.lapsed.iter().find(|(id, _)| *id == tracked.cut.id) {
                let open_for = open_for.as_millis();
                tracked.interrupt(format!("its lease ended {open_for} ms before it was renewed"));
            }
            if changed.rebuilt {
                tracked.interrupt("its rules were removed from the kernel and added again".to_owned());
            }
        }
        for tracked in gone {
            self.retire(prober, tracked, now);
        }
        self.stop_shadowed_healing(prober);
    }

    /// Keeps a cut's last evidence, and starts to probe whether its links are open.
    fn retire(&mut self, prober: &mut impl Probes, tracked: Tracked, now: Instant) {
        let mut evidence = tracked.evidence(prober, now);
        prober.end(tracked.watch);
        let healing = if evidence.state == CutState::LeaseEnded {
            None
        } else {
            evidence.state = CutState::Healing;
            let open = |(from, to): &(IpAddr, IpAddr)| !self.covered(*from, *to);
            let pairs = sample(&tracked.cut, PAIRS).into_iter().filter(open).collect();
            Some((prober.watch(pairs, None), now))
        };
        evidence.lease_left_ms = 0;
        if self.ended.len() == HISTORY
            && let Some(Ended { healing: Some((watch, _)), .. }) = self.ended.pop_front()
        {
            prober.end(watch);
        }
        self.ended.push_back(Ended { evidence, healing, cut: tracked.cut });
    }

    fn covered(&self, from: IpAddr, to: IpAddr) -> bool {
        self.active.iter().any(|tracked| tracked.cut.covers(from, to))
    }

    /// Stops probing healed links that a new cut covers.
    fn stop_shadowed_healing(&mut self, prober: &mut impl Probes) {
        let active = &self.active;
        let covered = |from, to| active.iter().any(|tracked| tracked.cut.covers(from, to));
        for ended in &mut self.ended {
            let Some((watch, since)) = ended.healing else { continue };
            let all = sample(&ended.cut, PAIRS);
            if all.iter().any(|(from, to)| covered(*from, *to)) {
                prober.end(watch);
                let pairs = all.into_iter().filter(|(from, to)| !covered(*from, *to)).collect();
                ended.healing = Some((prober.watch(pairs, None), since));
            }
        }
    }

    /// Records that a cut's addresses have changed because a node has moved. Returns the watch that the
    /// caller has to update.
    pub fn moved(&mut self, cut: &Cut) -> Option<WatchId> {
        let tracked = self.active.iter_mut().find(|tracked| tracked.cut.id == cut.id)?;
        tracked.cut.link_sets.clone_from(&cut.link_sets);
        Some(tracked.watch)
    }

    /// Records why an active cut was not in force all the time.
    pub fn interrupted(&mut self, id: &str, sentence: String) {
        if let Some(tracked) = self.active.iter_mut().find(|tracked| tracked.cut.id == id) {
            tracked.interrupt(sentence);
        }
    }

    /// Returns whether healed links are still being probed.
    pub fn is_healing(&self) -> bool {
        self.ended.iter().any(|ended| ended.healing.is_some())
    }

    /// Records the cuts whose lease has expired.
    pub fn expire(&mut self, prober: &mut impl Probes, now: Instant) {
        for tracked in &mut self.active {
            if !tracked.lapsed && now >= tracked.deadline {
                tracked.lapsed = true;
                tracked.interrupt("its lease ended before it was renewed".to_owned());
            }
        }
        for ended in &mut self.ended {
            let Some((watch, since)) = ended.healing else { continue };
            let (pairs, _) = prober.evidence(watch, now);
            if pairs.iter().all(is_open) {
                ended.evidence.state = CutState::Open;
                ended.healing = None;
                prober.end(watch);
            } else if now.duration_since(since) >= HEAL_DEADLINE {
                let silent = pairs.iter().filter(|pair| !is_open(pair)).count();
                ended.evidence.problems.push(format!(
                    "{silent} of {} links carried no probe within {} s of the heal",
                    pairs.len(),
                    HEAL_DEADLINE.as_secs()
                ));
                ended.healing = None;
                prober.end(watch);
            }
        }
    }

    /// Records the kernel's state of the active cuts.
    pub fn observed(&mut self, prober: &mut impl Probes, observed: &[Observed], now: Instant) {
        for found in observed {
            if let Some(tracked) = self.active.iter_mut().find(|tracked| tracked.cut.id == found.id) {
                tracked.drops = found.drops;
                tracked.rule_missing |= found.rule_missing;
                // The table's deadline was computed before the transaction, so it is the earlier one.
                tracked.deadline = found.deadline;
                prober.extend(tracked.watch, found.deadline);
            }
        }
        self.expire(prober, now);
    }

    /// Records that the kernel's state could not be read.
    pub fn unobserved(&mut self, problem: &str) {
        for tracked in &mut self.active {
            tracked.problem(problem.to_owned());
        }
    }

    /// Returns the evidence of the cuts that ended recently, followed by that of the active cuts.
    pub fn evidence(&self, prober: &impl Probes, now: Instant) -> Vec<CutEvidence> {
        let ended = self.ended.iter().map(|ended| ended.evidence.clone());
        ended.chain(self.active.iter().map(|tracked| tracked.evidence(prober, now))).collect()
    }
}

fn is_open(pair: &PairEvidence) -> bool {
    pair.probes_received >= OPEN_AFTER
}

impl Tracked {
    fn evidence(&self, prober: &impl Probes, now: Instant) -> CutEvidence {
        let (pairs, send_errors) = prober.evidence(self.watch, now);
        let state = if self.lapsed { CutState::LeaseEnded } else { CutState::Active };
        let proof = judge(&Facts {
            state,
            rule_missing: self.rule_missing,
            interrupted: self.interrupted.as_deref(),
            drops: self.drops,
            pairs: &pairs,
        });
        let mut problems = self.problems.clone();
        if send_errors > 0 {
            problems.push(format!("{send_errors} probes could not be sent"));
        }
        if let Proof::Unproven(sentence) | Proof::Violated(sentence) = &proof
            && !problems.contains(sentence)
        {
            problems.push(sentence.clone());
        }
        let left = if self.lapsed { Duration::ZERO } else { self.deadline.saturating_duration_since(now) };
        CutEvidence {
            id: self.cut.id.clone(),
            state,
            drops: self.drops,
            lease_left_ms: left.as_millis() as u64,
            probes: ProbeTotals::of(&pairs),
            proof,
            problems,
        }
    }

    fn interrupt(&mut self, sentence: String) {
        self.problem(sentence.clone());
        // Only the first interruption is used in the proof.
        self.interrupted.get_or_insert(sentence);
    }

    fn problem(&mut self, sentence: String) {
        if self.problems.len() < PROBLEMS && !self.problems.contains(&sentence) {
            self.problems.push(sentence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::LinkSet;

    /// A fake prober that reports probes arriving on exactly one link.
    #[derive(Default)]
    struct Leaky(Vec<PairEvidence>);

    impl Probes for Leaky {
        fn watch(&mut self, pairs: Vec<(IpAddr, IpAddr)>, _: Option<Instant>) -> WatchId {
            let silent = |(from, to)| PairEvidence {
                from,
                to,
                probes_sent: 3,
                probes_received: 0,
                controls_sent: 3,
                controls_received: 3,
            };
            self.0 = pairs.into_iter().map(silent).collect();
            self.0.last_mut().unwrap().probes_received = 1;
            WatchId(1)
        }

        fn extend(&mut self, _: WatchId, _: Instant) {}

        fn end(&mut self, _: WatchId) {}

        fn evidence(&self, _: WatchId, _: Instant) -> (Vec<PairEvidence>, u64) {
            (self.0.clone(), 0)
        }
    }

    #[test]
    fn one_leaking_link_among_thousands_is_found() {
        let nodes = |hosts: std::ops::Range<u8>| hosts.map(|host| IpAddr::from([10, 0, 0, host])).collect();
        let link_set = LinkSet { from: nodes(0..50), to: nodes(50..100) };
        let cut = Cut { id: "c".into(), link_sets: vec![link_set], lease: Duration::from_secs(15) };
        let (mut tracker, mut prober, now) = (Tracker::default(), Leaky::default(), Instant::now());
        tracker.changed(&mut prober, &[cut], &Changed::default(), now);
        assert_eq!(prober.0.len(), 2_500);
        let evidence = tracker.evidence(&prober, now).remove(0);
        assert!(matches!(evidence.proof, Proof::Violated(_)), "{evidence:?}");
        assert_eq!((evidence.probes.links, evidence.probes.probes_received), (2_500, 1));
    }
}
