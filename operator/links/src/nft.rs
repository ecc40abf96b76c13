//! This crate's nf_tables objects as netlink messages: table, chains, rules, sets with timed elements.

mod traffic;

use std::{net::IpAddr, time::Duration};

pub(crate) use self::traffic::{FIXED_RULES, SPARING_RULES, has_port, is_family, replace_table, spare};
use crate::{
    family::{Family, bytes},
    netlink::{
        Attributes, Batch, NFPROTO_INET, NLM_F_APPEND, NLM_F_CREATE, NetlinkError, Socket, attribute,
        attributes,
    },
};

pub(crate) const TABLE: &str = "netsplit";
/// The chain with the rules of the cuts.
pub(crate) const CUTS_CHAIN: &str = "cuts";
/// The chain with the guard's rule. Traffic of the peer port also passes through it.
pub(crate) const PEERS_CHAIN: &str = "peers";
/// The chain that filters what leaves the hub through the uplink.
const FORWARD_CHAIN: &str = "forward";
/// The mark that each matching cut sets, so that overlapping cuts all count a packet. The last rule drops
/// marked packets. A packet loses its mark when it enters another namespace, so none arrives with one.
const MARK: u32 = 0x6e73_0001;

const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const NEW_RULE: u16 = 6;
const GET_RULE: u16 = 7;
const DELETE_RULE: u16 = 8;
const NEW_SET: u16 = 9;
const DELETE_SET: u16 = 11;
const NEW_ELEMENTS: u16 = 12;
const GET_ELEMENTS: u16 = 13;

const KEY_NAME: u16 = 1;
const TABLE_FLAGS: u16 = 2;
const OWNED: u32 = 2;
pub(crate) const HOOK_PREROUTING: u32 = 0;
const HOOK_FORWARD: u32 = 2;
pub(crate) const ACCEPT: u32 = 1;
const SET_WITH_TIMEOUT: u32 = 0x10;
/// The limit for the elements in one message, whose size must fit into 16 bits.
const ELEMENTS_PER_MESSAGE: usize = 1_000;

/// Operations of `cmp` and flags of `lookup`.
pub(crate) const NOT_EQUAL: u32 = 1;
const AT_LEAST: u32 = 5;
const TO_NETWORK_ORDER: u32 = 1;
const INVERTED: u32 = 1;

pub(crate) const META_MARK: u32 = 3;
const META_OUTPUT_NAME: u32 = 7;
pub(crate) const META_NFPROTO: u32 = 15;
pub(crate) const META_L4PROTO: u32 = 16;
/// The wall clock, in nanoseconds.
const META_TIME: u32 = 30;
pub(crate) const NETWORK: u32 = 1;
pub(crate) const TRANSPORT: u32 = 2;
pub(crate) const SOURCE_PORT: u32 = 0;
pub(crate) const DESTINATION_PORT: u32 = 2;
const TCP_FLAGS: u32 = 13;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
/// The length of an interface name as the kernel compares it, padded with zeros.
const INTERFACE_NAME: usize = 16;
const VERDICT_REGISTER: u32 = 0;
const REGISTER: u32 = 1;
const DROP: i32 = 0;
pub(crate) const JUMP: i32 = -3;
pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;

/// The identifier that this crate stores in a rule's user data. It names either the generation and link set
/// of a cut, or a fixed rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RuleKey {
    pub(crate) generation: u32,
    pub(crate) index: u32,
}

impl RuleKey {
    /// The generation of the fixed rules. The generations of cuts start at 1.
    pub(crate) const FIXED: u32 = 0;

    fn to_bytes(self) -> [u8; 8] {
        let mut bytes = [0; 8];
        bytes[..4].copy_from_slice(&self.generation.to_be_bytes());
        bytes[4..].copy_from_slice(&self.index.to_be_bytes());
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (generation, index) = bytes.split_at_checked(4)?;
        Some(Self {
            generation: u32::from_be_bytes(generation.try_into().ok()?),
            index: u32::from_be_bytes(index.try_into().ok()?),
        })
    }
}

/// A rule of this crate, as the kernel lists it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ListedRule {
    pub(crate) key: RuleKey,
    pub(crate) handle: u64,
    pub(crate) packets: u64,
}

fn fixed(index: usize) -> RuleKey {
    RuleKey { generation: RuleKey::FIXED, index: index as u32 }
}

pub(crate) fn hook_chain(batch: &mut Batch, table: &str, chain: &str, hook: u32, priority: i32) {
    batch.push(NEW_CHAIN, NLM_F_CREATE, |a| {
        a.text(1, table).text(3, chain);
        a.nest(4, |data| {
            data.u32(1, hook).u32(2, priority as u32);
        });
        a.u32(5, ACCEPT).text(7, "filter");
    });
}

/// Creates a table that only this socket can change, and that is removed when the socket is closed.
pub(crate) fn owned_table(batch: &mut Batch, table: &str) {
    batch.push(NEW_TABLE, NLM_F_CREATE, |a| {
        a.text(KEY_NAME, table).u32(TABLE_FLAGS, OWNED);
    });
}

fn new_table(batch: &mut Batch, table: &str) {
    batch.push(NEW_TABLE, NLM_F_CREATE, |a| {
        a.text(KEY_NAME, table);
    });
}

/// Replaces the uplink table. It forwards only replies out of `link`: no UDP, and no new TCP connection.
pub(crate) fn uplink_table(batch: &mut Batch, table: &str, link: &str, family: Family) {
    recreate_table(batch, table);
    hook_chain(batch, table, FORWARD_CHAIN, HOOK_FORWARD, 0);
    let mut name = [0; INTERFACE_NAME];
    name[..link.len()].copy_from_slice(link.as_bytes());
    let mut next = 0;
    let mut forward = |fill: &dyn Fn(&mut Attributes)| {
        rule(batch, table, FORWARD_CHAIN, fixed(next), |e| {
            meta(e, META_OUTPUT_NAME);
            equals(e, &name);
            fill(e);
        });
        next += 1;
    };
    forward(&|e| {
        meta(e, META_L4PROTO);
        equals(e, &[TCP]);
        payload(e, TRANSPORT, TCP_FLAGS, 1);
        masked(e, SYN | ACK);
        equals(e, &[SYN]);
        verdict(e, DROP, None);
    });
    for protocol in [TCP, family.icmp()] {
        forward(&|e| {
            meta(e, META_L4PROTO);
            equals(e, &[protocol]);
            verdict(e, ACCEPT as i32, None);
        });
    }
    forward(&|e| verdict(e, DROP, None));
}

/// Creates an empty table, replacing any existing table of that name.
pub(crate) fn recreate_table(batch: &mut Batch, table: &str) {
    clear_table(batch, table);
    new_table(batch, table);
}

/// Removes the table if it exists.
pub(crate) fn clear_table(batch: &mut Batch, table: &str) {
    // Deleting a missing table is an error, and creating an existing one changes nothing.
    new_table(batch, table);
    delete_table(batch, table);
}

pub(crate) fn delete_table(batch: &mut Batch, table: &str) {
    batch.push(DELETE_TABLE, 0, |a| {
        a.text(KEY_NAME, table);
    });
}

/// Adds a rule that marks and counts packets from one set to the other. If `from_time` (Unix time) is set,
/// the rule matches only from that time on.
pub(crate) fn cut_rule(
    batch: &mut Batch,
    table: &str,
    family: Family,
    key: RuleKey,
    (from, to): (&str, &str),
    from_time: Option<Duration>,
) {
    rule(batch, table, CUTS_CHAIN, key, |e| {
        if let Some(time) = from_time {
            is_past(e, time);
        }
        source(e, family);
        lookup(e, from, 0);
        destination(e, family);
        lookup(e, to, 0);
        count_and_mark(e);
    });
}

/// Adds a rule that marks peer packets whose source is not in `known` and whose destination is in `to`.
pub(crate) fn guard_rule(
    batch: &mut Batch,
    table: &str,
    family: Family,
    key: RuleKey,
    (known, to): (&str, &str),
) {
    rule(batch, table, PEERS_CHAIN, key, |e| {
        source(e, family);
        lookup(e, known, INVERTED);
        destination(e, family);
        lookup(e, to, 0);
        count_and_mark(e);
    });
}

pub(crate) fn delete_rule(batch: &mut Batch, table: &str, chain: &str, handle: u64) {
    batch.push(DELETE_RULE, 0, |a| {
        a.text(1, table).text(2, chain).u64(3, handle);
    });
}

fn source(list: &mut Attributes, family: Family) {
    payload(list, NETWORK, family.source_offset(), family.address_length());
}

pub(crate) fn destination(list: &mut Attributes, family: Family) {
    payload(list, NETWORK, family.destination_offset(), family.address_length());
}

/// Creates a set of addresses whose elements expire. `id` must be unique in the batch.
pub(crate) fn new_set(batch: &mut Batch, table: &str, family: Family, name: &str, id: u32) {
    add_set(batch, table, family, (name, id), SET_WITH_TIMEOUT);
}

/// Creates a set of exactly these addresses, which do not expire. `id` must be unique in the batch.
pub(crate) fn lasting_set(
    batch: &mut Batch,
    table: &str,
    family: Family,
    (name, id): (&str, u32),
    addresses: &[IpAddr],
) {
    add_set(batch, table, family, (name, id), 0);
    add_elements(batch, table, name, addresses, None);
}

fn add_set(batch: &mut Batch, table: &str, family: Family, (name, id): (&str, u32), flags: u32) {
    let (key, length) = (family.key_type(), family.address_length());
    batch.push(NEW_SET, NLM_F_CREATE, |a| {
        a.text(1, table).text(2, name).u32(3, flags).u32(4, key).u32(5, length).u32(10, id);
    });
}

pub(crate) fn delete_set(batch: &mut Batch, table: &str, name: &str) {
    batch.push(DELETE_SET, 0, |a| {
        a.text(1, table).text(2, name);
    });
}

/// Adds elements that expire after `lease`. Existing ones are renewed if the kernel can refresh in place.
pub(crate) fn put_elements(batch: &mut Batch, table: &str, set: &str, addresses: &[IpAddr], lease: Duration) {
    add_elements(batch, table, set, addresses, Some(lease));
}

fn add_elements(batch: &mut Batch, table: &str, set: &str, addresses: &[IpAddr], lease: Option<Duration>) {
    for chunk in addresses.chunks(ELEMENTS_PER_MESSAGE) {
        batch.push(NEW_ELEMENTS, NLM_F_CREATE, |a| {
            a.text(1, table).text(2, set).nest(3, |list| {
                for address in chunk {
                    list.nest(1, |element| {
                        element.nest(1, |key| {
                            key.bytes(1, &bytes(*address));
                        });
                        if let Some(lease) = lease {
                            let lease = lease.as_millis() as u64;
                            element.u64(4, lease).u64(5, lease);
                        }
                    });
                }
            });
        });
    }
}

/// Lists this crate's rules in the kernel. The list is empty if the table does not exist.
pub(crate) fn list_rules(socket: &mut Socket, table: &str) -> Result<Vec<ListedRule>, NetlinkError> {
    list_rules_of(socket, NFPROTO_INET, table)
}

/// Works like [`list_rules`], for a table of the given `NFPROTO_*` family.
pub(crate) fn list_rules_of(
    socket: &mut Socket,
    family: u8,
    table: &str,
) -> Result<Vec<ListedRule>, NetlinkError> {
    let mut rules = Vec::new();
    let result = socket.dump(
        family,
        GET_RULE,
        |a| {
            a.text(1, table);
        },
        |bytes| {
            let handle = attribute(bytes, 3).and_then(|value| value.try_into().ok()).map(u64::from_be_bytes);
            let key = attribute(bytes, 7).and_then(RuleKey::from_bytes);
            if let (Some(handle), Some(key)) = (handle, key) {
                let packets = attribute(bytes, 4).and_then(counted_packets).unwrap_or(0);
                rules.push(ListedRule { key, handle, packets });
            }
        },
    );
    match result {
        Err(error) if error.errno() == Some(nix::libc::ENOENT) => Ok(Vec::new()),
        Err(error) => Err(error),
        Ok(()) => Ok(rules),
    }
}

fn counted_packets(expressions: &[u8]) -> Option<u64> {
    attributes(expressions).find_map(|(_, expression)| {
        let name = attribute(expression, 1)?;
        let data = (name == b"counter\0").then(|| attribute(expression, 2))??;
        Some(u64::from_be_bytes(attribute(data, 2)?.try_into().ok()?))
    })
}

/// Lists the remaining time of a set's elements.
pub(crate) fn list_expirations(
    socket: &mut Socket,
    table: &str,
    set: &str,
) -> Result<Vec<Duration>, NetlinkError> {
    let mut found = Vec::new();
    socket.dump(
        NFPROTO_INET,
        GET_ELEMENTS,
        |a| {
            a.text(1, table).text(2, set);
        },
        |bytes| {
            for (_, element) in attributes(attribute(bytes, 3).unwrap_or_default()) {
                let left =
                    attribute(element, 5).and_then(|value| value.try_into().ok()).map(u64::from_be_bytes);
                found.extend(left.map(Duration::from_millis));
            }
        },
    )?;
    Ok(found)
}

/// Creates a table with one timed set and no hook, on which to test features of the kernel.
pub(crate) fn scratch_table(batch: &mut Batch, table: &str, family: Family, set: &str) {
    new_table(batch, table);
    new_set(batch, table, family, set, 1);
}

// === expressions ===

pub(crate) fn rule(
    batch: &mut Batch,
    table: &str,
    chain: &str,
    key: RuleKey,
    fill: impl FnOnce(&mut Attributes),
) {
    batch.push(NEW_RULE, NLM_F_CREATE | NLM_F_APPEND, |a| {
        a.text(1, table).text(2, chain).nest(4, fill).bytes(7, &key.to_bytes());
    });
}

pub(crate) fn expression(list: &mut Attributes, name: &str, fill: impl FnOnce(&mut Attributes)) {
    list.nest(1, |e| {
        e.text(1, name).nest(2, fill);
    });
}

pub(crate) fn meta(list: &mut Attributes, key: u32) {
    expression(list, "meta", |data| {
        data.u32(1, REGISTER).u32(2, key);
    });
}

pub(crate) fn payload(list: &mut Attributes, base: u32, offset: u32, length: u32) {
    expression(list, "payload", |data| {
        data.u32(1, REGISTER).u32(2, base).u32(3, offset).u32(4, length);
    });
}

/// Keeps only the bits of `mask` in the register's first byte.
fn masked(list: &mut Attributes, mask: u8) {
    expression(list, "bitwise", |data| {
        data.u32(1, REGISTER).u32(2, REGISTER).u32(3, 1);
        for (kind, value) in [(4, mask), (5, 0)] {
            data.nest(kind, |bits| {
                bits.bytes(1, &[value]);
            });
        }
    });
}

pub(crate) fn equals(list: &mut Attributes, value: &[u8]) {
    compare(list, 0, value);
}

pub(crate) fn compare(list: &mut Attributes, operation: u32, value: &[u8]) {
    expression(list, "cmp", |data| {
        data.u32(1, REGISTER).u32(2, operation).nest(3, |v| {
            v.bytes(1, value);
        });
    });
}

pub(crate) fn lookup(list: &mut Attributes, set: &str, flags: u32) {
    expression(list, "lookup", |data| {
        data.text(1, set).u32(2, REGISTER);
        if flags != 0 {
            data.u32(5, flags);
        }
    });
}

/// Matches when the wall clock has reached this time.
fn is_past(list: &mut Attributes, time: Duration) {
    const NANOSECONDS: u32 = size_of::<u64>() as u32;
    meta(list, META_TIME);
    // The kernel compares in network byte order.
    expression(list, "byteorder", |data| {
        data.u32(1, REGISTER)
            .u32(2, REGISTER)
            .u32(3, TO_NETWORK_ORDER)
            .u32(4, NANOSECONDS)
            .u32(5, NANOSECONDS);
    });
    compare(list, AT_LEAST, &(time.as_nanos() as u64).to_be_bytes());
}

fn count_and_mark(list: &mut Attributes) {
    expression(list, "counter", |data| {
        data.u64(1, 0).u64(2, 0);
    });
    mark(list, MARK);
}

/// Marks the packet, for as long as it stays in this network namespace.
pub(crate) fn mark(list: &mut Attributes, value: u32) {
    expression(list, "immediate", |data| {
        data.u32(1, REGISTER).nest(2, |data| {
            data.bytes(1, &value.to_ne_bytes());
        });
    });
    expression(list, "meta", |data| {
        data.u32(2, META_MARK).u32(3, REGISTER);
    });
}

/// Sends a copy of the packet, as it is now, to the address in the register.
pub(crate) fn duplicate(list: &mut Attributes) {
    expression(list, "dup", |data| {
        data.u32(1, REGISTER);
    });
}

pub(crate) fn verdict(list: &mut Attributes, code: i32, chain: Option<&str>) {
    expression(list, "immediate", |data| {
        data.u32(1, VERDICT_REGISTER).nest(2, |value| {
            value.nest(2, |v| {
                v.u32(1, code as u32);
                if let Some(chain) = chain {
                    v.text(2, chain);
                }
            });
        });
    });
}
