//! All faults of a testnet: their owners, their ends, and the evidence that proves them.
//!
//! The table is the desired state. The backend receives the whole table on each change, so that faults
//! compose and none overwrites another. Only this process renews leases. If it dies or hangs, every fault
//! expires, either at its planned end or with its lease.

mod adopt;
mod by_hand;
mod confirmation;
mod ends;
mod evidence;
mod failing_disks;
mod fault;
mod interposed;
mod joins;
mod nodes;
mod process_watch;
mod processes;
mod settings;
mod shape;
mod shutdowns;
mod stage;
mod upgrades;
mod upkeep;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

pub use adopt::Adopted;
use anyhow::{Result, bail};
pub use fault::Fault;
pub(crate) use joins::Joiners;
use netsplit_backend::{Backend, CutRequest, Desired, LinkSet, LinksEvidence};
use netsplit_observe::Observer;
use netsplit_plan::{
    CutFault, Effect, LinkFault,
    experiment::{ExitStatus, FaultObserved},
};
use parking_lot::RwLock;
pub use shape::Shape;
pub use stage::Stage;
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use crate::{
    links::{LinkBook, LinksNow, Review, SeenLink},
    unix_ms,
};

/// The number of renewals within the duration of one lease.
pub(crate) const RENEWALS: u32 = 5;
/// The maximum number of healed faults that are kept. An experiment has fewer faults than this.
const MAX_HEALED: usize = 128;
/// The maximum number of active faults.
const MAX_ACTIVE: usize = 256;

/// The owner of manual faults.
pub const USER: &str = "user";

/// A fault that an experiment asks for.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub name: String,
    pub effect: Effect<String>,
    pub lasts: Duration,
}

#[derive(Debug, Default)]
struct Entries {
    active: Vec<Fault>,
    healed: Vec<Fault>,
    next: u64,
    /// Whether links are shaped or measured.
    shaped: bool,
    /// The setting that was sent to each node. It is kept until the node reports that it is unset.
    given: BTreeMap<String, settings::SentSetting>,
    /// The reason why each node did not confirm its setting before a suspension. The next observation counts
    /// this against the node's faults.
    losses: BTreeMap<String, String>,
    /// The newest measurements of links.
    links: LinksEvidence,
    links_at: Option<Instant>,
    /// Whether a run is waiting for the next measurement of the links.
    are_links_awaited: bool,
    /// The number of desired states that were sent to the backend. An observation from an older generation
    /// says nothing about a newer one.
    generation: u64,
    /// The generation that `links` were measured in.
    measured_generation: u64,
    /// The newest generation that the backend has applied without an error.
    applied_generation: u64,
}

#[derive(Debug)]
pub struct FaultTable {
    backend: Arc<dyn Backend>,
    /// The testnet's links. The book is only replaced while `entries` is locked.
    book: RwLock<Arc<LinkBook>>,
    /// The observer, which is set once the nodes are followed.
    observer: OnceLock<Arc<Observer>>,
    /// The nodes that get additions when they join, if there are any.
    joiners: OnceLock<Joiners>,
    /// A fault expires this long after its last renewal.
    lease: Duration,
    /// The faults. They stay locked while the backend applies a change, so that changes are applied in order.
    entries: Mutex<Entries>,
    seen: watch::Sender<Vec<Fault>>,
    links_seen: watch::Sender<LinksSeen>,
}

/// The newest result of measuring the links.
#[derive(Clone, Debug, Default)]
pub struct LinksSeen {
    pub review: Review,
    /// The errors of the link emulation since the testnet started, or `None` before the first measurement.
    pub emulation_faults: Option<Vec<String>>,
}

impl FaultTable {
    pub fn new(backend: Arc<dyn Backend>, book: LinkBook, lease: Duration) -> Arc<Self> {
        let seen = watch::Sender::new(Vec::new());
        let links_seen = watch::Sender::default();
        let (entries, observer) = (Mutex::default(), OnceLock::new());
        let book = RwLock::new(Arc::new(book));
        Arc::new(Self { backend, book, observer, joiners: OnceLock::new(), lease, entries, seen, links_seen })
    }

    /// Sets the observer of the nodes. Call this before [`Self::keep`].
    pub fn observe(&self, observer: Arc<Observer>) {
        // A session sets it once.
        self.observer.set(observer).ok();
    }

    /// Makes each `join` of these nodes wait for their additions. Call this before [`Self::offer_joins`].
    pub(crate) fn set_joiners(&self, joiners: Joiners) {
        // A session sets them once.
        self.joiners.set(joiners).ok();
    }

    /// Applies the base quality of the links. Call this before the nodes are used.
    pub async fn begin(&self) -> Result<()> {
        if self.book().has_base() {
            self.apply_all(&mut *self.entries.lock().await).await?;
        }
        Ok(())
    }

    /// Changes the base quality of the links. Faults stay in force on top of it.
    pub async fn rebase(&self, book: LinkBook) -> Result<()> {
        let mut entries = self.entries.lock().await;
        let before = self.replace_book(Arc::new(book));
        if let Err(error) = self.apply_all(&mut entries).await {
            self.replace_book(before);
            return Err(error);
        }
        // The existing measurements describe the old links.
        self.forget_measures(&mut entries);
        Ok(())
    }

    pub fn book(&self) -> Arc<LinkBook> {
        Arc::clone(&self.book.read())
    }

    /// Replaces the book, and returns the old one.
    fn replace_book(&self, book: Arc<LinkBook>) -> Arc<LinkBook> {
        std::mem::replace(&mut *self.book.write(), book)
    }

    /// Returns a receiver for the active and recently healed faults, with their newest evidence.
    pub fn watch(&self) -> watch::Receiver<Vec<Fault>> {
        self.seen.subscribe()
    }

    /// Applies a manual fault, and returns its id once it is in force.
    pub async fn add(&self, shape: Shape, lasts: Option<Duration>) -> Result<String> {
        let effect = Effect::of(&shape.kind(), None);
        self.confirm_settings(suspended_by(&effect)).await;
        let mut entries = self.entries.lock().await;
        if let Some(same) = entries.active.iter().find(|fault| fault.shape.as_ref() == Some(&shape)) {
            bail!("this fault is active already ({}): heal it first", same.id);
        }
        entries.next += 1;
        let fault = Fault {
            description: shape.to_string(),
            shape: Some(shape),
            ..Fault::new(USER, &entries.next.to_string(), effect, lasts)
        };
        let id = fault.id.clone();
        self.apply(&mut entries, vec![fault]).await?;
        Ok(id)
    }

    /// Applies faults of an experiment in one change. This is idempotent.
    pub async fn ensure(&self, owner: &str, mut wanted: Vec<Wanted>) -> Result<()> {
        let suspended: Vec<String> =
            wanted.iter().flat_map(|wanted| suspended_by(&wanted.effect)).cloned().collect();
        self.confirm_settings(&suspended).await;
        let mut entries = self.entries.lock().await;
        let known = || entries.active.iter().chain(&entries.healed).filter(|fault| fault.owner == owner);
        wanted.retain(|wanted| !known().any(|fault| fault.name == wanted.name));
        let new = |Wanted { name, effect, lasts }| Fault::new(owner, &name, effect, Some(lasts));
        self.apply(&mut entries, wanted.into_iter().map(new).collect()).await
    }

    /// Returns whether the backend has accepted the latest table, so that nothing is left of a failed change.
    pub(crate) async fn is_in_sync(&self) -> bool {
        let entries = self.entries.lock().await;
        entries.applied_generation == entries.generation
    }

    /// Adopts the faults that another process applied, in one change. A fault counts as ended if its time is
    /// over, or if its lease may have expired meanwhile.
    ///
    /// Call this before any other change, even if there are no faults to adopt. Until then, the backend
    /// leaves all existing faults in force.
    pub async fn adopt(&self, left: Vec<Adopted>) -> Result<()> {
        let mut entries = self.entries.lock().await;
        let now_ms = unix_ms();
        self.ignore_timestamps(left.iter().filter_map(|fault| fault.effect.clock()))?;
        for mut fault in adopt::faults(&left, self.lease, now_ms) {
            fault.change = self.change(&fault.effect)?;
            fault.advance_ramp(now_ms);
            if fault.healed_at_ms.is_some() { entries.healed.push(fault) } else { entries.active.push(fault) }
        }
        self.apply_all(&mut entries).await?;
        let applied = Some(unix_ms());
        for fault in entries.active.iter_mut().filter(|fault| !fault.effect.begins_when_down()) {
            fault.applied_at_ms = fault.applied_at_ms.or(applied);
        }
        self.publish(&entries);
        self.send_ends(&entries)
    }

    /// Applies either all of these faults together, or none of them. An upgrade that cannot begin is
    /// recorded as violated instead.
    async fn apply(&self, entries: &mut Entries, mut faults: Vec<Fault>) -> Result<()> {
        if faults.is_empty() {
            return Ok(());
        }
        let before = entries.active.len();
        if before + faults.len() > MAX_ACTIVE {
            bail!("{before} faults are active already, and at most {MAX_ACTIVE} can be: heal some first");
        }
        // Without shaped links there is no recent measurement.
        let is_known = entries.shaped && entries.links_at.is_some();
        for fault in &mut faults {
            fault.change = self.change(&fault.effect)?;
            fault.earlier_faults = is_known.then(|| entries.links.faults.clone());
            fault.advance_ramp(unix_ms());
            if let Some(joiners) = self.joiners.get() {
                joiners.prepare(fault);
            }
        }
        if faults.iter().any(|fault| fault.effect.upgrade().is_some() || self.needs_listeners(&fault.effect))
        {
            let nodes = self.backend.nodes().await?;
            for fault in &mut faults {
                if fault.effect.upgrade().is_some() {
                    upgrades::prepare(fault, nodes.clone());
                } else if self.needs_listeners(&fault.effect) {
                    interposed::prepare(fault, &nodes)?;
                }
            }
        }
        entries.healed.extend(faults.extract_if(.., |fault| fault.is_open()));
        let excess = entries.healed.len().saturating_sub(MAX_HEALED);
        entries.healed.drain(..excess);
        entries.active.extend(faults);
        if let Err(error) = self.apply_all(entries).await {
            entries.active.truncate(before);
            // Some of the faults may already be in force, so undo them.
            if let Err(error) = self.apply_all(entries).await {
                tracing::warn!(%error, "cannot undo faults that could not be applied; they expire with their lease");
            }
            return Err(error);
        }
        let now = Instant::now();
        let now_ms = unix_ms();
        for fault in entries.active[before..].iter_mut().filter(|fault| !fault.effect.begins_when_down()) {
            fault.begin(now, now_ms);
        }
        self.publish(entries);
        self.send_ends(entries)
    }

    fn send_ends(&self, entries: &Entries) -> Result<()> {
        Ok(self.backend.end_at(ends::ends(&entries.active))?)
    }

    /// Returns how an effect changes links, with nodes identified by index.
    fn change(&self, effect: &Effect<String>) -> Result<Option<LinkFault>> {
        effect.link().map(|link| self.book().fault(&link.link_sets, link.links)).transpose()
    }

    /// Heals the active faults that `which` selects, and returns them as they were before the heal. This is
    /// idempotent.
    pub async fn heal(&self, which: impl Fn(&Fault) -> bool) -> Result<Vec<Fault>> {
        let mut entries = self.entries.lock().await;
        self.remove(&mut entries, which).await
    }

    async fn remove(&self, entries: &mut Entries, which: impl Fn(&Fault) -> bool) -> Result<Vec<Fault>> {
        let (ended, kept): (Vec<Fault>, Vec<Fault>) =
            std::mem::take(&mut entries.active).into_iter().partition(which);
        entries.active = kept;
        if ended.is_empty() {
            return Ok(ended);
        }
        let now = unix_ms();
        let healed = entries.healed.len();
        entries.healed.extend(ended.iter().map(|fault| Fault { healed_at_ms: Some(now), ..fault.clone() }));
        if let Err(error) = self.apply_all(entries).await {
            entries.healed.truncate(healed);
            entries.active.extend(ended);
            return Err(error);
        }
        // The heal counts from this moment, because only now has the last rule been removed.
        let now = unix_ms();
        entries.healed[healed..].iter_mut().for_each(|fault| fault.healed_at_ms = Some(now));
        let excess = entries.healed.len().saturating_sub(MAX_HEALED);
        entries.healed.drain(..excess);
        self.publish(entries);
        Ok(ended)
    }

    /// Returns the faults of one experiment. This never waits, because a hung agent must not delay a verdict.
    pub fn observed(&self, owner: &str) -> Vec<FaultObserved> {
        self.seen.borrow().iter().filter(|fault| fault.owner == owner).map(Fault::observed).collect()
    }

    /// Returns how each node crashed, if it did so when a fault of this experiment asked it to shut down.
    /// This never waits.
    pub fn crashes(&self, owner: &str) -> BTreeMap<String, ExitStatus> {
        let seen = self.seen.borrow();
        seen.iter().filter(|fault| fault.owner == owner).flat_map(|fault| fault.crashes.clone()).collect()
    }

    /// Returns the newest result of measuring the links. This never waits.
    pub fn links_seen(&self) -> LinksSeen {
        self.links_seen.borrow().clone()
    }

    /// Returns every directed link, as configured and as measured.
    pub async fn links(&self) -> Vec<SeenLink> {
        self.links_now().await.each().collect()
    }

    /// Works like [`Self::links`], but never waits. Returns `None` during a change, and until the links have
    /// been measured after it. The list is empty if no link is shaped or cut.
    pub fn measured_links(&self) -> Option<Vec<SeenLink>> {
        let entries = self.entries.try_lock().ok()?;
        let cuts = self.cuts(&entries);
        if !entries.shaped && cuts.is_empty() {
            return Some(Vec::new());
        }
        (!entries.shaped || entries.measured_generation == entries.generation)
            .then(|| self.book().links(&changes(&entries.active), &cuts, &entries.links))
    }

    /// Returns the current state of the links. This waits while a change is being applied.
    pub async fn links_now(&self) -> LinksNow {
        let entries = self.entries.lock().await;
        let (active, cuts) = (changes(&entries.active), self.cuts(&entries));
        LinksNow { book: self.book(), active, cuts, seen: entries.links.clone() }
    }

    /// Returns the links that active faults cut.
    fn cuts(&self, entries: &Entries) -> Vec<LinkFault> {
        self.book().cuts(cuts(&entries.active).map(|(_, cut)| cut.link_sets.as_slice()))
    }

    /// Drops an owner's healed faults, so that its next run can use their names again.
    pub async fn forget(&self, owner: &str) {
        let mut entries = self.entries.lock().await;
        entries.healed.retain(|fault| fault.owner != owner);
        // Publish immediately instead of with the next change, because readers must stop seeing these faults.
        self.publish(&entries);
    }

    /// Applies the whole desired state.
    async fn apply_all(&self, entries: &mut Entries) -> Result<()> {
        entries.generation += 1;
        let cut = |(fault, cut): (&Fault, &CutFault<String>)| CutRequest {
            id: fault.id.clone(),
            link_sets: cut
                .link_sets
                .iter()
                .map(|link_set| LinkSet { from: link_set.from.clone(), to: link_set.to.clone() })
                .collect(),
            lease: self.lease,
        };
        let healing: Vec<LinkFault> = entries
            .healed
            .iter()
            .filter(|fault| !fault.is_open())
            .filter_map(|fault| fault.change.clone())
            .collect();
        let active = changes(&entries.active);
        let settings = self.settings(&entries.active);
        let concerned = settings::concerned(entries);
        // Do this before the clock is shifted, so that no block gets its timestamp from the shifted clock.
        self.ignore_timestamps(entries.active.iter().filter_map(|fault| fault.effect.clock()))?;
        let desired = Desired {
            cuts: cuts(&entries.active).map(cut).collect(),
            links: self.book().request(&active, &healing, self.lease),
            suspensions: nodes::suspensions(entries, self.book().seed),
            processes: processes::suspensions(&entries.active),
            settings: settings.clone(),
            lease: self.lease,
        };
        // Send the ends first, so that a new fault does not expire at the end of an earlier one.
        self.send_ends(entries)?;
        self.backend.apply(desired).await?;
        entries.applied_generation = entries.generation;
        settings::record(entries, &concerned, &settings);
        entries.shaped = self.book().has_base() || !active.is_empty() || !healing.is_empty();
        Ok(())
    }

    fn publish(&self, entries: &Entries) {
        self.seen.send_replace(entries.active.iter().chain(&entries.healed).cloned().collect());
    }
}

/// Returns the nodes in which an effect pauses or stops some or all processes.
fn suspended_by(effect: &Effect<String>) -> &[String] {
    effect.process().map_or(&[], |suspension| &suspension.nodes)
}

fn cuts(faults: &[Fault]) -> impl Iterator<Item = (&Fault, &CutFault<String>)> {
    faults.iter().filter_map(|fault| Some((fault, fault.effect.cut()?)))
}

fn changes(faults: &[Fault]) -> Vec<LinkFault> {
    faults.iter().filter_map(|fault| fault.change.clone()).collect()
}

#[cfg(test)]
mod tests;
