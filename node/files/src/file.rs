//! The state of one file: which pieces this node has, and which pieces each peer has.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use netsplit_core::{Hash, PublicKey};
use rand::{RngExt as _, rngs::SmallRng};
use tracing::warn;

use crate::bits::Bits;
use crate::shelf::{PIECE_BYTES, Stored};
use crate::wire::Body;

/// The piece number that requests a file's last piece. See [`Body::Request`].
pub(crate) const LAST: u32 = u32::MAX;
/// The number of missing pieces among which the rarest is chosen. It bounds the cost of choosing for a large
/// file.
const COMPARED: usize = 256;
const RATE_OVER: Duration = Duration::from_secs(2);
const PARTS: u32 = 64;

#[derive(Debug, Default)]
pub(crate) struct File {
    pub name: String,
    pub stored: Option<Stored>,
    /// Whether the file's size has been verified, which only the last piece can do. No other piece is fetched
    /// until then, because with a wrong size the pieces of honest peers would look forged.
    pub is_size_proven: bool,
    pub have: Bits,
    pub peers: BTreeMap<PublicKey, Bits>,
    /// The time at which the file is deleted, if this node stores it only to pass it on to others.
    pub carried_until: Option<Duration>,
    /// The reason why the file is not being fetched.
    pub problem: Option<String>,
    pub news: Vec<(u32, PublicKey)>,
    pub next_greeting: Duration,
    pub next_search: Duration,
    pub searches: u32,
    arrivals: VecDeque<Duration>,
}

/// The status of a file, as it is shown to the user.
#[derive(Clone, Debug)]
pub struct Progress {
    pub id: Hash,
    pub name: String,
    pub size: Option<u64>,
    pub bytes: u64,
    pub is_whole: bool,
    pub is_carried: bool,
    /// The number of peers that have any piece of the file.
    pub peers: usize,
    pub bytes_per_second: u64,
    /// One digit for each 64th of the file, from 0 if none of that part is stored to 9 if all of it is.
    pub parts: String,
    pub problem: Option<String>,
}

impl File {
    pub fn is_whole(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| self.have.count() == stored.pieces())
    }

    pub fn is_fetched(&self) -> bool {
        self.problem.is_none() && !self.is_whole()
    }

    pub fn bytes(&self) -> u64 {
        (u64::from(self.have.count()) * PIECE_BYTES).min(self.stored.as_ref().map_or(0, Stored::size))
    }

    pub fn greeting(&self, wants_reply: bool) -> Body {
        Body::Have { name: self.name.clone(), pieces: self.have.clone(), wants_reply }
    }

    /// Determines which pieces on the disk are valid. It deletes nothing, because the valid pieces may be the
    /// only copy.
    pub fn verify(&mut self) -> io::Result<()> {
        let Some(stored) = &mut self.stored else { return Ok(()) };
        let mut lacking = stored.lacking()?;
        if !lacking.is_empty() && stored.mend_tree()? {
            lacking.clear();
        }
        self.have = Bits::default();
        for piece in 0..stored.pieces() {
            self.have.set(piece, lacking.binary_search(&piece).is_err());
        }
        self.is_size_proven = self.have.has(stored.pieces() - 1);
        if let Some(first) = lacking.first() {
            warn!(
                file = %stored.id(), count = lacking.len(), of = stored.pieces(), first,
                "pieces of a file are missing or damaged, and will be fetched"
            );
        }
        Ok(())
    }

    /// Reads a piece together with its proof. A damaged piece is marked as missing, so that it is fetched
    /// again.
    pub fn read(&mut self, piece: u32) -> io::Result<Option<Vec<u8>>> {
        let was_whole = self.is_whole();
        let Some(stored) = &mut self.stored else { return Ok(None) };
        let piece = piece.min(stored.pieces() - 1);
        let mut proven = stored.read(piece)?;
        if proven.is_none() && was_whole && stored.mend_tree()? {
            proven = stored.read(piece)?;
        }
        if proven.is_none() && self.have.has(piece) {
            warn!(file = %stored.id(), piece, "a piece of a file is damaged, and will be fetched");
        }
        self.have.set(piece, proven.is_some());
        Ok(proven)
    }

    pub fn arrived(&mut self, piece: u32, from: PublicKey, now: Duration) {
        self.have.set(piece, true);
        self.news.push((piece, from));
        while self.arrivals.pop_front_if(|at| *at + RATE_OVER < now).is_some() {}
        self.arrivals.push_back(now);
    }

    /// Chooses the rarest missing piece to request from `peer`.
    pub fn choose(&self, peer: &PublicKey, asked: &[u32], random: &mut SmallRng) -> Option<u32> {
        let theirs = self.peers.get(peer)?;
        let Some(pieces) = self.stored.as_ref().filter(|_| self.is_size_proven).map(Stored::pieces) else {
            return (asked.is_empty() && theirs.count() > 0).then_some(LAST);
        };
        let mut open = Bits::default();
        for piece in asked {
            open.set(*piece, true);
        }
        let missing =
            theirs.without([&self.have, &open], random.random_range(0..pieces), pieces).take(COMPARED);
        missing.min_by_key(|piece| {
            (self.peers.values().filter(|other| other.has(*piece)).count(), random.random::<u32>())
        })
    }

    pub fn progress(&self, id: Hash, now: Duration) -> Progress {
        let pieces = self.stored.as_ref().map_or(1, Stored::pieces);
        let digit = |part: u32| {
            let range = part * pieces / PARTS..((part + 1) * pieces).div_ceil(PARTS);
            char::from(
                b'0' + (9 * range.clone().filter(|piece| self.have.has(*piece)).count() / range.len()) as u8,
            )
        };
        let lately =
            self.arrivals.iter().filter(|at| **at + RATE_OVER > now && !self.is_whole()).count() as u64;
        Progress {
            id,
            name: self.name.clone(),
            size: self.stored.as_ref().map(Stored::size),
            bytes: self.bytes(),
            is_whole: self.is_whole(),
            is_carried: self.carried_until.is_some(),
            peers: self.peers.values().filter(|theirs| theirs.count() > 0).count(),
            bytes_per_second: lately * PIECE_BYTES / RATE_OVER.as_secs(),
            parts: (0..PARTS).map(digit).collect(),
            problem: self.problem.clone(),
        }
    }
}
