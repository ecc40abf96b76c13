//! Reads a packet's addresses, the length of its header, and whether it is a probe.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{
    link::Arrival,
    timed::{TimedProbe, UDP_HEADER},
};

const UDP: u8 = 17;
const DO_NOT_FRAGMENT: u16 = 0x4000;
/// The protocol numbers of the IPv6 extension headers.
const HOP_BY_HOP: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const DESTINATION: u8 = 60;
/// The unit in which the length of an extension header is given, which is also its minimum length.
const EXTENSION: usize = 8;
/// The mask for a fragment's offset and its "more fragments" flag.
const FRAGMENT_BITS: u16 = 0xfff9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) from: IpAddr,
    pub(super) to: IpAddr,
    /// The length of the IP header, including the extension headers that the packet contains.
    pub(super) length: usize,
    /// The kind of packet. Only a packet to the port of the timed probes can be a probe.
    pub(super) arrival: Arrival,
}

/// The content of the IP header.
struct Network {
    from: IpAddr,
    to: IpAddr,
    length: usize,
    /// Whether this is an unfragmented UDP packet. A fragment has no port of its own.
    is_whole_udp: bool,
}

/// Parses a packet, or returns `None` if it is malformed. Only an unfragmented packet to `port` can be a
/// probe.
pub(super) fn read(packet: &[u8], port: u16) -> Option<Header> {
    let Network { from, to, length, is_whole_udp } = match packet.first()? >> 4 {
        4 => v4(packet)?,
        6 => v6(packet)?,
        _ => return None,
    };
    let udp = is_whole_udp.then(|| packet.get(length..)).flatten();
    let probe = udp
        .filter(|udp| udp.get(2..4) == Some(&port.to_be_bytes()))
        .and_then(|udp| TimedProbe::decode(udp.get(UDP_HEADER..)?));
    let arrival = match probe {
        Some(probe) if probe.train().is_some() => Arrival::Train,
        Some(probe) => Arrival::Probe(probe.number),
        None => Arrival::Traffic,
    };
    Some(Header { from, to, length, arrival })
}

fn v4(packet: &[u8]) -> Option<Network> {
    let fixed: &[u8; 20] = packet.first_chunk()?;
    let address = |at: usize| Ipv4Addr::new(fixed[at], fixed[at + 1], fixed[at + 2], fixed[at + 3]);
    let is_whole = u16::from_be_bytes([fixed[6], fixed[7]]) & !DO_NOT_FRAGMENT == 0;
    Some(Network {
        from: IpAddr::V4(address(12)),
        to: IpAddr::V4(address(16)),
        length: usize::from(fixed[0] & 0xf) * 4,
        is_whole_udp: is_whole && fixed[9] == UDP,
    })
}

fn v6(packet: &[u8]) -> Option<Network> {
    let (fixed, _) = packet.split_first_chunk::<40>()?;
    let address = |at: usize| fixed[at..].first_chunk::<16>().map(|bytes| IpAddr::V6(Ipv6Addr::from(*bytes)));
    let (from, to) = (address(8)?, address(24)?);
    let mut length = fixed.len();
    let mut next = fixed[6];
    let mut is_whole = true;
    while is_whole && matches!(next, HOP_BY_HOP | ROUTING | DESTINATION | FRAGMENT) {
        let extension = packet.get(length..).and_then(|rest| rest.first_chunk::<EXTENSION>());
        let Some(extension) = extension else {
            // The packet was truncated, either by its sender or because only its start was copied.
            return Some(Network { from, to, length: packet.len(), is_whole_udp: false });
        };
        if next == FRAGMENT {
            is_whole = u16::from_be_bytes([extension[2], extension[3]]) & FRAGMENT_BITS == 0;
            length += EXTENSION;
        } else {
            length += EXTENSION * (1 + usize::from(extension[1]));
        }
        next = extension[0];
    }
    Some(Network { from, to, length, is_whole_udp: is_whole && next == UDP })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PORT: u16 = 26_605;
    const PROBE: TimedProbe = TimedProbe { session: 1, link: 2, number: 3 << 40, sent: 5 };

    fn udp(port: u16) -> Vec<u8> {
        let mut packet = vec![0; UDP_HEADER];
        packet[2..4].copy_from_slice(&port.to_be_bytes());
        packet.extend(PROBE.encode());
        packet
    }

    fn packet_v4(port: u16) -> Vec<u8> {
        let mut packet = vec![0; 20];
        packet[0] = 0x45;
        packet[9] = UDP;
        packet[12..].copy_from_slice(&[10, 0, 0, 1, 10, 0, 0, 2]);
        packet.extend(udp(port));
        packet
    }

    /// Builds an IPv6 packet with these extension headers. Each is given as its protocol number and the bytes
    /// that follow its "next header" field.
    fn packet_v6(extensions: &[(u8, Vec<u8>)], port: u16) -> Vec<u8> {
        let mut packet = vec![0; 40];
        packet[0] = 0x60;
        packet[23] = 1;
        packet[39] = 2;
        let mut at = 6;
        for (number, content) in extensions {
            packet[at] = *number;
            at = packet.len();
            packet.push(0);
            packet.extend(content);
        }
        packet[at] = UDP;
        packet.extend(udp(port));
        packet
    }

    fn options(words: u8) -> Vec<u8> {
        let mut content = vec![0; EXTENSION * (1 + usize::from(words)) - 1];
        content[0] = words;
        content
    }

    fn fragment(bits: u16) -> Vec<u8> {
        let mut content = vec![0; EXTENSION - 1];
        content[1..3].copy_from_slice(&bits.to_be_bytes());
        content
    }

    fn addresses(header: Header) -> (String, String) {
        (header.from.to_string(), header.to.to_string())
    }

    #[test]
    fn a_probe_is_recognised_by_its_port_and_content() {
        let bare_v6 = |port| packet_v6(&[], port);
        for (packet, length) in [(&packet_v4 as &dyn Fn(u16) -> Vec<u8>, 20), (&bare_v6, 40)] {
            let read_as = |packet: &[u8]| read(packet, PORT).unwrap().arrival;
            assert_eq!(read(&packet(PORT), PORT).unwrap().length, length);
            assert_eq!(read_as(&packet(PORT)), Arrival::Probe(3 << 40));
            assert_eq!(read_as(&packet(26_600)), Arrival::Traffic);
            let mut longer = packet(PORT);
            longer.push(0);
            assert_eq!(read_as(&longer), Arrival::Traffic);
            let mut train = packet(PORT);
            train.truncate(length + UDP_HEADER);
            train.extend(TimedProbe::of_train(crate::Family::V4, 1, 2, (7, 3), 1_000));
            assert_eq!(read_as(&train), Arrival::Train);
        }
        let mut fragment = packet_v4(PORT);
        fragment[6] = 0x20;
        assert_eq!(read(&fragment, PORT).unwrap().arrival, Arrival::Traffic);
        assert_eq!(addresses(read(&fragment, PORT).unwrap()), ("10.0.0.1".to_owned(), "10.0.0.2".to_owned()));
    }

    #[test]
    fn extensions_belong_to_the_header() {
        let all = [
            (HOP_BY_HOP, options(0)),
            (DESTINATION, options(2)),
            (ROUTING, options(1)),
            (FRAGMENT, fragment(0)),
        ];
        let read_as = |extensions: &[(u8, Vec<u8>)]| read(&packet_v6(extensions, PORT), PORT).unwrap();
        let header = read_as(&all);
        assert_eq!((header.length, header.arrival), (40 + 8 + 24 + 16 + 8, Arrival::Probe(3 << 40)));
        assert_eq!(addresses(header), ("::1".to_owned(), "::2".to_owned()));
        // Fragments are never probes: only the first one has the port, and others have payload in its place.
        for bits in [1, 8, 9] {
            let header = read_as(&[(FRAGMENT, fragment(bits)), (DESTINATION, options(1))]);
            assert_eq!((header.length, header.arrival), (48, Arrival::Traffic));
        }
    }

    #[test]
    fn truncated_packets_are_read_without_a_panic() {
        let whole = packet_v4(PORT);
        for length in 0..whole.len() {
            assert_eq!(read(&whole[..length], PORT).is_some(), length >= 20);
        }
        let whole = packet_v6(&[(HOP_BY_HOP, options(1)), (FRAGMENT, fragment(0))], PORT);
        for length in 0..whole.len() {
            let header = read(&whole[..length], PORT);
            assert_eq!(header.is_some(), length >= 40);
            assert!(header.is_none_or(|header| header.arrival == Arrival::Traffic), "{length}");
        }
        assert_eq!(read(&[0x50; 64], PORT), None);
    }

    proptest! {
        #[test]
        fn any_packet_is_read_without_a_panic(
            version in prop::sample::select(vec![0x45, 0x4f, 0x60]),
            next in prop::sample::select(vec![HOP_BY_HOP, ROUTING, FRAGMENT, DESTINATION, UDP]),
            mut packet in prop::collection::vec(prop::sample::select(vec![0u8, 1, 17, 43, 44, 60, 255]), 40..400),
        ) {
            (packet[0], packet[6]) = (version, next);
            let header = read(&packet, PORT).unwrap();
            let least = if version == 0x60 { 40 } else { 20 };
            prop_assert!(header.length >= least);
        }
    }
}
