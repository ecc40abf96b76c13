//! The timed probe: a UDP packet that carries the link that it measures, its own number, and its send time.
//!
//! The shaper recognises a probe and decides its fate by its number, so the receiver can compute the same
//! decision. The packets of a train (`super::train`) are longer, and are subject to the link's rate. Their
//! numbers encode the train and their position in it.

use crate::family::Family;

const MAGIC: u32 = 0x6e73_6c6b;
/// The length of a probe in bytes, which is also the minimum length of a train's packet.
pub const LENGTH: usize = 32;
/// The bit that is set in the number of a train's packet.
const TRAIN_BIT: u64 = 1 << 63;
pub(super) const UDP_HEADER: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedProbe {
    /// The number that distinguishes this agent's probes from those of an earlier agent.
    pub session: u32,
    pub link: u32,
    /// The probe's number. It is below 2^63, unless the packet belongs to a train.
    pub number: u64,
    /// The send time, in nanoseconds of the receiver's clock.
    pub sent: u64,
}

impl TimedProbe {
    pub fn encode(&self) -> [u8; LENGTH] {
        let mut packet = [0; LENGTH];
        packet[..4].copy_from_slice(&MAGIC.to_be_bytes());
        packet[4..8].copy_from_slice(&self.session.to_be_bytes());
        packet[8..12].copy_from_slice(&self.link.to_be_bytes());
        packet[12..20].copy_from_slice(&self.number.to_be_bytes());
        packet[20..28].copy_from_slice(&self.sent.to_be_bytes());
        packet
    }

    /// Builds a packet of a train, which is `length` bytes long including its headers.
    pub(crate) fn of_train(
        family: Family,
        session: u32,
        link: u32,
        (train, place): (u32, u8),
        length: usize,
    ) -> Vec<u8> {
        let headers = family.header_length() + UDP_HEADER;
        let number = TRAIN_BIT | u64::from(train) << 8 | u64::from(place);
        let mut packet = Self { session, link, number, sent: 0 }.encode().to_vec();
        packet.resize(length.saturating_sub(headers).max(LENGTH), 0);
        packet
    }

    /// Returns the number of this packet's train and its position there, if it belongs to a train.
    pub(crate) fn train(&self) -> Option<(u32, u8)> {
        (self.number & TRAIN_BIT != 0).then_some(((self.number >> 8) as u32, self.number as u8))
    }

    /// Parses a probe. Only the packet of a train may be longer than [`LENGTH`].
    pub fn decode(packet: &[u8]) -> Option<Self> {
        let is_exact = packet.len() == LENGTH;
        let packet: &[u8; LENGTH] = packet.get(..LENGTH)?.try_into().ok()?;
        let word =
            |at: usize| u32::from_be_bytes([packet[at], packet[at + 1], packet[at + 2], packet[at + 3]]);
        let long = |at: usize| u64::from(word(at)) << 32 | u64::from(word(at + 4));
        let probe = (word(0) == MAGIC).then(|| Self {
            session: word(4),
            link: word(8),
            number: long(12),
            sent: long(20),
        });
        probe.filter(|probe| is_exact || probe.train().is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_of_a_train_has_the_requested_length_and_its_place() {
        for family in [Family::V4, Family::V6] {
            let train = TimedProbe::of_train(family, 1, 2, (u32::MAX, 63), 1_400);
            assert_eq!(train.len() + family.header_length() + UDP_HEADER, 1_400);
            assert_eq!(TimedProbe::decode(&train).unwrap().train(), Some((u32::MAX, 63)));
            assert_eq!(TimedProbe::of_train(family, 1, 2, (0, 0), 40).len(), LENGTH);
        }
    }

    #[test]
    fn a_probe_is_read_as_it_was_written() {
        let probe = TimedProbe { session: 1, link: 2, number: 3 << 40, sent: 5 };
        assert_eq!(TimedProbe::decode(&probe.encode()), Some(probe));
        assert_eq!(TimedProbe::decode(&probe.encode()[..LENGTH - 1]), None);
    }
}
