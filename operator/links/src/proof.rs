//! Judges a cut by its counters and probes. This module is pure: the same facts always give the same proof.

use crate::model::{CutState, PairEvidence, PeerPorts, Proof};

/// The number of control probes that must arrive on a pair before the absence of probes proves anything.
pub const MIN_CONTROLS: u64 = 3;

/// The observations of an active cut.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub state: CutState,
    /// Whether a rule of the cut was ever found to be missing.
    pub rule_missing: bool,
    /// A description of the interruption, if the cut was not in force all the time.
    pub interrupted: Option<&'a str>,
    pub drops: u64,
    /// The probed pairs. Probes in flight are not counted as sent.
    pub pairs: &'a [PairEvidence],
}

/// Judges a cut. A single probe that arrives refutes it. If no probe arrives, that proves the cut only if
/// control probes do arrive.
pub fn judge(facts: &Facts<'_>) -> Proof {
    if let Some(pair) = facts.pairs.iter().find(|pair| pair.probes_received > 0) {
        return Proof::Violated(format!(
            "{} of {} probes arrived from {} at {} although the link is cut",
            pair.probes_received, pair.probes_sent, pair.from, pair.to
        ));
    }
    if facts.rule_missing {
        return Proof::Violated("a rule of the cut was removed from the kernel".to_owned());
    }
    if facts.state == CutState::LeaseEnded {
        return Proof::Unproven("its lease ended before it was renewed".to_owned());
    }
    if let Some(sentence) = facts.interrupted {
        return Proof::Unproven(sentence.to_owned());
    }
    if facts.pairs.is_empty() {
        return Proof::Unproven("the cut has no link between two known nodes".to_owned());
    }
    let weak = facts.pairs.iter().find(|pair| {
        pair.controls_received < MIN_CONTROLS
            || pair.probes_sent < MIN_CONTROLS
            // If half of the control probes are lost, the other probes may be, too.
            || pair.controls_received * 2 < pair.controls_sent
    });
    if let Some(pair) = weak {
        let counts = format!(
            "too few probes to prove the cut: {} of {} control probes arrived from {} at {}, \
             and {} test probes were sent",
            pair.controls_received, pair.controls_sent, pair.from, pair.to, pair.probes_sent
        );
        let is_blocked = pair.controls_received == 0 && pair.controls_sent >= MIN_CONTROLS;
        let advice = if is_blocked { format!("; {}", PeerPorts::firewall_advice()) } else { String::new() };
        return Proof::Unproven(counts + &advice);
    }
    let sent: u64 = facts.pairs.iter().map(|pair| pair.probes_sent).sum();
    // Half is enough, because a loaded machine may lose probes before they reach the rule.
    if facts.drops * 2 < sent {
        return Proof::Unproven(format!(
            "the cut dropped {} packets, fewer than half of the {sent} probes that were sent",
            facts.drops
        ));
    }
    Proof::Proven
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    fn pair() -> PairEvidence {
        PairEvidence {
            from: IpAddr::from([10, 0, 0, 1]),
            to: IpAddr::from([10, 0, 0, 2]),
            probes_sent: 10,
            probes_received: 0,
            controls_sent: 10,
            controls_received: 10,
        }
    }

    fn judge_with(pair: PairEvidence, change: impl FnOnce(&mut Facts<'_>)) -> Proof {
        let pairs = [pair];
        let mut facts = Facts {
            state: CutState::Active,
            rule_missing: false,
            interrupted: None,
            drops: 10,
            pairs: &pairs,
        };
        change(&mut facts);
        judge(&facts)
    }

    #[test]
    fn silence_with_controls_and_drops_proves() {
        assert_eq!(judge_with(pair(), |_| {}), Proof::Proven);
    }

    #[test]
    fn one_arrival_always_violates() {
        let leaky = PairEvidence { probes_received: 1, controls_received: 0, ..pair() };
        assert!(matches!(judge_with(leaky, |f| f.state = CutState::LeaseEnded), Proof::Violated(_)));
    }

    #[test]
    fn a_missing_rule_violates() {
        assert!(matches!(judge_with(pair(), |f| f.rule_missing = true), Proof::Violated(_)));
    }

    #[test]
    fn the_ports_are_named_only_if_no_control_probe_arrives() {
        let names_ports = |controls_sent, controls_received| {
            let proof = judge_with(PairEvidence { controls_sent, controls_received, ..pair() }, |_| {});
            matches!(proof, Proof::Unproven(why) if why.ends_with("UDP pass to ports 26603, 26604 and 26605"))
        };
        assert_eq!([names_ports(80, 0), names_ports(80, 1), names_ports(1, 0)], [true, false, false]);
    }

    #[test]
    fn too_little_evidence_is_unproven() {
        let unproven = |pair, change: fn(&mut Facts<'_>)| {
            let proof = judge_with(pair, change);
            assert!(matches!(proof, Proof::Unproven(_)), "{proof:?}");
        };
        unproven(PairEvidence { controls_received: 2, ..pair() }, |_| {});
        unproven(PairEvidence { controls_received: 4, ..pair() }, |_| {});
        unproven(PairEvidence { probes_sent: 2, ..pair() }, |_| {});
        unproven(pair(), |f| f.drops = 4);
        unproven(pair(), |f| f.state = CutState::LeaseEnded);
        unproven(pair(), |f| f.interrupted = Some("it paused"));
        unproven(pair(), |f| f.pairs = &[]);
    }
}
