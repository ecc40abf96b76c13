//! Requests pieces from peers, and handles their answers.

use std::collections::BTreeMap;
use std::time::Duration;

use netsplit_core::{Hash, PublicKey};
use rand::seq::IteratorRandom as _;

use crate::file::LAST;
use crate::pace::Window;
use crate::search::STARVED_AFTER;
use crate::shelf::proves_size;
use crate::{Body, FileError, Host, Swarm};

/// The time after which a piece is also requested from other peers, so that a slow peer does not delay the
/// end of a download.
const LATE: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_PER_DECLINE: Duration = Duration::from_millis(100);

/// The state of the requests to one peer.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// The open requests by file and piece, each with the time at which it was sent.
    open: BTreeMap<(Hash, u32), Duration>,
    window: Window,
    backoff_until: Duration,
    /// The number of consecutive requests that the peer has declined.
    declines: u32,
}

impl<H: Host> Swarm<H> {
    pub(crate) fn ask(&mut self, peer: PublicKey) {
        let now = self.host.now();
        loop {
            let source = self.sources.entry(peer).or_default();
            source.open.retain(|_, asked| now < *asked + REQUEST_TIMEOUT);
            if source.open.len() >= source.window.size()
                || now < source.backoff_until
                || !self.download.allows(now)
            {
                return;
            }
            let Some((id, piece)) = self.choose(&peer, now) else { return };
            self.sources.entry(peer).or_default().open.insert((id, piece), now);
            self.download.spend(now);
            self.send(&peer, id, Body::Request(piece));
        }
    }

    fn choose(&mut self, peer: &PublicKey, now: Duration) -> Option<(Hash, u32)> {
        let mut choices = Vec::new();
        for (id, file) in self.files.iter().filter(|(_, file)| file.is_fetched()) {
            let open = self.sources.iter().flat_map(|(other, source)| {
                source.open.iter().filter(move |(_, at)| other == peer || now < **at + LATE)
            });
            let asked: Vec<u32> = open.filter_map(|((of, piece), _)| (of == id).then_some(*piece)).collect();
            choices.extend(file.choose(peer, &asked, &mut self.random).map(|piece| (*id, piece)));
        }
        choices.into_iter().choose(&mut self.random)
    }

    pub(crate) fn declined(&mut self, from: PublicKey, request: (Hash, u32)) {
        let source = self.sources.entry(from).or_default();
        if source.open.remove(&request).is_some() {
            source.declines = (source.declines + 1).min(5);
            (source.window, source.backoff_until) =
                (Window::default(), self.host.now() + BACKOFF_PER_DECLINE * source.declines);
            self.download.refund();
        }
    }

    /// Handles a piece that a peer has sent. `proven` contains the hashes that prove the piece, followed by
    /// its bytes. A peer that sends an invalid piece is dropped and blamed.
    pub(crate) fn take(
        &mut self,
        from: PublicKey,
        (id, piece): (Hash, u32),
        size: u64,
        proven: &[u8],
    ) -> Result<(), FileError> {
        let source = self.sources.entry(from).or_default();
        let now = self.host.now();
        // A piece is still useful even if its request was already given up as lost.
        if let Some(asked) = source.open.remove(&(id, piece)) {
            source.window.answered(now.saturating_sub(asked));
            source.declines = 0;
        }
        let Some(file) = self
            .files
            .get_mut(&id)
            .filter(|file| file.is_fetched() && (file.is_size_proven || piece == LAST))
        else {
            return Ok(());
        };
        if !file.is_size_proven && proves_size(&id, size, proven) {
            let is_resized = file.stored.as_ref().is_some_and(|stored| stored.size() != size);
            match self.shelf.make_room(&id, size) {
                Ok(stored) => file.stored = Some(stored),
                Err(refusal) => {
                    file.problem = Some(refusal.to_string());
                    return Ok(());
                }
            }
            if is_resized {
                // With the correct size, more of the stored pieces may turn out to be valid.
                file.verify()?;
            }
            file.is_size_proven = true;
        }
        if file.is_size_proven
            && let Some(stored) = &mut file.stored
            && let piece = piece.min(stored.pieces() - 1)
            && stored.write(piece, proven)?
        {
            self.counts.received_bytes += proven.len() as u64;
            if !file.have.has(piece) {
                file.arrived(piece, from, now);
                (file.next_search, file.searches) = (now + STARVED_AFTER, 0);
                self.credit.gave(&from);
            }
        } else {
            self.credit.cheated(&from);
            self.peer_down(&from);
            self.host.blame(&from);
        }
        Ok(())
    }
}
