//! The addresses of one testnet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use netsplit_links::Family;
use serde::{Deserialize, Serialize};

/// The maximum number of nodes in a local testnet. It bounds the number of open files and the startup time.
pub const MAX_NODES: usize = 1_000;

/// The address ranges of all testnets. They are private ranges that are rarely used.
const RANGE_V4: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 0);
const RANGE_V6: Ipv6Addr = Ipv6Addr::new(0xfd6e, 0x7350, 0x6c74, 0, 0, 0, 0, 1);
/// The number of address blocks. Six bits of an address identify the testnet, and ten the place within it.
const TESTNETS: u8 = 1 << 6;
const PLACE_BITS: u32 = 10;
/// The number of bits that follow the place in an IPv6 address. Each node has its own /64 network, as real
/// machines do.
const INTERFACE_BITS: u32 = 64;

/// One testnet's block of 1,024 IPv4 addresses or IPv6 networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Network {
    family: Family,
    number: u8,
}

impl Network {
    /// Returns the block for testnets that the host does not reach. Such testnets can all share it.
    pub(super) fn private(family: Family) -> Self {
        Self { family, number: 0 }
    }

    /// Returns every block once, starting with number `first`.
    pub(super) fn all_from(family: Family, first: u8) -> impl Iterator<Item = Self> {
        (0..TESTNETS).map(move |after| Self { family, number: (first % TESTNETS + after) % TESTNETS })
    }

    pub(super) fn family(self) -> Family {
        self.family
    }

    /// Returns the number of the block within its family.
    pub(super) fn number(self) -> u8 {
        self.number
    }

    /// Returns the first address of the block, and the length of its prefix.
    pub(super) fn block(self) -> (IpAddr, u8) {
        match self.at(0) {
            IpAddr::V4(base) => (IpAddr::V4(base), (32 - PLACE_BITS) as u8),
            IpAddr::V6(base) => {
                let base = base.to_bits() >> INTERFACE_BITS << INTERFACE_BITS;
                (IpAddr::V6(Ipv6Addr::from(base)), (128 - INTERFACE_BITS - PLACE_BITS) as u8)
            }
        }
    }

    /// Returns the address of a node. `index` counts from zero, and is below [`MAX_NODES`].
    pub(super) fn node(self, index: usize) -> IpAddr {
        self.at(1 + index as u32)
    }

    /// Returns the address of this machine, as the nodes see it.
    pub(super) fn host(self) -> IpAddr {
        self.at(0x3fd)
    }

    /// Returns the source address of connections from the hub.
    pub(super) fn hub(self) -> IpAddr {
        self.at(0x3fe)
    }

    fn at(self, place: u32) -> IpAddr {
        let place = u32::from(self.number) << PLACE_BITS | place;
        match self.family {
            Family::V4 => IpAddr::V4(Ipv4Addr::from(RANGE_V4.to_bits() + place)),
            Family::V6 => {
                IpAddr::V6(Ipv6Addr::from(RANGE_V6.to_bits() + (u128::from(place) << INTERFACE_BITS)))
            }
        }
    }

    /// Checks whether this block shares an address with the block `base/prefix`.
    pub(super) fn overlaps(self, base: IpAddr, prefix: u8) -> bool {
        let (own, length) = self.block();
        let (one, other) = (bits(own), bits(base));
        let shorter = u32::from(prefix.min(length));
        let mask = u128::MAX.checked_shl(u128::BITS - shorter).unwrap_or(0);
        own.is_ipv4() == base.is_ipv4() && one & mask == other & mask
    }
}

/// Returns the address as a number that is aligned to the highest bit.
fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << (u128::BITS - u32::BITS),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_node_of_every_testnet_has_its_own_address() {
        for (family, length) in [(Family::V4, 32), (Family::V6, 128)] {
            let mut seen = BTreeSet::new();
            for network in Network::all_from(family, 0) {
                let own = (0..MAX_NODES).map(|index| network.node(index));
                for address in own.chain([network.host(), network.hub()]) {
                    assert_eq!(Family::of(address), family);
                    assert!(seen.insert(address), "{address} was given twice");
                    assert!(network.overlaps(address, length), "{address} is outside of its block");
                }
            }
            assert_eq!(seen.len(), 64 * (MAX_NODES + 2));
        }
    }

    #[test]
    fn the_preferred_block_comes_first_and_then_every_other() {
        let numbers: Vec<u8> = Network::all_from(Family::V4, 200).map(Network::number).collect();
        assert_eq!((numbers.len(), numbers[0], numbers[63]), (64, 200 % 64, 200 % 64 - 1));
        assert_eq!(numbers.into_iter().collect::<BTreeSet<u8>>().len(), 64);
    }

    fn second(family: Family) -> Network {
        Network::all_from(family, 0).nth(1).unwrap()
    }

    fn overlaps(network: Network, block: &str) -> bool {
        let (base, prefix) = block.split_once('/').unwrap();
        network.overlaps(base.parse().unwrap(), prefix.parse().unwrap())
    }

    #[test]
    fn a_block_overlaps_what_contains_it_and_what_it_contains() {
        let network = second(Family::V4);
        assert_eq!(network.block(), ("10.77.4.0".parse().unwrap(), 22));
        for block in ["10.0.0.0/8", "10.77.5.7/32", "0.0.0.0/0"] {
            assert!(overlaps(network, block), "{block}");
        }
        for block in ["10.77.0.0/22", "10.77.8.1/32", "::/0"] {
            assert!(!overlaps(network, block), "{block}");
        }
    }

    #[test]
    fn blocks_of_ipv6_have_a_network_for_each_node() {
        let network = second(Family::V6);
        assert_eq!(network.block(), ("fd6e:7350:6c74:400::".parse().unwrap(), 54));
        assert_eq!(network.node(2).to_string(), "fd6e:7350:6c74:403::1");
        for block in ["fd00::/8", "fd6e:7350:6c74::/48", "fd6e:7350:6c74:7ff::/64", "::/0"] {
            assert!(overlaps(network, block), "{block}");
        }
        for block in ["fd6e:7350:6c74::/54", "fd6e:7350:6c74:800::1/128", "0.0.0.0/0"] {
            assert!(!overlaps(network, block), "{block}");
        }
    }
}
