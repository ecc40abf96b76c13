//! The address family of a testnet, and its representation in packets and in nf_tables.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use serde::{Deserialize, Serialize};

/// The address family that all nodes of a testnet use. Peer traffic of the other family would bypass every
/// cut, so it is dropped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Family {
    #[default]
    V4,
    V6,
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        })
    }
}

impl Family {
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// Returns the wildcard address on which to listen for all of these families. `::` serves both.
    pub fn anywhere(families: impl IntoIterator<Item = Self>) -> IpAddr {
        if families.into_iter().any(|family| family == Self::V6) {
            IpAddr::V6(Ipv6Addr::UNSPECIFIED)
        } else {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED)
        }
    }

    /// Returns the first of these addresses that belongs to the other family.
    pub(crate) fn find_foreign<'a>(self, addresses: impl IntoIterator<Item = &'a IpAddr>) -> Option<IpAddr> {
        addresses.into_iter().copied().find(|address| Self::of(*address) != self)
    }

    /// Returns the family's `NFPROTO_*` number.
    pub(crate) fn protocol(self) -> u8 {
        match self {
            Self::V4 => 2,
            Self::V6 => 10,
        }
    }

    /// Returns the protocol number of ICMP.
    pub(crate) fn icmp(self) -> u8 {
        match self {
            Self::V4 => 1,
            Self::V6 => 58,
        }
    }

    /// Returns the key type that `nft list` uses to display the addresses of a set.
    pub(crate) fn key_type(self) -> u32 {
        match self {
            Self::V4 => 7,
            Self::V6 => 8,
        }
    }

    pub(crate) fn address_length(self) -> u32 {
        match self {
            Self::V4 => 4,
            Self::V6 => 16,
        }
    }

    /// Returns the offset of the source address in the IP header. The destination address follows it.
    pub(crate) fn source_offset(self) -> u32 {
        match self {
            Self::V4 => 12,
            Self::V6 => 8,
        }
    }

    pub(crate) fn destination_offset(self) -> u32 {
        self.source_offset() + self.address_length()
    }

    /// Returns the length of the IP header in bytes, without options.
    pub(crate) fn header_length(self) -> usize {
        match self {
            Self::V4 => 20,
            Self::V6 => 40,
        }
    }
}

/// Returns an address as it is encoded in a packet.
pub(crate) fn bytes(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets come from RFC 791 and RFC 8200, where the two addresses end the fixed header.
    #[test]
    fn addresses_are_where_the_header_has_them() {
        for family in [Family::V4, Family::V6] {
            let end = family.destination_offset() + family.address_length();
            assert_eq!(end as usize, family.header_length(), "{family}");
        }
        let addresses = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        for address in addresses {
            assert_eq!(bytes(address).len(), Family::of(address).address_length() as usize);
        }
        assert_eq!(Family::V4.find_foreign(&addresses), Some(addresses[1]));
        assert_eq!(Family::V6.find_foreign(&addresses), Some(addresses[0]));
        assert_eq!(Family::V6.find_foreign(&addresses[1..]), None);
    }
}
