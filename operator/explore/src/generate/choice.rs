//! Chooses the kinds of faults for a run, and prefers those that have not been tried.

use std::cmp::Reverse;

use rand::{RngExt as _, seq::SliceRandom as _};
use rand_chacha::ChaCha8Rng;

use crate::{Kind, coverage::Tried};

/// One in this many runs is a storm.
const STORM_EVERY: u32 = 5;
/// Once each pair of kinds has been drawn this many times, every second run is a storm.
const WELL_TRIED: u32 = 3;
/// The maximum number of faults in a run that is not a storm. More faults would mostly suspend each other's
/// nodes.
const MOST_FAULTS: usize = 4;
/// The kinds of storms, each with its share. Most are crashes, because a crash has to hit the right moment,
/// whereas a cut has a lasting effect.
const STORMS: [(Kind, u32); 7] = [
    (Kind::Kill, 6),
    (Kind::PowerOff, 4),
    (Kind::TornWrites, 4),
    (Kind::KillProcess, 3),
    (Kind::Restart, 1),
    (Kind::Pause, 1),
    (Kind::Minority, 1),
];

/// Returns the kind of the storm with this number, or `None` if that run is not a storm.
pub(super) fn storm(number: u32, kinds: &[Kind], has_depth: bool, tried: &Tried) -> Option<Kind> {
    let is_well_tried = |one: &Kind| kinds.iter().all(|other| tried.mixed.runs(*one, *other) >= WELL_TRIED);
    let every = if kinds.iter().all(is_well_tried) { 2 } else { STORM_EVERY };
    // Cuts in a row add up to one long split.
    let allowed = STORMS
        .into_iter()
        .filter(|(kind, _)| kinds.contains(kind) && !(has_depth && *kind == Kind::Minority));
    let (kind, _) = allowed.min_by_key(|(kind, share)| {
        let storms = tried.storms.get(kind).copied().unwrap_or_default();
        (2 * storms + 1) * 100 / share
    })?;
    number.is_multiple_of(every).then_some(kind)
}

/// Returns the kinds for the faults of a mixed run. They are only a few, because if every run used all kinds, a
/// kind that masks a defect would mask it in every run.
pub(super) fn mix(kinds: &[Kind], tried: &Tried, random: &mut ChaCha8Rng) -> Vec<Kind> {
    if kinds.contains(&Kind::Halves) && tried.lacks(Kind::Halves) {
        return vec![Kind::Halves];
    }
    // Six kinds drop packets. With equal weights, most pairs would consist of two of those.
    let chances = |kind: Kind| match kind {
        Kind::Kill | Kind::Pause => 3,
        Kind::Restart | Kind::Latency | Kind::PowerOff | Kind::TornWrites | Kind::KillProcess => 2,
        _ => 1,
    };
    let mut weighted: Vec<Kind> =
        kinds.iter().flat_map(|kind| std::iter::repeat_n(*kind, chances(*kind))).collect();
    // Prefer few faults. A short run finds a defect that needs two faults sooner, and is quicker to shrink.
    let count = random.random_range(2..=MOST_FAULTS).min(random.random_range(2..=MOST_FAULTS));
    // A pair may show a defect only with certain nodes and times, so some runs repeat pairs.
    let seeks_pairs = random.random_ratio(2, 3);
    let mut chosen: Vec<Kind> = Vec::new();
    for _ in 0..count {
        weighted.shuffle(random);
        let novelty = |kind: Kind| {
            let partners = if chosen.is_empty() { kinds } else { chosen.as_slice() };
            let has_new_pair =
                seeks_pairs && partners.iter().any(|other| tried.mixed.runs(kind, *other) == 0);
            if chosen.contains(&kind) { (false, false) } else { (tried.lacks(kind), has_new_pair) }
        };
        let best = weighted.iter().copied().min_by_key(|kind| Reverse(novelty(*kind)));
        chosen.extend(best);
    }
    chosen
}
