//! Tracks the probed links of one testnet. Each has a number, and the counters of the agents at both ends.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
    time::Instant,
};

use netsplit_links::{
    PairEvidence,
    pod::{Incoming, Outgoing, Received, Sent},
    probe::{Probes, WatchId, room},
};

#[derive(Debug)]
struct Pair {
    number: u64,
    from: IpAddr,
    to: IpAddr,
    sent: Sent,
    received: Received,
}

#[derive(Debug, Default)]
struct Watch {
    until: Option<Instant>,
    pairs: Vec<Pair>,
}

/// The ends of probed links at one agent.
#[derive(Debug, Default)]
pub(super) struct Ends {
    pub(super) outgoing: Vec<Outgoing>,
    pub(super) incoming: Vec<Incoming>,
}

#[derive(Debug, Default)]
pub(super) struct Pairs {
    /// The addresses that have an agent.
    agents: BTreeSet<IpAddr>,
    watches: BTreeMap<WatchId, Watch>,
    next_watch: u32,
    next_pair: u64,
    /// The watch of each pair and the pair's index in it, by the pair's number.
    index: BTreeMap<u64, (WatchId, usize)>,
}

impl Pairs {
    /// Updates the agents, and removes pairs without an agent at both ends.
    pub(super) fn set_agents(&mut self, agents: BTreeSet<IpAddr>) {
        for watch in self.watches.values_mut() {
            watch.pairs.retain(|pair| agents.contains(&pair.from) && agents.contains(&pair.to));
        }
        self.agents = agents;
        self.reindex();
    }

    /// Replaces the pairs of an address that has a new agent, whose counters start at zero.
    pub(super) fn renew(&mut self, address: IpAddr) {
        for watch in self.watches.values_mut() {
            for pair in watch.pairs.iter_mut().filter(|pair| pair.from == address || pair.to == address) {
                self.next_pair += 1;
                *pair = new_pair(self.next_pair, pair.from, pair.to);
            }
        }
        self.reindex();
    }

    /// Replaces the set of pairs that a watch probes. Pairs that stay keep their counters.
    pub(super) fn retarget(&mut self, id: WatchId, pairs: Vec<(IpAddr, IpAddr)>) {
        let others =
            self.watches.iter().filter(|(other, _)| **other != id).map(|(_, watch)| watch.pairs.len());
        let room = room(others.sum());
        let Some(watch) = self.watches.get_mut(&id) else { return };
        let mut before: HashMap<(IpAddr, IpAddr), Pair> =
            watch.pairs.drain(..).map(|pair| ((pair.from, pair.to), pair)).collect();
        let is_known = |(from, to): &(IpAddr, IpAddr)| self.agents.contains(from) && self.agents.contains(to);
        let wanted = pairs.into_iter().filter(is_known).take(room);
        watch.pairs.extend(wanted.map(|(from, to)| {
            before.remove(&(from, to)).unwrap_or_else(|| {
                self.next_pair += 1;
                new_pair(self.next_pair, from, to)
            })
        }));
        self.reindex();
    }

    fn reindex(&mut self) {
        self.index = self
            .watches
            .iter()
            .flat_map(|(id, watch)| {
                watch.pairs.iter().enumerate().map(move |(place, pair)| (pair.number, (*id, place)))
            })
            .collect();
    }

    fn pair(&mut self, number: u64) -> Option<&mut Pair> {
        let (watch, place) = *self.index.get(&number)?;
        self.watches.get_mut(&watch)?.pairs.get_mut(place)
    }

    /// Records what the agent at an address has counted. Counters for the ends of other agents are ignored.
    pub(super) fn report(&mut self, address: IpAddr, sent: &[Sent], received: &[Received]) {
        for counted in sent {
            if let Some(pair) = self.pair(counted.pair).filter(|pair| pair.from == address) {
                pair.sent = *counted;
            }
        }
        for counted in received {
            if let Some(pair) = self.pair(counted.pair).filter(|pair| pair.to == address) {
                pair.received = *counted;
            }
        }
    }

    /// Returns the ends at each agent, by the agent's address.
    pub(super) fn ends(&self, now: Instant) -> HashMap<IpAddr, Ends> {
        let mut ends: HashMap<IpAddr, Ends> = HashMap::new();
        for watch in self.watches.values() {
            let lasts = watch.until.map(|until| until.saturating_duration_since(now));
            for Pair { number: pair, from, to, .. } in &watch.pairs {
                let outgoing = Outgoing { pair: *pair, to: *to, lasts };
                ends.entry(*from).or_default().outgoing.push(outgoing);
                let incoming = Incoming { pair: *pair, from: *from, lasts };
                ends.entry(*to).or_default().incoming.push(incoming);
            }
        }
        ends
    }
}

fn new_pair(number: u64, from: IpAddr, to: IpAddr) -> Pair {
    Pair {
        number,
        from,
        to,
        sent: Sent { pair: number, probes: 0, controls: 0, errors: 0 },
        received: Received { pair: number, probes: 0, controls: 0 },
    }
}

impl Probes for Pairs {
    fn watch(&mut self, pairs: Vec<(IpAddr, IpAddr)>, until: Option<Instant>) -> WatchId {
        self.next_watch += 1;
        let id = WatchId(self.next_watch);
        self.watches.insert(id, Watch { until, pairs: Vec::new() });
        self.retarget(id, pairs);
        id
    }

    fn extend(&mut self, id: WatchId, until: Instant) {
        if let Some(watch) = self.watches.get_mut(&id) {
            watch.until = Some(until);
        }
    }

    fn end(&mut self, id: WatchId) {
        self.watches.remove(&id);
        self.reindex();
    }

    fn evidence(&self, id: WatchId, _now: Instant) -> (Vec<PairEvidence>, u64) {
        let Some(watch) = self.watches.get(&id) else { return (Vec::new(), 0) };
        let pairs = watch.pairs.iter().map(|pair| PairEvidence {
            from: pair.from,
            to: pair.to,
            // The two ends report at different times, but at least as many probes were sent as have arrived.
            probes_sent: pair.sent.probes.max(pair.received.probes),
            probes_received: pair.received.probes,
            controls_sent: pair.sent.controls.max(pair.received.controls),
            controls_received: pair.received.controls,
        });
        (pairs.collect(), watch.pairs.iter().map(|pair| pair.sent.errors).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, host])
    }

    #[test]
    fn evidence_merges_both_ends_of_a_pair_and_ignores_reports_about_other_ends() {
        let now = Instant::now();
        let mut pairs = Pairs::default();
        pairs.set_agents([at(1), at(2)].into());
        let watch = pairs.watch(vec![(at(1), at(2)), (at(1), at(3))], None);
        let ends = pairs.ends(now);
        assert!(ends[&at(1)].incoming.is_empty());
        assert_eq!(ends[&at(1)].outgoing.len(), 1, "there is no agent at the third address");
        let number = ends[&at(1)].outgoing[0].pair;
        assert_eq!(ends[&at(2)].incoming[0].pair, number);
        let sent = [Sent { pair: number, probes: 9, controls: 9, errors: 0 }];
        let received = [Received { pair: number, probes: 2, controls: 8 }];
        pairs.report(at(2), &sent, &[]);
        pairs.report(at(1), &[], &received);
        assert_eq!(pairs.evidence(watch, now).0[0].controls_received, 0);
        pairs.report(at(1), &sent, &[]);
        pairs.report(at(2), &[], &received);
        let evidence = pairs.evidence(watch, now).0[0];
        assert_eq!((evidence.probes_sent, evidence.probes_received, evidence.controls_received), (9, 2, 8));
    }

    #[test]
    fn a_new_agent_resets_only_the_counters_of_its_own_pairs() {
        let now = Instant::now();
        let mut pairs = Pairs::default();
        pairs.set_agents([at(1), at(2), at(3)].into());
        let watch = pairs.watch(vec![(at(1), at(2)), (at(1), at(3))], None);
        let numbers: Vec<u64> = pairs.ends(now)[&at(1)].outgoing.iter().map(|end| end.pair).collect();
        for pair in &numbers {
            pairs.report(at(1), &[Sent { pair: *pair, probes: 5, controls: 5, errors: 0 }], &[]);
        }
        pairs.renew(at(2));
        let sent: Vec<u64> = pairs.evidence(watch, now).0.iter().map(|pair| pair.probes_sent).collect();
        assert_eq!(sent, [0, 5]);
        // Counters of the old agent's pair are ignored.
        pairs.report(at(1), &[Sent { pair: numbers[0], probes: 6, controls: 6, errors: 0 }], &[]);
        assert_eq!(pairs.evidence(watch, now).0[0].probes_sent, 0);
        pairs.retarget(watch, vec![(at(1), at(3)), (at(3), at(1))]);
        let sent: Vec<u64> = pairs.evidence(watch, now).0.iter().map(|pair| pair.probes_sent).collect();
        assert_eq!(sent, [5, 0]);
    }
}
