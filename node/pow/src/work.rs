//! How much work a block takes.

use netsplit_chain::InvalidBlock;
use netsplit_core::{Header, Seal};

/// The smoothing factor of the difficulty. Each block corrects `1 / SMOOTHING` of the error, so
/// `2 * SMOOTHING` blocks correct most of it.
const SMOOTHING: u64 = 10;

pub(crate) fn difficulty(header: &Header) -> u32 {
    match header.seal {
        Seal::Pow { difficulty, .. } => difficulty,
        Seal::Bft => 0,
    }
}

pub(crate) fn is_solved(header: &Header) -> bool {
    header.id().short() <= target(difficulty(header))
}

/// Returns the greatest hash that solves a block. On average, one in `difficulty` hashes is that low.
fn target(difficulty: u32) -> u64 {
    u64::MAX / u64::from(difficulty.max(1))
}

pub(crate) fn check(header: &Header, expected: u32) -> Result<(), InvalidBlock> {
    if difficulty(header) == expected && is_solved(header) {
        return Ok(());
    }
    Err(InvalidBlock::Field {
        field: "work",
        expected: format!("that of difficulty {expected}"),
        actual: "another".to_owned(),
    })
}

/// Returns the next block's difficulty, from an exponential moving average of the target. A single pause,
/// such as a stopped testnet, at most halves the difficulty.
pub(crate) fn next_difficulty(last: u32, took_ms: u64, block_time_ms: u64) -> u32 {
    let took_ms = took_ms.min((SMOOTHING + 1) * block_time_ms);
    let next =
        (u64::from(last) * SMOOTHING * block_time_ms).div_ceil((SMOOTHING - 1) * block_time_ms + took_ms);
    u32::try_from(next).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_difficulty_follows_half_or_twice_the_miners_within_twenty_blocks() {
        for hashes_a_ms in [5, 20] {
            let took_ms = |difficulty| u64::from(difficulty) / hashes_a_ms;
            let last =
                (0..20).fold(10_000, |difficulty, _| next_difficulty(difficulty, took_ms(difficulty), 1000));
            assert!((880..=1120).contains(&took_ms(last)), "{last}");
        }
    }
}
