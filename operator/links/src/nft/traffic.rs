//! The fixed rules at the start of every table, which select the packets that faults affect.

use super::{
    ACCEPT, CUTS_CHAIN, DESTINATION_PORT, DROP, HOOK_PREROUTING, JUMP, MARK, META_L4PROTO, META_MARK,
    META_NFPROTO, NEW_CHAIN, NOT_EQUAL, PEERS_CHAIN, SOURCE_PORT, TCP, TRANSPORT, UDP, compare, equals,
    fixed, hook_chain, masked, meta, payload, recreate_table, rule, verdict,
};
use crate::{
    family::Family,
    model::PeerPorts,
    netlink::{Attributes, Batch, NLM_F_CREATE},
};

/// The chain at PREROUTING. It runs before the queue at priority -250, so a cut packet is never queued first.
const HOOK_CHAIN: &str = "prerouting";
const HOOK_PRIORITY: i32 = -300;
/// The offset of the ICMPv6 type. `ping` uses the types 128 and 129, which differ only in their last bit.
const ICMP_TYPE: u32 = 0;
const ECHO: u8 = 0x80;
const ECHO_MASK: u8 = 0xfe;

/// The number of rules that [`spare`] adds.
pub(crate) const SPARING_RULES: usize = 4 * 4 + 1;
/// The number of rules that do not belong to a cut.
pub(crate) const FIXED_RULES: usize = SPARING_RULES + 10;

/// A function that writes a rule's matches and its action.
type Fill<'a> = &'a dyn Fn(&mut Attributes);

/// Replaces the table in one transaction, so that there is always the old or the new one.
pub(crate) fn replace_table(batch: &mut Batch, table: &str, ports: PeerPorts, family: Family) {
    recreate_table(batch, table);
    for chain in [CUTS_CHAIN, PEERS_CHAIN] {
        batch.push(NEW_CHAIN, NLM_F_CREATE, |a| {
            a.text(1, table).text(3, chain);
        });
    }
    hook_chain(batch, table, HOOK_CHAIN, HOOK_PREROUTING, HOOK_PRIORITY);
    let mut count = 0;
    let mut add = |chain: &str, fill: Fill<'_>| {
        rule(batch, table, chain, fixed(count), fill);
        count += 1;
    };
    // This rule precedes the guard, which would read addresses at the wrong offset in packets of the other
    // family.
    add(PEERS_CHAIN, &|e| {
        meta(e, META_NFPROTO);
        compare(e, NOT_EQUAL, &[family.protocol()]);
        verdict(e, DROP, None);
    });
    spare(ports, &mut |fill| add(HOOK_CHAIN, fill));
    add(HOOK_CHAIN, &|e| {
        has_port(e, UDP, DESTINATION_PORT, ports.timed);
        verdict(e, ACCEPT as i32, None);
    });
    for offset in [SOURCE_PORT, DESTINATION_PORT] {
        for (protocol, port) in [(TCP, ports.peer), (UDP, ports.peer), (UDP, ports.probe)] {
            add(HOOK_CHAIN, &|e| {
                has_port(e, protocol, offset, port);
                verdict(e, JUMP, Some(PEERS_CHAIN));
            });
        }
    }
    add(HOOK_CHAIN, &|e| {
        is_family(e, family);
        verdict(e, JUMP, Some(CUTS_CHAIN));
    });
    add(HOOK_CHAIN, &|e| {
        meta(e, META_MARK);
        equals(e, &MARK.to_ne_bytes());
        verdict(e, DROP, None);
    });
}

/// Adds the rules that accept the traffic that no fault affects: the spared ports, and all ICMPv6 messages
/// except `ping`, which nodes need for neighbour discovery.
pub(crate) fn spare(ports: PeerPorts, add: &mut dyn FnMut(Fill<'_>)) {
    for port in ports.spared() {
        for protocol in [TCP, UDP] {
            for offset in [SOURCE_PORT, DESTINATION_PORT] {
                add(&|e| {
                    has_port(e, protocol, offset, port);
                    verdict(e, ACCEPT as i32, None);
                });
            }
        }
    }
    add(&|e| {
        meta(e, META_L4PROTO);
        equals(e, &[Family::V6.icmp()]);
        payload(e, TRANSPORT, ICMP_TYPE, 1);
        masked(e, ECHO_MASK);
        compare(e, NOT_EQUAL, &[ECHO]);
        verdict(e, ACCEPT as i32, None);
    });
}

pub(crate) fn is_family(list: &mut Attributes, family: Family) {
    meta(list, META_NFPROTO);
    equals(list, &[family.protocol()]);
}

/// Matches packets of either family with this port at this offset.
pub(crate) fn has_port(list: &mut Attributes, protocol: u8, offset: u32, port: u16) {
    meta(list, META_L4PROTO);
    equals(list, &[protocol]);
    payload(list, TRANSPORT, offset, 2);
    equals(list, &port.to_be_bytes());
}
