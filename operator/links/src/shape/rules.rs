//! The rules that send packets of shaped links to the queues.
//!
//! The table is removed with its process ([`OwnTable`]). It has two sets of links, one for each kind of
//! queue, and a gate: a set with one element that expires unless it is renewed. Without that element no
//! packet is queued.

use std::{ops::Range, time::Duration};

use super::{copies::COPY_MARK, state::LinkState, table::Pair};
use crate::{
    family::{Family, bytes},
    kernel::Tables,
    model::PeerPorts,
    netlink::{Attributes, Batch, NFPROTO_INET, NLM_F_CREATE, NetlinkError},
    nft::{self, RuleKey},
    own_table::OwnTable,
};

const TABLE: &str = "netsplit-links";
const HOOK_CHAIN: &str = "prerouting";
/// The hook's priority, which is after the cuts and before connection tracking. Delayed packets of new
/// connections would clash in connection tracking.
pub(super) const HOOK_PRIORITY: i32 = -250;
const LINKS_CHAIN: &str = "links";
const GATE: &str = "gate";
const NEW_CHAIN: u16 = 3;
const NEW_SET: u16 = 9;
const NEW_ELEMENTS: u16 = 12;
const DELETE_ELEMENTS: u16 = 14;
/// The type that `nft list` uses to display the gate's key, which is a protocol family.
const KEY_FAMILY: u32 = 2;
const WITH_TIMEOUT: u32 = 0x10;
/// The maximum number of links in one transaction, so that it fits a rootless send buffer.
pub(super) const LINKS_AT_ONCE: usize = 3_000;
const ELEMENTS_PER_MESSAGE: usize = 1_000;
/// The flag that lets packets pass if no agent has bound the queue.
const BYPASS: u16 = 1;

/// The kind of queue for the packets of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueKind {
    /// Bursts are split into packets.
    Exact,
    /// Bursts stay whole.
    Gso,
}

impl QueueKind {
    /// Both kinds, in the order in which they are checked. If a link is in both sets, the first one applies.
    pub(super) const ALL: [Self; 2] = [Self::Exact, Self::Gso];

    /// Returns, for each kind, whether a link in this state belongs in its set. An exact link is in both
    /// sets. The sets are checked one after the other, so a packet would miss a link that moved from the
    /// second set to the first between the two checks.
    pub(super) fn of(state: &LinkState) -> [bool; 2] {
        Self::ALL.map(|queue_kind| !state.is_clear() && (queue_kind == Self::Gso || state.is_exact()))
    }

    fn set(self) -> &'static str {
        match self {
            Self::Gso => "gso",
            Self::Exact => "exact",
        }
    }
}

/// The packets that are sent to the queues: all packets of one family, except those on the spared ports and
/// the probes of cuts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Matched {
    pub(super) family: Family,
    pub(super) ports: PeerPorts,
}

#[derive(Debug)]
pub(super) struct Rules {
    table: OwnTable,
    family: Family,
}

impl Rules {
    /// Creates the table in this network namespace. No packet is queued until the gate has its element.
    pub(super) fn open(
        matched: Matched,
        gso: &Range<u16>,
        exact: &Range<u16>,
        tables: Tables,
    ) -> Result<Self, NetlinkError> {
        let mut table = OwnTable::open(TABLE, NFPROTO_INET, tables)?;
        // A kernel may be missing either of the two expressions. The target is tried first, because it is
        // more widely available and a refusal takes 10 ms.
        let first = table.make(|batch| fill(batch, matched, gso, exact, queue_target));
        match first {
            Err(NetlinkError::Refused(_)) => table.make(|batch| fill(batch, matched, gso, exact, queue))?,
            result => result?,
        }
        Ok(Self { table, family: matched.family })
    }

    /// Adds at most [`LINKS_AT_ONCE`] links to a set, or removes them from it.
    pub(super) fn change(
        &mut self,
        queue_kind: QueueKind,
        is_added: bool,
        links: &[Pair],
    ) -> Result<(), NetlinkError> {
        let (kind, flags) = if is_added { (NEW_ELEMENTS, NLM_F_CREATE) } else { (DELETE_ELEMENTS, 0) };
        let mut batch = self.table.batch();
        for chunk in links.chunks(ELEMENTS_PER_MESSAGE) {
            batch.push(kind, flags, |a| {
                a.text(1, TABLE).text(2, queue_kind.set()).nest(3, |list| {
                    for (from, to) in chunk {
                        list.nest(1, |element| {
                            element.nest(1, |key| {
                                key.bytes(1, &[bytes(*from), bytes(*to)].concat());
                            });
                        });
                    }
                });
            });
        }
        self.table.commit(batch)
    }

    /// Renews the gate for `lease`, counted from now. Its element is replaced in a single transaction, so it
    /// is never missing.
    pub(super) fn renew(&mut self, lease: Duration) -> Result<(), NetlinkError> {
        let lease = lease.as_millis() as u64;
        let protocol = self.family.protocol();
        let mut batch = self.table.batch();
        batch.push(DELETE_ELEMENTS, 0, |a| {
            a.text(1, TABLE).text(2, GATE);
        });
        batch.push(NEW_ELEMENTS, NLM_F_CREATE, |a| {
            a.text(1, TABLE).text(2, GATE).nest(3, |list| {
                list.nest(1, |element| {
                    element.nest(1, |key| {
                        key.bytes(1, &[protocol]);
                    });
                    element.u64(4, lease).u64(5, lease);
                });
            });
        });
        self.table.commit(batch)
    }

    /// Returns whether all rules are in the kernel.
    pub(super) fn are_intact(&mut self) -> Result<bool, NetlinkError> {
        Ok(self.table.rules()? == RULES)
    }
}

/// Adds an expression that sends packets to the queues with these numbers.
type QueueExpression = fn(&mut Attributes, &Range<u16>);

/// The number of rules. Besides the sparing rules, one lets the probes of cuts pass, one jumps to the chain
/// of the links, and two queue packets.
const RULES: usize = nft::SPARING_RULES + 4;

fn fill(
    batch: &mut Batch,
    matched: Matched,
    gso: &Range<u16>,
    exact: &Range<u16>,
    expression: QueueExpression,
) {
    let Matched { family, ports } = matched;
    // The key consists of two addresses. The type of each part takes six bits.
    let (key, length) = (family.key_type() << 6 | family.key_type(), 2 * family.address_length());
    new_set(batch, GATE, KEY_FAMILY, 1, 1, WITH_TIMEOUT);
    new_set(batch, QueueKind::Gso.set(), key, length, 2, 0);
    new_set(batch, QueueKind::Exact.set(), key, length, 3, 0);
    batch.push(NEW_CHAIN, NLM_F_CREATE, |a| {
        a.text(1, TABLE).text(3, LINKS_CHAIN);
    });
    nft::hook_chain(batch, TABLE, HOOK_CHAIN, nft::HOOK_PREROUTING, HOOK_PRIORITY);
    let mut index = 0;
    let mut next = || {
        index += 1;
        RuleKey { generation: RuleKey::FIXED, index }
    };
    nft::spare(ports, &mut |fill| nft::rule(batch, TABLE, HOOK_CHAIN, next(), fill));
    nft::rule(batch, TABLE, HOOK_CHAIN, next(), |e| {
        nft::has_port(e, nft::UDP, nft::DESTINATION_PORT, ports.probe);
        nft::verdict(e, nft::ACCEPT as i32, None);
    });
    nft::rule(batch, TABLE, HOOK_CHAIN, next(), |e| {
        nft::is_family(e, family);
        nft::verdict(e, nft::JUMP, Some(LINKS_CHAIN));
    });
    for queue_kind in QueueKind::ALL {
        let numbers = if queue_kind == QueueKind::Gso { gso } else { exact };
        nft::rule(batch, TABLE, LINKS_CHAIN, next(), |e| {
            nft::meta(e, nft::META_MARK);
            nft::compare(e, nft::NOT_EQUAL, &COPY_MARK.to_ne_bytes());
            nft::meta(e, nft::META_NFPROTO);
            nft::lookup(e, GATE, 0);
            // Loads both addresses at once, which are adjacent in the header. IPv6 fills several registers.
            nft::payload(e, nft::NETWORK, family.source_offset(), length);
            nft::lookup(e, queue_kind.set(), 0);
            expression(e, numbers);
        });
    }
}

fn new_set(batch: &mut Batch, name: &str, key: u32, length: u32, id: u32, flags: u32) {
    batch.push(NEW_SET, NLM_F_CREATE, |a| {
        a.text(1, TABLE).text(2, name).u32(3, flags).u32(4, key).u32(5, length).u32(10, id);
    });
}

fn queue(list: &mut Attributes, numbers: &Range<u16>) {
    nft::expression(list, "queue", |data| {
        data.bytes(1, &numbers.start.to_be_bytes());
        data.bytes(2, &(numbers.len() as u16).to_be_bytes());
        data.bytes(3, &BYPASS.to_be_bytes());
    });
}

/// Works like [`queue`], but uses revision 3 of the iptables target, whose structure is in native byte order.
fn queue_target(list: &mut Attributes, numbers: &Range<u16>) {
    nft::expression(list, "target", |data| {
        let words = [numbers.start, numbers.len() as u16, BYPASS, 0];
        data.text(1, "NFQUEUE").u32(2, 3).bytes(3, &words.map(u16::to_ne_bytes).concat());
    });
}
