//! Finds a file that no neighbour has. A node talks only to its neighbours, so the nodes along the path carry
//! the file: they download it in order to pass it on.

use std::time::Duration;

use netsplit_core::{Hash, PublicKey};
use rand::RngExt as _;

use crate::{Body, Host, MAX_FILES, Swarm};

pub(crate) const AFTER_GREETING: Duration = Duration::from_millis(500);
pub(crate) const STARVED_AFTER: Duration = Duration::from_secs(2);
/// The time without a request after which a carried file is deleted.
pub(crate) const CARRY_FOR: Duration = Duration::from_secs(20);
const TRAIL_LASTS: Duration = Duration::from_secs(10);
/// The maximum number of active searches from one neighbour, which limits how much it can flood.
const MAX_TRAILS: usize = 128;

#[derive(Debug)]
pub(crate) struct Trail {
    file: Hash,
    /// The neighbour from which the search came, or `None` at the node that started it.
    back: Option<PublicKey>,
    forward: Option<PublicKey>,
    until: Duration,
}

impl<H: Host> Swarm<H> {
    pub(crate) fn search_for_starved(&mut self) {
        let now = self.host.now();
        let starved = self
            .files
            .iter_mut()
            .find(|(_, file)| now >= file.next_search && file.carried_until.is_none() && file.is_fetched());
        let Some((&id, file)) = starved else { return };
        file.searches += 1;
        file.next_search = now + STARVED_AFTER * file.searches.div_ceil(4).min(5);
        // The quickest path may lead through a leecher, so every other search skips some links.
        let percent = if file.searches % 2 == 1 { 100 } else { 75 };
        let search = self.random.random();
        self.seek(None, id, search, percent);
    }

    pub(crate) fn seek(&mut self, back: Option<PublicKey>, file: Hash, search: u64, percent: u8) {
        let now = self.host.now();
        self.searches.retain(|_, trail| now < trail.until);
        if self.searches.contains_key(&search)
            || self.searches.values().filter(|trail| trail.back == back).count() >= MAX_TRAILS
        {
            return;
        }
        self.searches.insert(search, Trail { file, back, forward: None, until: now + TRAIL_LASTS });
        match (self.files.get(&file), back) {
            (Some(own), Some(back)) if own.is_whole() => self.send(&back, file, Body::Found { search }),
            (Some(own), _) if own.problem.is_some() => {}
            _ => {
                for peer in self.host.peers() {
                    if Some(peer) != back && self.random.random_range(0..100) < percent {
                        self.send(&peer, file, Body::Seek { search, percent });
                    }
                }
            }
        }
    }

    pub(crate) fn found(&mut self, from: PublicKey, search: u64) {
        let Some(trail) = self.searches.get_mut(&search).filter(|trail| trail.forward.is_none()) else {
            return;
        };
        trail.forward = Some(from);
        match *trail {
            Trail { file, back: Some(back), .. } => self.send(&back, file, Body::Found { search }),
            Trail { file, .. } => self.send(&from, file, Body::Carry { search }),
        }
    }

    pub(crate) fn carry(&mut self, from: PublicKey, search: u64) {
        let Some(&Trail { file, forward: Some(forward), .. }) =
            self.searches.get(&search).filter(|trail| trail.back == Some(from))
        else {
            return;
        };
        // Half of the file slots are reserved for the node's own user.
        if !self.files.contains_key(&file) && self.files.len() < MAX_FILES / 2 {
            self.files.entry(file).or_default().carried_until = Some(self.host.now() + CARRY_FOR);
        }
        self.send(&forward, file, Body::Carry { search });
    }
}
