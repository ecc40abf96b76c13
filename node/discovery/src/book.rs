//! The address book. An address that another node has reported goes into the new table, in which one source
//! can reach only a sixteenth of the buckets. A node that has answered moves to the tried table, in which one
//! netgroup can reach only a sixteenth of the buckets. These defences come from Heilman et al., "Eclipse
//! Attacks on Bitcoin's Peer-to-Peer Network" (2015).
//!
//! The book contains at most 5,120 records, and most operations scan all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netsplit_core::{PublicKey, SecretKey};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};

use crate::netgroup::{Netgroup, keyed};
use crate::{Millis, Record};

const BUCKET_SIZE: usize = 16;
const NEW_BUCKETS: u64 = 256;
const NEW_BUCKETS_OF_A_SOURCE: u64 = 16;
const TRIED_BUCKETS: u64 = 64;
const TRIED_BUCKETS_OF_A_GROUP: u64 = 4;
/// The delay after the first attempt to reach a node. It doubles with each further attempt, at most four
/// times.
const RETRY: Millis = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bucket {
    New(u64),
    Tried(u64),
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub record: Record,
    pub source: IpAddr,
    pub group: Netgroup,
    pub retry_at: Millis,
    bucket: Bucket,
    /// The number of pings and of failed or ended outbound sessions since the node last answered. The latest
    /// ping may still be in flight.
    pub attempts: u32,
}

impl Entry {
    pub(crate) fn is_tried(&self) -> bool {
        matches!(self.bucket, Bucket::Tried(_))
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.attempts > 1
    }
}

#[derive(Debug)]
pub(crate) struct Book {
    secret: [u8; 32],
    prefix: u8,
    entries: BTreeMap<PublicKey, Entry>,
}

impl Book {
    pub(crate) fn new(key: &SecretKey, prefix: u8) -> Self {
        Self {
            secret: blake3::derive_key("netsplit address book v1", &key.seed()),
            prefix,
            entries: BTreeMap::new(),
        }
    }

    pub(crate) fn group(&self, address: IpAddr) -> Netgroup {
        Netgroup::of(address, self.prefix)
    }

    pub(crate) fn get(&self, key: &PublicKey) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub(crate) fn expire(&mut self, now: Millis) {
        self.entries.retain(|_, entry| !entry.record.has_expired(now));
    }

    /// Adds or renews a verified record. Returns true if the book has gained an address.
    pub(crate) fn add(&mut self, record: Record, source: IpAddr) -> bool {
        if let Some(entry) = self.entries.get_mut(&record.key)
            && entry.record.address == record.address
        {
            entry.record = record;
            return false;
        }
        self.entries.remove(&record.key);
        let (group, from) = (self.group(record.address.ip()), self.group(source));
        let choice = keyed(&self.secret, &("new", from, group)) % NEW_BUCKETS_OF_A_SOURCE;
        let bucket = Bucket::New(keyed(&self.secret, &("new bucket", from, choice)) % NEW_BUCKETS);
        let has_room = self.make_room(bucket).is_ok();
        if has_room {
            self.entries
                .insert(record.key, Entry { record, source, group, retry_at: 0, bucket, attempts: 0 });
        }
        has_room
    }

    /// Moves a node that has answered to the tried table. If its bucket there is full, the node stays where
    /// it is, and a member of the bucket is returned for the caller to ping. A member is evicted only if it
    /// stays silent.
    pub(crate) fn answered(&mut self, key: &PublicKey) -> Option<PublicKey> {
        let entry = self.entries.get_mut(key)?;
        entry.attempts = 0;
        if entry.is_tried() {
            return None;
        }
        let choice = keyed(&self.secret, &("tried", entry.record.address)) % TRIED_BUCKETS_OF_A_GROUP;
        let bucket =
            Bucket::Tried(keyed(&self.secret, &("tried bucket", entry.group, choice)) % TRIED_BUCKETS);
        let to_test = self.make_room(bucket).err();
        if to_test.is_none() {
            self.entries.get_mut(key)?.bucket = bucket;
        }
        to_test
    }

    /// Makes room in a full bucket by evicting a silent member. If no member is silent, the error names the
    /// one that is most likely to be dead.
    fn make_room(&mut self, bucket: Bucket) -> Result<(), PublicKey> {
        let members = || self.entries().filter(|entry| entry.bucket == bucket);
        let doubtful = members().max_by_key(|entry| (entry.attempts, std::cmp::Reverse(entry.retry_at)));
        let Some(doubtful) = doubtful.filter(|_| members().count() >= BUCKET_SIZE) else { return Ok(()) };
        let key = doubtful.record.key;
        if !doubtful.is_silent() {
            return Err(key);
        }
        self.entries.remove(&key);
        Ok(())
    }

    pub(crate) fn postpone(&mut self, key: &PublicKey, until: Millis) {
        self.entries.entry(*key).and_modify(|entry| entry.retry_at = until);
    }

    /// Counts an attempt to reach a node, unless the previous attempt may still be answered.
    pub(crate) fn attempted(&mut self, key: &PublicKey, now: Millis) {
        if let Some(entry) =
            self.entries.get_mut(key).filter(|entry| entry.attempts == 0 || entry.retry_at <= now)
        {
            entry.retry_at = now + (RETRY << entry.attempts.min(4));
            entry.attempts = entry.attempts.saturating_add(1);
        }
    }

    /// Picks a random node by choosing first a table, then a netgroup, and then a node. A netgroup therefore
    /// gains no advantage from having more keys.
    pub(crate) fn draw(&self, random: &mut StdRng, fits: impl Fn(&Entry) -> bool) -> Option<PublicKey> {
        let (tried, new): (Vec<_>, Vec<_>) =
            self.entries().filter(|entry| fits(entry)).partition(|entry| entry.is_tried());
        let table = if new.is_empty() || (!tried.is_empty() && random.random()) { tried } else { new };
        let group =
            table.iter().map(|entry| entry.group).collect::<BTreeSet<_>>().into_iter().choose(random)?;
        let members: Vec<_> = table.into_iter().filter(|entry| entry.group == group).collect();
        members.choose(random).map(|entry| entry.record.key)
    }

    pub(crate) fn sample(&self, count: usize, random: &mut StdRng) -> Vec<Record> {
        let mut entries: Vec<_> = self.entries().collect();
        entries.shuffle(random);
        recommend(entries, count)
    }

    /// Returns up to `count` records whose keys are nearest to `target` by XOR distance.
    pub(crate) fn nearest(&self, count: usize, target: &[u8; 32]) -> Vec<Record> {
        let mut entries: Vec<_> = self.entries().collect();
        entries.sort_by_cached_key(|entry| -> [u8; 32] {
            std::array::from_fn(|at| entry.record.key.raw()[at] ^ target[at])
        });
        recommend(entries, count)
    }
}

/// Returns the records of the first `count` entries that are not silent, with at most one from each netgroup.
fn recommend(entries: Vec<&Entry>, count: usize) -> Vec<Record> {
    let mut groups = BTreeSet::new();
    let fit = entries.into_iter().filter(|entry| !entry.is_silent() && groups.insert(entry.group));
    fit.take(count).map(|entry| entry.record.clone()).collect()
}
