//! Handles incoming messages and periodic work for the swarm. Every error in this module is a disk error.

use std::time::Duration;

use netsplit_core::{Hash, PublicKey};

use crate::file::File;
use crate::pace::MAX_WINDOW;
use crate::search::CARRY_FOR;
use crate::{Body, FileError, Host, Message, Swarm, plain};

const TICK: Duration = Duration::from_millis(30);
const GREET_EVERY: Duration = Duration::from_secs(1);

impl<H: Host> Swarm<H> {
    pub fn receive(&mut self, from: PublicKey, Message { file: id, body }: Message) -> Result<(), FileError> {
        if self.credit.has_cheated(&from) {
            return Ok(());
        }
        match (body, self.files.get_mut(&id)) {
            (Body::Have { name, pieces, wants_reply }, Some(file)) => {
                if file.name.is_empty() && !name.is_empty() {
                    file.name = plain(&name);
                    for peer in file.peers.keys().filter(|_| !file.name.is_empty()) {
                        self.host.send(peer, Message { file: id, body: file.greeting(false) });
                    }
                    if file.carried_until.is_none() {
                        self.shelf.name(&id, &file.name)?;
                    }
                }
                file.peers.insert(from, pieces);
                if wants_reply {
                    self.host.send(&from, Message { file: id, body: file.greeting(false) });
                }
            }
            (Body::Got(news), Some(file)) => {
                for (piece, giver) in news {
                    file.peers.entry(from).or_default().set(piece, true);
                    if giver != from && file.peers.contains_key(&giver) {
                        self.credit.gave(&giver);
                    }
                }
            }
            (Body::Gone, Some(file)) => drop(file.peers.remove(&from)),
            (Body::Have { .. } | Body::Got(_) | Body::Gone, None) => {}
            (Body::Request(piece), _) => return self.requested(from, id, piece),
            (Body::Piece { piece, size, proven }, _) => self.take(from, (id, piece), size, &proven)?,
            (Body::Decline(piece), _) => self.declined(from, (id, piece)),
            (Body::Seek { search, percent }, _) => self.seek(Some(from), id, search, percent),
            (Body::Found { search }, _) => self.found(from, search),
            (Body::Carry { search }, _) => self.carry(from, search),
        }
        self.ask(from);
        Ok(())
    }

    pub fn peer_down(&mut self, peer: &PublicKey) {
        self.sources.remove(peer);
        self.granted.retain(|(to, ..)| to != peer);
        self.files.values_mut().for_each(|file| drop(file.peers.remove(peer)));
    }

    /// Returns the interval between ticks, or `None` while there is no work for a tick to do.
    pub fn pause(&self) -> Option<Duration> {
        let waits = |file: &File| file.is_fetched() || !file.news.is_empty() || file.carried_until.is_some();
        (!self.granted.is_empty() || self.files.values().any(waits)).then_some(TICK)
    }

    pub fn tick(&mut self) -> Result<(), FileError> {
        let now = self.host.now();
        let mut peers = self.host.peers();
        self.sources.retain(|peer, _| peers.contains(peer));
        for (id, file) in &mut self.files {
            file.peers.retain(|peer, _| peers.contains(peer));
            let news = std::mem::take(&mut file.news);
            for peer in file.peers.keys().filter(|_| !news.is_empty()) {
                self.host.send(peer, Message { file: *id, body: Body::Got(news.clone()) });
            }
            if now >= file.next_greeting && file.is_fetched() {
                file.next_greeting = now + GREET_EVERY;
                for peer in &peers {
                    self.host.send(peer, Message { file: *id, body: file.greeting(true) });
                }
            }
        }
        self.search_for_starved();
        if let Some((id, _)) =
            self.files.iter().find(|(_, file)| file.carried_until.is_some_and(|end| end < now))
        {
            self.remove(*id)?;
        }
        // Shuffle the peers, because under a download limit the first ones get all the requests.
        rand::seq::SliceRandom::shuffle(&mut peers[..], &mut self.random);
        for peer in peers {
            self.ask(peer);
        }
        self.serve()
    }

    fn requested(&mut self, from: PublicKey, id: Hash, piece: u32) -> Result<(), FileError> {
        let now = self.host.now();
        // Decline a piece that is already queued for upload to any peer. That peer will soon be able to pass
        // the piece on, so this node's limited bandwidth is better spent on another piece.
        let is_queued = self.granted.iter().any(|&(_, of, queued)| (of, queued) == (id, piece));
        if !is_queued
            && self.granted.iter().filter(|(to, ..)| *to == from).count() < MAX_WINDOW
            && let Some(file) = self.files.get_mut(&id)
        {
            file.carried_until = file.carried_until.and(Some(now + CARRY_FOR));
            if self.credit.grants(&from, now) {
                self.granted.push_back((from, id, piece));
                return self.serve();
            }
            self.counts.choked += 1;
        }
        self.send(&from, id, Body::Decline(piece));
        Ok(())
    }

    fn serve(&mut self) -> Result<(), FileError> {
        let now = self.host.now();
        while self.upload.allows(now)
            && let Some((to, id, piece)) = self.granted.pop_front()
        {
            let mut answer = Body::Decline(piece);
            if let Some(file) = self.files.get_mut(&id)
                && let Some(proven) = file.read(piece)?
                && let Some(stored) = &file.stored
            {
                self.upload.spend(now);
                self.counts.sent_bytes += proven.len() as u64;
                answer = Body::Piece { piece, size: stored.size(), proven };
            }
            self.send(&to, id, answer);
        }
        Ok(())
    }
}
