//! A small fuzzer that tests a decoder of peer messages with corrupted copies of valid messages.

use std::time::{Duration, Instant};

/// The number of corrupted copies that are tested for each sample.
const COPIES: u32 = 2_000;
/// The environment variable that makes each check run for at least the given number of seconds. The extra
/// time goes into further mutations of the inputs that the decoder has accepted.
const SECONDS: &str = "NETSPLIT_FUZZ_SECONDS";
const MAX_KEPT: usize = 4_096;

/// The SplitMix64 generator, by Steele, Lea and Flood (2014).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ mixed >> 31
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }

    /// Applies one random mutation. Small and extreme values are favoured, because they are the interesting
    /// values of tags and lengths.
    fn damage(&mut self, bytes: &mut Vec<u8>, other: &[u8]) {
        let at = self.below(bytes.len());
        let end = bytes.len().min(at + 1 + self.below(8));
        match self.below(7) {
            0 => bytes.truncate(at),
            1 => drop(bytes.drain(at..end)),
            2 => bytes.insert(at, self.next() as u8),
            3 => bytes[at..end].fill([0, 0x7F, 0x80, 0xFF][self.below(4)]),
            4 => bytes[at..end].iter_mut().take(1).for_each(|byte| *byte = self.below(12) as u8),
            5 => bytes[at..end].iter_mut().take(1).for_each(|byte| *byte ^= 1 << self.below(8)),
            _ => drop(bytes.splice(at.., other[self.below(other.len())..].iter().copied())),
        }
    }
}

/// Fuzzes a decoder. `round_trip` decodes its input and encodes the result again.
///
/// The decoder must accept each sample and must never panic. It must also accept only the canonical encoding
/// of a message, because ids and signatures are computed over the bytes. The same samples always produce the
/// same inputs.
pub fn check<B: AsRef<[u8]>>(samples: &[impl AsRef<[u8]>], round_trip: impl Fn(&[u8]) -> Option<B>) {
    let is_accepted = |bytes: &[u8]| {
        round_trip(bytes).inspect(|again| assert_eq!(again.as_ref(), bytes, "a second encoding")).is_some()
    };
    let mut kept: Vec<Vec<u8>> = samples.iter().map(|sample| sample.as_ref().to_vec()).collect();
    assert!(kept.iter().all(|sample| is_accepted(sample)), "a sample is refused");
    let seconds = std::env::var(SECONDS).map_or(0, |text| text.parse().expect("a number of seconds"));
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut random = Random(1);
    let mut tried = 0_u64;
    let mut refused = 0_u64;
    while tried < u64::from(COPIES) * samples.len() as u64 || Instant::now() < until {
        let from = if random.below(2) == 0 { samples.len() } else { kept.len() };
        let mut bytes = kept[random.below(from)].clone();
        for _ in 0..=random.below(3) {
            let other = &kept[random.below(kept.len())];
            random.damage(&mut bytes, other);
        }
        tried += 1;
        if !is_accepted(&bytes) {
            refused += 1;
        } else if kept.len() < MAX_KEPT {
            kept.push(bytes);
        } else {
            kept[samples.len() + random.below(MAX_KEPT - samples.len())] = bytes;
        }
    }
    println!("{tried} inputs, {refused} refused");
    assert!(refused > 0, "the decoder refuses nothing");
}
