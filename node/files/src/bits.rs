//! Sets of pieces. On the wire a set is a list of 64-bit words, with the lowest piece in the lowest bit.

use std::io;

use borsh::{BorshDeserialize, BorshSerialize};
use fixedbitset::{Block, FixedBitSet};

use crate::shelf::MAX_PIECES;

const WORD: u32 = 64;
const _: () = assert!(Block::BITS == WORD, "the blocks of a set are its words on the wire");

#[derive(Clone, Debug, Default)]
pub struct Bits(FixedBitSet);

impl BorshSerialize for Bits {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        self.0.as_slice().serialize(writer)
    }
}

impl BorshDeserialize for Bits {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        let words = Vec::<Block>::deserialize_reader(reader)?;
        Ok(Self(FixedBitSet::with_capacity_and_blocks(words.len() * WORD as usize, words)))
    }
}

impl Bits {
    pub(crate) fn has(&self, piece: u32) -> bool {
        self.0.contains(piece as usize)
    }

    pub(crate) fn set(&mut self, piece: u32, to: bool) {
        if piece < MAX_PIECES && self.has(piece) != to {
            self.0.grow(piece as usize + 1);
            self.0.set(piece as usize, to);
        }
    }

    pub(crate) fn count(&self) -> u32 {
        self.0.count_ones(..) as u32
    }

    /// Returns the pieces below `end` that are in this set but in neither of `others`. The iteration begins
    /// at `start` and wraps around.
    pub(crate) fn without(&self, others: [&Self; 2], start: u32, end: u32) -> impl Iterator<Item = u32> {
        let mut low = FixedBitSet::with_capacity_and_blocks(end as usize, self.0.as_slice().iter().copied());
        for other in others {
            low.difference_with(&other.0);
        }
        let mut high = low.clone();
        high.remove_range(..start as usize);
        low.remove_range(start as usize..);
        // The last word may contain bits beyond the capacity.
        high.into_ones().chain(low.into_ones()).map(|piece| piece as u32).filter(move |piece| *piece < end)
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::encode;

    use super::*;

    fn bits(pieces: &[u32]) -> Bits {
        let mut bits = Bits::default();
        for piece in pieces {
            bits.set(*piece, true);
        }
        bits
    }

    #[test]
    fn the_lowest_piece_is_the_lowest_bit_of_the_first_word() {
        assert_eq!(encode(&bits(&[0, 3, 129, MAX_PIECES])), encode(&vec![0b1001_u64, 0, 0b10]));
    }

    #[test]
    fn pieces_are_offered_in_a_circle_and_none_beyond_the_end() {
        let theirs = bits(&[1, 2, 3, 70, 71, 99, 100, 500]);
        let offered: Vec<_> = theirs.without([&bits(&[2]), &bits(&[71, 900])], 70, 100).collect();
        assert_eq!(offered, [70, 99, 1, 3]);
    }
}
