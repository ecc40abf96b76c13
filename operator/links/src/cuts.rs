//! The desired cuts, and the transactions that apply them to the kernel.
//!
//! Each [`LinkSet`] of a cut becomes two sets of addresses with a timeout (the lease), and one rule that
//! matches them. Every change is a single transaction. A renewal adds the same elements again with an
//! explicit expiration, which newer kernels refresh in place. Older kernels accept this but refresh nothing,
//! so there a renewal replaces the sets and rules in one transaction, and carries their counters over.
//! [`CutTable::open`] detects which kind of kernel it runs on.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use crate::{
    family::Family,
    guard::{ActiveGuard, Guard},
    model::{Cut, LinkSet, PeerPorts},
    netlink::{Batch, NetlinkError, Socket},
    nft::{self, ListedRule, RuleKey},
};

/// The address limit for all cuts together. A transaction of this size still fits a rootless send buffer.
pub const MAX_ADDRESSES: usize = 4_000;
pub const MAX_CUTS: usize = 64;

#[derive(Debug, thiserror::Error)]
pub enum CutError {
    #[error("cut {id:?}: {problem}")]
    Invalid { id: String, problem: String },
    #[error("cannot use {address} in the guard against unknown peers: this testnet uses {family}")]
    Guard { address: IpAddr, family: Family },
    #[error("cannot {what}")]
    Kernel {
        what: &'static str,
        #[source]
        source: NetlinkError,
    },
}

/// How leases are renewed on this kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewal {
    /// Adding an element again refreshes its timeout.
    InPlace,
    /// The kernel does not refresh timeouts, so the sets and rules are replaced.
    Replace,
}

/// The effects of a change.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The ids of the new cuts.
    pub started: Vec<String>,
    /// The ids of the cuts that are no longer desired.
    pub ended: Vec<String>,
    /// The cuts that had expired before they were renewed, each with the time for which its links were open.
    pub lapsed: Vec<(String, Duration)>,
    /// Whether the table was recreated because another program had removed it.
    pub rebuilt: bool,
}

/// The state of one cut in the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    pub id: String,
    pub drops: u64,
    /// Whether the kernel is missing a rule of this cut, or a rule that all cuts need.
    pub rule_missing: bool,
    pub deadline: Instant,
}

#[derive(Debug, Clone)]
struct Active {
    cut: Cut,
    generation: u32,
    /// The packets dropped by rules that a renewal has since replaced.
    earlier_drops: u64,
    /// The end of the lease. It is computed before the transaction, so it is never later than the kernel's.
    deadline: Instant,
}

/// The cuts of the network namespace that the calling thread is in.
#[derive(Debug)]
pub struct CutTable {
    socket: Socket,
    ports: PeerPorts,
    family: Family,
    renewal: Renewal,
    active: Vec<Active>,
    /// The cuts added by [`CutTable::prepare`], each with its generation.
    prepared: Vec<(Cut, u32)>,
    guard: Option<ActiveGuard>,
    next_generation: u32,
    /// Whether this process created the table in the kernel. The first transaction replaces the table of an
    /// agent that died and also contains the desired cuts, so a restart opens no link.
    installed: bool,
}

impl CutTable {
    /// Connects to nf_tables and detects how to renew leases, unless `renewal` is set. Changes no cut.
    pub fn open(ports: PeerPorts, family: Family, renewal: Option<Renewal>) -> Result<Self, CutError> {
        let kernel = |what| move |source| CutError::Kernel { what, source };
        let mut socket = Socket::open().map_err(kernel("reach nf_tables"))?;
        let tried = try_renewal(&mut socket, family).map_err(kernel("test nf_tables sets with a timeout"))?;
        Ok(Self {
            socket,
            ports,
            family,
            renewal: renewal.unwrap_or(tried),
            active: Vec::new(),
            prepared: Vec::new(),
            guard: None,
            next_generation: 1,
            installed: false,
        })
    }

    pub fn renewal(&self) -> Renewal {
        self.renewal
    }

    /// Adds the cuts that are not active yet, with rules that start to match at `at` (Unix time) by the
    /// kernel's clock. This lets the cuts of many agents begin at once, however their processes are
    /// scheduled.
    ///
    /// Call [`set`](Self::set) soon after that time. It replaces the prepared cuts with ordinary ones, or
    /// removes them. Otherwise they expire with their lease.
    pub fn prepare(&mut self, cuts: &[Cut], at: Duration) -> Result<(), CutError> {
        if !self.installed {
            return Ok(());
        }
        let wanted = normalize(cuts, self.family)?;
        let mut batch = Batch::new();
        let mut generation = self.next_generation;
        let mut prepared = Vec::new();
        let is_same = |cut: &Cut, known: &Cut| cut.id == known.id && cut.link_sets == known.link_sets;
        for cut in wanted {
            if !self.active.iter().any(|active| is_same(&cut, &active.cut)) {
                create(&mut batch, self.family, &cut, generation, Some(at));
                put(&mut batch, &cut, generation);
                prepared.push((cut, generation));
                generation += 1;
            }
        }
        self.socket.commit(batch).map_err(|source| CutError::Kernel {
            what: "schedule cuts (nf_tables must support matching on the time)",
            source,
        })?;
        self.next_generation = generation;
        self.prepared.extend(prepared);
        Ok(())
    }

    /// Removes the prepared cuts.
    pub fn withdraw(&mut self) -> Result<(), CutError> {
        let kernel = |source| CutError::Kernel { what: "remove the prepared cuts", source };
        if self.prepared.is_empty() {
            return Ok(());
        }
        let listed = nft::list_rules(&mut self.socket, nft::TABLE).map_err(kernel)?;
        let mut batch = Batch::new();
        self.remove_prepared(&mut batch, &listed);
        self.socket.commit(batch).map_err(kernel)?;
        self.prepared.clear();
        Ok(())
    }

    fn remove_prepared(&self, batch: &mut Batch, listed: &[ListedRule]) {
        for (cut, generation) in &self.prepared {
            remove_generation(batch, nft::CUTS_CHAIN, *generation, cut.link_sets.len(), listed);
        }
    }

    /// Makes exactly these cuts active, and restarts their leases. This is a single transaction, so nothing
    /// has changed if it fails.
    pub fn set(&mut self, cuts: &[Cut]) -> Result<Changed, CutError> {
        self.set_guarded(cuts, None)
    }

    /// Works like [`set`](Self::set), and also replaces the guard in the same transaction.
    pub fn set_guarded(&mut self, cuts: &[Cut], guard: Option<&Guard>) -> Result<Changed, CutError> {
        let wanted = normalize(cuts, self.family)?;
        let guard = guard.map(|guard| guard.normalized(self.family)).transpose()?;
        match self.try_set(&wanted, guard.as_ref()) {
            Err(error) if self.installed && error.errno() == Some(nix::libc::ENOENT) => {
                self.installed = false;
                self.try_set(&wanted, guard.as_ref()).map(|changed| Changed { rebuilt: true, ..changed })
            }
            result => result,
        }
        .map_err(|source| CutError::Kernel { what: "set the cuts", source })
    }

    fn try_set(&mut self, wanted: &[Cut], guard: Option<&Guard>) -> Result<Changed, NetlinkError> {
        let any = !self.active.is_empty() || !self.prepared.is_empty() || self.guard.is_some();
        let listed =
            if self.installed && any { nft::list_rules(&mut self.socket, nft::TABLE)? } else { Vec::new() };
        let now = Instant::now();
        let mut batch = Batch::new();
        let mut changed = Changed::default();
        let mut next = Vec::with_capacity(wanted.len());
        let mut generation = self.next_generation;
        let in_place = self.installed && self.renewal == Renewal::InPlace;
        if !self.installed {
            nft::replace_table(&mut batch, nft::TABLE, self.ports, self.family);
        }
        for cut in wanted {
            let old = self.active.iter().find(|active| active.cut.id == cut.id);
            let old = old.filter(|active| active.cut.link_sets == cut.link_sets);
            if let Some(old) = old
                && now >= old.deadline
            {
                changed.lapsed.push((cut.id.clone(), now - old.deadline));
            }
            let deadline = now + cut.lease;
            if let Some(old) = old
                && in_place
            {
                put(&mut batch, cut, old.generation);
                next.push(Active { cut: cut.clone(), deadline, ..old.clone() });
            } else {
                if old.is_none() {
                    changed.started.push(cut.id.clone());
                }
                create(&mut batch, self.family, cut, generation, None);
                put(&mut batch, cut, generation);
                let prepared = self.prepared.iter().filter(|(prepared, _)| prepared.id == cut.id);
                let early_drops: u64 = prepared.map(|(_, generation)| drops(&listed, *generation)).sum();
                let earlier_drops =
                    early_drops + old.map_or(0, |old| old.earlier_drops + drops(&listed, old.generation));
                next.push(Active { cut: cut.clone(), generation, earlier_drops, deadline });
                generation += 1;
            }
        }
        let next_guard = guard.map(|guard| {
            if let Some(old) = self.guard.as_ref().filter(|old| in_place && old.is_renewed_by(guard)) {
                return old.renew(&mut batch, guard.lease);
            }
            generation += 1;
            ActiveGuard::create(&mut batch, self.family, guard.clone(), generation - 1)
        });
        if let Some(old) = &self.guard
            && self.installed
            && next_guard.as_ref().is_none_or(|next| next.generation != old.generation)
        {
            old.remove(&mut batch, &listed);
        }
        // The new rules are added before the old ones are removed. The transaction applies both at once.
        for old in &self.active {
            if self.installed && !next.iter().any(|active| active.generation == old.generation) {
                remove(&mut batch, old, &listed);
            }
            if !wanted.iter().any(|cut| cut.id == old.cut.id && cut.link_sets == old.cut.link_sets) {
                changed.ended.push(old.cut.id.clone());
            }
        }
        if self.installed {
            self.remove_prepared(&mut batch, &listed);
        }
        self.socket.commit(batch)?;
        self.installed = true;
        self.prepared.clear();
        self.next_generation = generation;
        self.active = next;
        self.guard = next_guard;
        Ok(changed)
    }

    /// Removes this crate's table from the namespace, with all cuts.
    pub fn clear(&mut self) -> Result<(), CutError> {
        let mut batch = Batch::new();
        nft::clear_table(&mut batch, nft::TABLE);
        self.socket.commit(batch).map_err(|source| CutError::Kernel { what: "remove the table", source })?;
        self.active.clear();
        self.prepared.clear();
        self.guard = None;
        self.installed = false;
        Ok(())
    }

    /// Reads each active cut's drop counter, and checks that its rules are still in the kernel.
    pub fn observe(&mut self) -> Result<Vec<Observed>, CutError> {
        if self.active.is_empty() {
            return Ok(Vec::new());
        }
        let listed = nft::list_rules(&mut self.socket, nft::TABLE)
            .map_err(|source| CutError::Kernel { what: "list the cuts", source })?;
        let keys: BTreeSet<RuleKey> = listed.iter().map(|rule| rule.key).collect();
        let fixed = keys.iter().filter(|key| key.generation == RuleKey::FIXED).count();
        let unguarded = self.guard.as_ref().is_some_and(|guard| !keys.contains(&guard.rule_key()));
        Ok(self
            .active
            .iter()
            .map(|active| Observed {
                id: active.cut.id.clone(),
                drops: active.earlier_drops + drops(&listed, active.generation),
                rule_missing: unguarded
                    || fixed != nft::FIXED_RULES
                    || rule_keys(active).any(|key| !keys.contains(&key)),
                deadline: active.deadline,
            })
            .collect())
    }
}

fn rule_keys(active: &Active) -> impl Iterator<Item = RuleKey> {
    let generation = active.generation;
    (0..active.cut.link_sets.len()).map(move |index| RuleKey { generation, index: index as u32 })
}

fn drops(listed: &[ListedRule], generation: u32) -> u64 {
    listed.iter().filter(|rule| rule.key.generation == generation).map(|rule| rule.packets).sum()
}

pub(crate) fn set_names(generation: u32, index: usize) -> (String, String) {
    (format!("c{generation}.{index}.from"), format!("c{generation}.{index}.to"))
}

/// Returns the id of a set within its transaction. The id is unique there, because a cut has far fewer sets
/// than the ids reserved for one generation.
pub(crate) fn set_id(generation: u32, place: usize) -> u32 {
    generation.wrapping_mul(MAX_ADDRESSES as u32).wrapping_add(place as u32)
}

/// Adds a cut's sets and rules. If `from_time` is set, the rules match only from that time on.
fn create(batch: &mut Batch, family: Family, cut: &Cut, generation: u32, from_time: Option<Duration>) {
    for index in 0..cut.link_sets.len() {
        let (from, to) = set_names(generation, index);
        nft::new_set(batch, nft::TABLE, family, &from, set_id(generation, 2 * index));
        nft::new_set(batch, nft::TABLE, family, &to, set_id(generation, 2 * index + 1));
        let key = RuleKey { generation, index: index as u32 };
        nft::cut_rule(batch, nft::TABLE, family, key, (&from, &to), from_time);
    }
}

fn put(batch: &mut Batch, cut: &Cut, generation: u32) {
    for (index, link_set) in cut.link_sets.iter().enumerate() {
        let (from, to) = set_names(generation, index);
        nft::put_elements(batch, nft::TABLE, &from, &link_set.from, cut.lease);
        nft::put_elements(batch, nft::TABLE, &to, &link_set.to, cut.lease);
    }
}

fn remove(batch: &mut Batch, old: &Active, listed: &[ListedRule]) {
    remove_generation(batch, nft::CUTS_CHAIN, old.generation, old.cut.link_sets.len(), listed);
}

/// Removes the rules of a generation, and the two sets of each rule.
pub(crate) fn remove_generation(
    batch: &mut Batch,
    chain: &str,
    generation: u32,
    rules: usize,
    listed: &[ListedRule],
) {
    // A rule that another program removed is not listed, and its sets can be deleted.
    for rule in listed.iter().filter(|rule| rule.key.generation == generation) {
        nft::delete_rule(batch, nft::TABLE, chain, rule.handle);
    }
    for index in 0..rules {
        let (from, to) = set_names(generation, index);
        nft::delete_set(batch, nft::TABLE, &from);
        nft::delete_set(batch, nft::TABLE, &to);
    }
}

/// Validates the cuts and sorts their addresses, so that equal cuts compare equal.
fn normalize(cuts: &[Cut], family: Family) -> Result<Vec<Cut>, CutError> {
    let invalid = |id: &str, problem: String| CutError::Invalid { id: id.to_owned(), problem };
    let mut seen = BTreeMap::new();
    let mut addresses = 0;
    for cut in cuts {
        let problem = if cut.id.is_empty() || cut.id.len() > Cut::MAX_ID {
            Some(format!("its id must have 1 to {} bytes", Cut::MAX_ID))
        } else if cut.lease < Cut::MIN_LEASE || cut.lease > Cut::MAX_LEASE {
            Some(format!(
                "a lease of {:?} is not between {:?} and {:?}",
                cut.lease,
                Cut::MIN_LEASE,
                Cut::MAX_LEASE
            ))
        } else if cut.link_sets.is_empty()
            || cut.link_sets.iter().any(|link_set| link_set.from.is_empty() || link_set.to.is_empty())
        {
            Some("it cuts nothing".to_owned())
        } else if seen.contains_key(&cut.id) {
            Some("two cuts have this id".to_owned())
        } else {
            let addresses =
                cut.link_sets.iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to));
            let foreign = family.find_foreign(addresses);
            foreign.map(|address| format!("it names {address}, and this testnet's addresses are {family}"))
        };
        if let Some(problem) = problem {
            return Err(invalid(&cut.id, problem));
        }
        let link_sets: Vec<LinkSet> = cut
            .link_sets
            .iter()
            .map(|link_set| LinkSet { from: sorted(&link_set.from), to: sorted(&link_set.to) })
            .collect();
        addresses += link_sets.iter().map(|link_set| link_set.from.len() + link_set.to.len()).sum::<usize>();
        if addresses > MAX_ADDRESSES {
            return Err(invalid(
                &cut.id,
                format!("it brings the total of all cuts above {MAX_ADDRESSES} addresses"),
            ));
        }
        seen.insert(cut.id.clone(), Cut { link_sets, ..cut.clone() });
    }
    if seen.len() > MAX_CUTS {
        return Err(invalid(&cuts[0].id, format!("{} cuts exceed the limit of {MAX_CUTS}", seen.len())));
    }
    Ok(seen.into_values().collect())
}

pub(crate) fn sorted(addresses: &[IpAddr]) -> Vec<IpAddr> {
    addresses.iter().copied().collect::<BTreeSet<_>>().into_iter().collect()
}

/// Tests, on a table without hooks, whether adding an element again extends its timeout.
fn try_renewal(socket: &mut Socket, family: Family) -> Result<Renewal, NetlinkError> {
    const SET: &str = "s";
    const SHORT: Duration = Duration::from_secs(30);
    const LONG: Duration = Duration::from_mins(1);
    // The name is unique, because another process may run the same test in this namespace concurrently.
    let scratch = format!("netsplit-try-{}", socket.port()?);
    let element = [match family {
        Family::V4 => IpAddr::V4(Ipv4Addr::LOCALHOST),
        Family::V6 => IpAddr::V6(Ipv6Addr::LOCALHOST),
    }];
    let mut batch = Batch::new();
    nft::scratch_table(&mut batch, &scratch, family, SET);
    nft::put_elements(&mut batch, &scratch, SET, &element, SHORT);
    socket.commit(batch)?;
    let mut batch = Batch::new();
    nft::put_elements(&mut batch, &scratch, SET, &element, LONG);
    let renewed = socket.commit(batch);
    let listed = nft::list_expirations(socket, &scratch, SET);
    let mut batch = Batch::new();
    nft::delete_table(&mut batch, &scratch);
    socket.commit(batch)?;
    let refreshed = renewed.is_ok() && listed?.iter().any(|left| *left > SHORT);
    Ok(if refreshed { Renewal::InPlace } else { Renewal::Replace })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(id: &str, from: &[u8], to: &[u8]) -> Cut {
        let addresses = |hosts: &[u8]| hosts.iter().map(|host| IpAddr::from([10, 0, 0, *host])).collect();
        Cut {
            id: id.to_owned(),
            link_sets: vec![LinkSet { from: addresses(from), to: addresses(to) }],
            lease: Duration::from_secs(15),
        }
    }

    #[test]
    fn the_order_and_number_of_addresses_do_not_matter() {
        assert_eq!(
            normalize(&[cut("a", &[3, 1, 3], &[2])], Family::V4).unwrap(),
            normalize(&[cut("a", &[1, 3], &[2, 2])], Family::V4).unwrap()
        );
    }

    #[test]
    fn invalid_cuts_are_refused() {
        let short = Cut { lease: Duration::from_millis(1), ..cut("a", &[1], &[2]) };
        let bare = Cut { link_sets: vec![], ..cut("a", &[1], &[2]) };
        let twice = [cut("a", &[1], &[2]), cut("a", &[2], &[1])];
        for cuts in [&[short][..], &[bare], &[cut("", &[1], &[2])], &[cut("a", &[], &[2])], &twice] {
            normalize(cuts, Family::V4).unwrap_err();
        }
        let error = normalize(&[cut("a", &[1], &[2])], Family::V6).unwrap_err();
        assert!(error.to_string().contains("it names 10.0.0.1"), "{error}");
    }
}
