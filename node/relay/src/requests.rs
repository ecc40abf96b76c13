//! Tracks the transactions that were requested from peers, and the peers to ask next for each of them.

use std::collections::BTreeMap;

use ahash::HashMap;
use netsplit_bft::PeerId;
use netsplit_core::Hash;
use tokio::time::Instant;

/// The maximum number of open requests. Beyond it, announcements are ignored until answers arrive.
const MAX_OPEN: usize = 32_768;
/// The maximum number of alternative peers that are stored for one transaction.
const MAX_OTHERS: usize = 3;
/// The number of deadlines that a received transaction may spend waiting for admission. After that, it is
/// requested from the next peer, because the received copy may have been invalid.
const ADMISSION_DEADLINES: u8 = 6;

#[derive(Debug, Default)]
pub(crate) struct Requests {
    open: HashMap<Hash, Request>,
    /// The deadlines of the requests. The deadline of an answered request stays here, and is skipped when it
    /// is due.
    deadlines: Deadlines,
}

/// The ids of requested transactions, grouped by deadline. The ids of one announcement share a deadline, and
/// therefore one entry.
#[derive(Debug, Default)]
struct Deadlines {
    ids: BTreeMap<Instant, Vec<Hash>>,
    len: usize,
}

impl Deadlines {
    fn insert(&mut self, at: Instant, id: Hash) {
        self.ids.entry(at).or_default().push(id);
        self.len += 1;
    }

    fn take_due(&mut self, now: Instant) -> Vec<(Instant, Hash)> {
        let due: Vec<_> = self
            .ids
            .extract_if(..=now, |_, _| true)
            .flat_map(|(at, ids)| ids.into_iter().map(move |id| (at, id)))
            .collect();
        self.len -= due.len();
        due
    }
}

#[derive(Debug)]
struct Request {
    deadline: Instant,
    peer: PeerId,
    others: Vec<PeerId>,
    /// The number of deadlines that may still pass before the transaction must be in the pool, or `None`
    /// until it has arrived.
    admission: Option<u8>,
}

impl Requests {
    /// Records that a peer has announced a transaction that this node is missing. Returns true if it should
    /// be requested now.
    pub(crate) fn announced(&mut self, id: Hash, peer: PeerId, deadline: Instant) -> bool {
        if let Some(request) = self.open.get_mut(&id) {
            let others = &mut request.others;
            if request.peer != peer && others.len() < MAX_OTHERS && !others.contains(&peer) {
                others.push(peer);
            }
            return false;
        }
        if self.open.len() >= MAX_OPEN || self.deadlines.len >= 2 * MAX_OPEN {
            return false;
        }
        self.open.insert(id, Request { deadline, peer, others: Vec::new(), admission: None });
        self.deadlines.insert(deadline, id);
        true
    }

    /// Records that a transaction has arrived, so that it is not requested again while it waits for
    /// admission. Returns false if it was not requested, or has arrived before.
    pub(crate) fn arrived(&mut self, id: &Hash) -> bool {
        match self.open.get_mut(id) {
            Some(request) => request.admission.replace(ADMISSION_DEADLINES).is_none(),
            None => false,
        }
    }

    /// Closes the request for a transaction that has been admitted to the pool.
    pub(crate) fn admitted(&mut self, id: &Hash) {
        self.open.remove(id);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.ids.first_key_value().map(|(deadline, _)| *deadline)
    }

    /// Reassigns each overdue request to its next peer, and returns these requests. `deadline` computes the
    /// new deadline for a peer. A request for which no peer is left is abandoned.
    pub(crate) fn overdue(
        &mut self,
        now: Instant,
        deadline: impl Fn(&PeerId) -> Instant,
    ) -> Vec<(Hash, PeerId)> {
        let mut again = Vec::new();
        for (due, id) in self.deadlines.take_due(now) {
            let Some(request) = self.open.get_mut(&id) else { continue };
            if request.deadline != due {
                continue;
            }
            if let Some(left) = request.admission.as_mut().filter(|left| **left > 0) {
                *left -= 1;
                request.deadline = deadline(&request.peer);
                self.deadlines.insert(request.deadline, id);
                continue;
            }
            if request.others.is_empty() {
                self.open.remove(&id);
                continue;
            }
            request.peer = request.others.remove(0);
            request.deadline = deadline(&request.peer);
            request.admission = None;
            again.push((id, request.peer));
            self.deadlines.insert(request.deadline, id);
        }
        again
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netsplit_core::{Domain, SecretKey};

    use super::*;

    fn peer(seed: u8) -> PeerId {
        SecretKey::from_seed([seed; 32]).public()
    }

    fn id(number: u32) -> Hash {
        Hash::of(Domain::Seed, &number.to_le_bytes())
    }

    #[test]
    fn a_late_answer_is_requested_from_the_next_peer() {
        let mut requests = Requests::default();
        let start = Instant::now();
        let wait = Duration::from_millis(500);
        assert!(requests.announced(id(1), peer(1), start + wait));
        assert!(!requests.announced(id(1), peer(1), start + wait));
        assert!(!requests.announced(id(1), peer(2), start + wait));
        assert!(requests.overdue(start, |_| start + wait).is_empty());
        assert_eq!(requests.overdue(start + wait, |_| start + 2 * wait), [(id(1), peer(2))]);
        assert!(requests.arrived(&id(1)));
        assert!(!requests.arrived(&id(1)), "requested once, taken once");
        requests.admitted(&id(1));
        assert!(requests.overdue(start + 2 * wait, |_| start + 3 * wait).is_empty());
        assert_eq!(requests.next_deadline(), None);
    }

    #[test]
    fn a_transaction_is_requested_again_only_when_its_admission_takes_too_long() {
        let mut requests = Requests::default();
        let wait = Duration::from_millis(500);
        let mut now = Instant::now();
        assert!(requests.announced(id(1), peer(1), now + wait));
        assert!(requests.arrived(&id(1)));
        assert!(!requests.announced(id(1), peer(2), now + wait));
        for _ in 0..ADMISSION_DEADLINES {
            now += wait;
            assert!(requests.overdue(now, |_| now + wait).is_empty());
        }
        now += wait;
        assert_eq!(
            requests.overdue(now, |_| now + wait),
            [(id(1), peer(2))],
            "the copy of peer 1 was not taken"
        );
        assert!(requests.arrived(&id(1)), "the other copy is");
    }

    #[test]
    fn an_unanswered_request_is_given_up() {
        let mut requests = Requests::default();
        let start = Instant::now();
        requests.announced(id(1), peer(1), start);
        assert!(requests.overdue(start, |_| start).is_empty());
        assert!(requests.announced(id(1), peer(1), start), "a new announcement leads to a new request");
    }

    #[test]
    fn bounded() {
        let mut requests = Requests::default();
        let start = Instant::now();
        let peer = peer(1);
        let taken = (0..100_000).filter(|number| requests.announced(id(*number), peer, start)).count();
        assert_eq!(taken, MAX_OPEN);
        for number in 0..100_000 {
            requests.admitted(&id(number));
        }
        // The deadlines of answered requests stay until they pass, but their number is bounded too.
        for number in 100_000..300_000 {
            requests.announced(id(number), peer, start);
            requests.admitted(&id(number));
        }
        assert!(requests.deadlines.len <= 2 * MAX_OPEN);
        requests.overdue(start, |_| start);
        assert_eq!((requests.deadlines.len, requests.next_deadline()), (0, None));
    }
}
