//! Sets of pieces.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::shelf::MAX_PIECES;

#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Bits(Vec<u64>);

impl Bits {
    fn word(&self, place: usize) -> u64 {
        self.0.get(place).copied().unwrap_or(0)
    }

    pub(crate) fn has(&self, piece: u32) -> bool {
        (self.word(piece as usize / 64) >> (piece % 64)) & 1 == 1
    }

    pub(crate) fn set(&mut self, piece: u32, to: bool) {
        if piece < MAX_PIECES && self.has(piece) != to {
            let place = piece as usize / 64;
            self.0.resize(self.0.len().max(place + 1), 0);
            self.0[place] ^= 1 << (piece % 64);
        }
    }

    pub(crate) fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// Its pieces below `end` that neither of the others has, in a circle from near `start`.
    pub(crate) fn without(&self, others: [&Self; 2], start: u32, end: u32) -> impl Iterator<Item = u32> {
        let words = end.div_ceil(64);
        let pieces_of = move |place: u32| {
            let word = others
                .iter()
                .fold(self.word(place as usize), |word, other| word & !other.word(place as usize));
            (word.trailing_zeros()..64)
                .filter(move |bit| (word >> bit) & 1 == 1)
                .map(move |bit| 64 * place + bit)
        };
        (0..words)
            .flat_map(move |step| pieces_of((start / 64 + step) % words))
            .filter(move |piece| *piece < end)
    }
}
