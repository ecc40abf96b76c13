//! Shaped links: the requests to the backend, and whether the measured links are as configured.
//!
//! Requests come from the link tables ([`netsplit_plan::faulted_links`]), while the expected measurements
//! come from the spec and the faults ([`netsplit_plan::expected`]). Measuring therefore detects an error in
//! the tables.

mod judge;
mod summary;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, bail};
use netsplit_backend::{LinkEvidence, LinkRequest, LinkState, LinksEvidence, LinksRequest, Share};
use netsplit_plan::{Base, LinkFault, LinkRow, LinkSet, base_links, expected::Expected, faulted_links};
use netsplit_spec::{Links, NodeIndex, Testnet};

pub use self::{
    judge::{OffLink, Review, emulation_fault},
    summary::LinkSummary,
};

/// The links of one testnet.
#[derive(Debug)]
pub struct LinkBook {
    names: Vec<String>,
    indices: BTreeMap<String, NodeIndex>,
    base: Base,
    /// The requests for the links that are shaped even without faults.
    base_rows: Arc<[LinkRequest]>,
    expected: Expected,
    pub(crate) seed: u64,
    block_time: Duration,
    /// Whether the nodes have an admin socket, through which faults can change their settings.
    pub(crate) has_admin: bool,
    /// How long a node may take to shut down all its processes.
    pub(crate) shutdown_ms: u64,
}

type Pair = (NodeIndex, NodeIndex);

/// One directed link, as configured and as measured.
#[derive(Clone, Debug)]
pub struct SeenLink {
    pub from: String,
    pub to: String,
    pub configured: Links,
    /// Whether an active fault changes the link.
    pub changed: bool,
    /// Whether an active fault cuts the link, in which case it carries nothing.
    pub cut: bool,
    /// The link's measurement, or `None` if it is not shaped and therefore not measured.
    pub measured: Option<LinkEvidence>,
    /// How the measurement differs from the configuration.
    pub problem: Option<String>,
    /// Which measurement is still missing.
    pub awaited: Option<String>,
}

impl SeenLink {
    /// Returns why the link is not known to be as configured.
    pub fn doubt(&self) -> Option<&String> {
        self.problem.as_ref().or(self.awaited.as_ref())
    }
}

impl LinkBook {
    pub fn new(testnet: &Testnet) -> Self {
        let names = netsplit_spec::node_names(testnet);
        let indices = names.iter().cloned().enumerate().map(|(index, name)| (name, index)).collect();
        let (base, expected) = (Base::of(testnet), Expected::of(testnet));
        let base_rows = base_links(&base).into_iter().map(|row| entry(&names, row)).collect();
        Self {
            names,
            indices,
            base,
            base_rows,
            expected,
            seed: testnet.seed(),
            block_time: testnet.consensus.block_time(),
            has_admin: testnet.capabilities().has(netsplit_spec::Feature::Admin),
            shutdown_ms: netsplit_plan::experiment::limits::SHUTDOWN_MS
                + testnet.extra_shutdown_time().as_millis() as u64,
        }
    }

    /// Returns whether any link is shaped even without faults.
    pub fn has_base(&self) -> bool {
        !self.base.is_empty()
    }

    /// Returns the configured state of a link without faults.
    pub fn base(&self, from: NodeIndex, to: NodeIndex) -> Links {
        self.base.link(from, to)
    }

    /// Converts a fault of links from node names to indices.
    pub fn fault(&self, link_sets: &[LinkSet<String>], links: Links) -> Result<LinkFault> {
        let indices = |names: &[String]| -> Result<Vec<NodeIndex>> {
            let index = |name: &String| match self.indices.get(name) {
                Some(index) => Ok(*index),
                None => bail!("no node is called `{name}`"),
            };
            names.iter().map(index).collect()
        };
        let link_set = |link_set: &LinkSet<String>| {
            Ok(LinkSet { from: indices(&link_set.from)?, to: indices(&link_set.to)? })
        };
        Ok(LinkFault { link_sets: link_sets.iter().map(link_set).collect::<Result<_>>()?, links, ramp: None })
    }

    /// Converts cuts from node names to indices.
    pub fn cuts<'a>(&self, cuts: impl Iterator<Item = &'a [LinkSet<String>]>) -> Vec<LinkFault> {
        // A cut with an unknown name was refused when it was requested.
        cuts.filter_map(|link_sets| self.fault(link_sets, Links::default()).ok()).collect()
    }

    /// Returns the whole desired state of the links. It consists of the base, the links that active faults
    /// change, and the links of `healing` faults, which are measured until they are back at their base.
    pub fn request(&self, active: &[LinkFault], healing: &[LinkFault], lease: Duration) -> LinksRequest {
        let clear: BTreeSet<Pair> = healing
            .iter()
            .flat_map(pairs)
            .filter(|(from, to)| self.base.link(*from, *to).is_empty())
            .collect();
        let base = if clear.is_empty() {
            Arc::clone(&self.base_rows)
        } else {
            let rows = clear.into_iter().map(|(from, to)| LinkRow { from, to, links: Links::default() });
            self.base_rows.iter().cloned().chain(rows.map(|row| entry(&self.names, row))).collect()
        };
        let faulted = faulted_links(&self.base, active);
        let faulted = faulted.into_iter().map(|row| entry(&self.names, row)).collect();
        LinksRequest { seed: self.seed, base, faulted, lease }
    }

    /// Returns every directed link, as configured and as measured.
    pub fn links(&self, active: &[LinkFault], cuts: &[LinkFault], seen: &LinksEvidence) -> Vec<SeenLink> {
        self.each_link(active, cuts, seen).collect()
    }

    fn each_link(
        &self,
        active: &[LinkFault],
        cuts: &[LinkFault],
        seen: &LinksEvidence,
    ) -> impl Iterator<Item = SeenLink> {
        let by_name = by_name(seen);
        let faulted: BTreeMap<Pair, Links> = faulted_links(&self.base, active)
            .into_iter()
            .map(|LinkRow { from, to, links }| ((from, to), links))
            .collect();
        let count = self.names.len();
        let ends = (0..count).flat_map(move |from| (0..count).map(move |to| (from, to)));
        ends.filter(|(from, to)| from != to).map(move |(from, to)| {
            let (a, b) = (&self.names[from], &self.names[to]);
            let measured = by_name.get(&(a.as_str(), b.as_str())).copied();
            let cut = covers(cuts, (from, to));
            let judged = measured.filter(|_| !cut);
            SeenLink {
                from: a.clone(),
                to: b.clone(),
                configured: faulted.get(&(from, to)).copied().unwrap_or_else(|| self.base.link(from, to)),
                changed: faulted.contains_key(&(from, to)),
                cut,
                problem: judged
                    .and_then(|link| self.contradiction((from, to), active, link, judge::FAULT_FALSE_ALARM)),
                awaited: judged.and_then(|link| self.missing_measure((from, to), active, link)),
                measured: measured.cloned(),
            }
        })
    }
}

/// A copy of the links' state at one moment. It keeps nothing locked, because N nodes have `N * (N - 1)`
/// links, which take a while to judge.
#[derive(Debug)]
pub struct LinksNow {
    pub(crate) book: Arc<LinkBook>,
    pub(crate) active: Vec<LinkFault>,
    pub(crate) cuts: Vec<LinkFault>,
    pub(crate) seen: LinksEvidence,
}

impl LinksNow {
    /// Returns every directed link, as configured and as measured.
    pub fn each(&self) -> impl Iterator<Item = SeenLink> {
        self.book.each_link(&self.active, &self.cuts, &self.seen)
    }
}

fn entry(names: &[String], LinkRow { from, to, links }: LinkRow) -> LinkRequest {
    LinkRequest {
        from: names[from].clone(),
        to: names[to].clone(),
        number: (from * names.len() + to) as u32,
        state: state(links),
    }
}

fn by_name(seen: &LinksEvidence) -> BTreeMap<(&str, &str), &LinkEvidence> {
    seen.links.iter().map(|link| ((link.from.as_str(), link.to.as_str()), link)).collect()
}

fn covers(cuts: &[LinkFault], (from, to): Pair) -> bool {
    cuts.iter().flat_map(|cut| &cut.link_sets).any(|link_set| link_set.covers(&from, &to))
}

fn pairs(fault: &LinkFault) -> impl Iterator<Item = Pair> {
    let all = fault.link_sets.iter().flat_map(|link_set| {
        link_set.from.iter().flat_map(move |from| link_set.to.iter().map(move |to| (*from, *to)))
    });
    all.filter(|(from, to)| from != to)
}

fn state(links: Links) -> LinkState {
    let share = |share: Option<netsplit_spec::Share>| {
        share.map_or(Share::NONE, |share| Share::millionths(share.as_millionths()))
    };
    LinkState {
        latency: links.latency.unwrap_or_default(),
        jitter: links.jitter.unwrap_or_default(),
        loss: share(links.loss),
        rate: links.rate,
        duplicate: share(links.duplicate),
        reorder: share(links.reorder),
        corrupt: share(links.corrupt),
    }
}

#[cfg(test)]
mod tests;
