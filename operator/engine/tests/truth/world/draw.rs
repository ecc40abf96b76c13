//! Draws worlds from seeds.

use std::ops::Range;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::{
    BASELINE_MS, BLOCK_MS, Break, Defect, Ending, Exit, Expect, Fault, Load, NEVER, NODES, Overload, STEP_MS,
    What, World,
};
use crate::checks::Check;

/// What an extended world adds to a basic one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Theme {
    Epochs,
    Load,
    LateFreeze,
    Shutdowns,
    Converge,
    HonestPeer,
    BusyHost,
    CheckOnBusyHost,
}

impl World {
    /// Draws a basic world. Do not change how this uses the random generator, because the share of Invalid
    /// verdicts among these worlds is compared between releases.
    pub fn draw(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let faults: Vec<Fault> = (0..rng.random_range(0..=3)).map(|_| fault(rng)).collect();
        let of_faults = (0..faults.len()).flat_map(|n| [(Expect::Stall(n), 0.15), (Expect::Recover(n), 0.4)]);
        let all = of_faults.chain([(Expect::Progress, 0.3), (Expect::Agreement, 0.5)]);
        let mut expect: Vec<Expect> =
            all.filter(|(_, chance)| rng.random_bool(*chance)).map(|(expect, _)| expect).collect();
        if expect.is_empty() {
            expect.push(Expect::Progress);
        }
        Self {
            depth: if rng.random_bool(0.3) { 8 } else { 0 },
            epoch: 1,
            first_slot: 0,
            reports_times: rng.random_bool(0.7),
            declared: None,
            shutdown: Ending::Code(0),
            has_old_crash: false,
            load: None,
            faults,
            settle_ms: 1_000,
            allows_exits: false,
            expect,
            check: None,
            defect: rng.random_bool(0.5).then(|| defect(rng)),
            overload: None,
            stream_break: rng
                .random_bool(0.2)
                .then(|| Break { node: rng.random_range(0..NODES), during: stretch(rng) }),
            takeover: rng.random_bool(0.2).then(|| stretch(rng)),
            clock_offsets_ms: std::array::from_fn(|_| rng.random_range(-9_000..9_000)),
        }
    }

    /// Works like [`Self::draw`], but one world in eight has a signed load, which only the engine can send.
    pub fn draw_with_load(seed: u64) -> Self {
        let mut world = Self::draw(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(!seed);
        if rng.random_ratio(1, 8) {
            world.load = Some(Load::Signed);
            world.expect.push(Expect::Latency);
            if world.defect.is_some() && rng.random_bool(0.5) {
                world.defect = Some(Defect::LosesTransfers(instant(rng)..NEVER));
            }
        }
        world
    }

    /// Works like [`Self::draw`], but adds a check. Few of these worlds have another defect, because it would
    /// hide a wrong result of the check.
    pub fn draw_with_check(seed: u64) -> Self {
        let world = Self::draw(seed);
        let rng = &mut ChaCha8Rng::seed_from_u64(!seed);
        let check = Some(Check::draw(rng));
        if rng.random_bool(0.2) {
            return Self { check, ..world };
        }
        Self { check, defect: None, expect: vec![Expect::Agreement], ..world }
    }

    /// Works like [`Self::draw`], but adds one theme, and often an overloaded host.
    pub fn draw_extended(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ (1 << 62));
        let themes = [
            Theme::Epochs,
            Theme::Load,
            Theme::LateFreeze,
            Theme::Shutdowns,
            Theme::Converge,
            Theme::HonestPeer,
            Theme::BusyHost,
            Theme::CheckOnBusyHost,
        ];
        let theme = pick(rng, &themes);
        let mut world =
            if theme == Theme::CheckOnBusyHost { Self::draw_with_check(seed) } else { Self::draw(seed) };
        // A broken record allows Invalid, and would therefore hide a judge that returns Invalid too readily.
        if rng.random_bool(0.6) {
            world.stream_break = None;
            world.takeover = None;
        }
        let is_busy = matches!(theme, Theme::BusyHost | Theme::CheckOnBusyHost) || rng.random_bool(0.3);
        world.overload = is_busy.then(|| Overload::draw(rng));
        match theme {
            Theme::Epochs => world.add_epochs(rng),
            Theme::Load => world.add_load(rng),
            Theme::LateFreeze => world.add_late_freeze(rng),
            Theme::Shutdowns => world.add_shutdowns(rng),
            Theme::Converge => world.add_converge(rng),
            Theme::HonestPeer => world.add_honest_peer(rng),
            Theme::BusyHost if rng.random_bool(0.3) => {
                world.defect = Some(Defect::Stall(instant(rng)..NEVER));
            }
            Theme::BusyHost | Theme::CheckOnBusyHost => {}
        }
        world
    }

    fn add_epochs(&mut self, rng: &mut ChaCha8Rng) {
        if rng.random_bool(0.2) {
            self.add_converge(rng);
        }
        self.depth = 0;
        // Long epochs are rare, because their runs take long.
        self.epoch = pick(rng, &[4, 4, 4, 8, 8, 32]);
        self.first_slot = rng.random_range(0..self.epoch);
        // The baseline has to wait for the first step of finality.
        let first_step_ms = (self.epoch - self.first_slot) * BLOCK_MS;
        self.postpone_events(first_step_ms.saturating_sub(BASELINE_MS));
    }

    fn add_load(&mut self, rng: &mut ChaCha8Rng) {
        self.load = Some(pick(rng, &[Load::Accepted, Load::RefusedWhenCutOff, Load::SomeDuplicates]));
        // This is long enough to measure a rate, even without faults.
        self.settle_ms = 6_000;
        // The next operator would start another load. The worlds with a signed load cover that.
        self.takeover = None;
        let throughput = Expect::Throughput(pick(rng, &[6, 9]));
        let expect =
            pick(rng, &[Expect::Latency, Expect::Latency, throughput, throughput, Expect::Agreement]);
        self.add_expectation(rng, expect);
        let during = stretch_or_rest(rng);
        match rng.random_range(0..10) {
            0 => self.defect = Some(Defect::RefusesTransfers { nodes: NODES, during: 0..NEVER }),
            1..=3 => {
                self.defect = Some(Defect::RefusesTransfers { nodes: rng.random_range(1..=NODES), during });
            }
            4 | 5 => self.defect = Some(Defect::LosesTransfers(during)),
            _ => {}
        }
    }

    /// Makes a node stop around the end of `settle`, often after it has met `recover`.
    pub(super) fn add_late_freeze(&mut self, rng: &mut ChaCha8Rng) {
        let heals = self.faults.iter().map(|fault| fault.at_ms + fault.lasts_ms);
        let at_ms = heals.max().unwrap_or(BASELINE_MS) + STEP_MS * rng.random_range(2..12);
        self.settle_ms = 2_000;
        self.defect = Some(Defect::Stuck { node: rng.random_range(0..NODES), at_ms });
    }

    fn add_shutdowns(&mut self, rng: &mut ChaCha8Rng) {
        let index = self.pick_fault(rng);
        let nodes = nodes(rng);
        let node = pick(rng, &nodes);
        self.faults[index].what = What::Restart(nodes);
        self.shutdown = Ending::draw_correct(rng);
        self.has_old_crash = rng.random_bool(0.3);
        if rng.random_bool(0.6) {
            self.defect = Some(Defect::CrashInShutdown { node, exit: Exit::draw_crash(rng) });
            self.allows_exits = rng.random_bool(0.2);
        }
    }

    fn add_converge(&mut self, rng: &mut ChaCha8Rng) {
        let index = self.pick_fault(rng);
        self.add_expectation(rng, Expect::Converge(index));
        if rng.random_bool(0.4) {
            let Fault { at_ms, lasts_ms, .. } = self.faults[index];
            let from_ms = at_ms + lasts_ms - STEP_MS * rng.random_range(0..4);
            let during = from_ms..from_ms + STEP_MS * rng.random_range(8..32);
            self.defect = Some(Defect::Strays { node: rng.random_range(0..NODES), during });
        }
    }

    fn add_honest_peer(&mut self, rng: &mut ChaCha8Rng) {
        let node = rng.random_range(0..NODES);
        self.add_expectation(rng, Expect::HonestPeer(node));
        self.settle_ms = 4_000;
        if rng.random_bool(0.5) {
            self.defect = Some(Defect::LosesPeers { node, during: stretch_or_rest(rng) });
        }
    }

    /// Adds an expectation, and often removes all others, so that their misses do not hide its result.
    pub(super) fn add_expectation(&mut self, rng: &mut ChaCha8Rng, expect: Expect) {
        let keeps_others = rng.random_bool(0.4);
        self.expect.retain(|other| keeps_others && *other != expect);
        self.expect.push(expect);
    }

    /// Returns the index of a fault, and adds one if there is none.
    pub(super) fn pick_fault(&mut self, rng: &mut ChaCha8Rng) -> usize {
        if self.faults.is_empty() {
            self.faults.push(fault(rng));
        }
        rng.random_range(0..self.faults.len())
    }

    /// Postpones all events except the faults, which are already timed from the end of the baseline.
    fn postpone_events(&mut self, by_ms: u64) {
        let postpone = |during: &mut Range<u64>| {
            *during = during.start + by_ms..during.end.saturating_add(by_ms);
        };
        match &mut self.defect {
            Some(
                Defect::Crash { at_ms, .. }
                | Defect::SidecarExits { at_ms, .. }
                | Defect::Fork { at_ms, .. }
                | Defect::Stuck { at_ms, .. }
                | Defect::Hangs { at_ms, .. }
                | Defect::Leak { at_ms },
            ) => *at_ms += by_ms,
            Some(
                Defect::Strays { during, .. }
                | Defect::LosesPeers { during, .. }
                | Defect::RefusesTransfers { during, .. }
                | Defect::Stall(during)
                | Defect::LosesTransfers(during),
            ) => postpone(during),
            Some(Defect::CrashInShutdown { .. }) | None => {}
        }
        let others = [
            self.overload.as_mut().map(|overload| &mut overload.during),
            self.stream_break.as_mut().map(|stream_break| &mut stream_break.during),
            self.takeover.as_mut(),
        ];
        for during in others.into_iter().flatten() {
            postpone(during);
        }
    }
}

pub fn pick<T: Copy>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

/// Returns a random time after the baseline.
pub fn instant(rng: &mut ChaCha8Rng) -> u64 {
    STEP_MS * rng.random_range(11..56)
}

pub fn stretch(rng: &mut ChaCha8Rng) -> Range<u64> {
    let from_ms = instant(rng);
    from_ms..from_ms + STEP_MS * rng.random_range(1..28)
}

/// Returns a period that begins early in the run, and may never end.
fn stretch_or_rest(rng: &mut ChaCha8Rng) -> Range<u64> {
    let from_ms = STEP_MS * rng.random_range(11..28);
    from_ms..if rng.random_bool(0.4) { NEVER } else { from_ms + STEP_MS * rng.random_range(4..48) }
}

/// Returns one or two nodes, in ascending order.
pub fn nodes(rng: &mut ChaCha8Rng) -> Vec<usize> {
    let mut nodes: Vec<usize> = (0..rng.random_range(1..=2)).map(|_| rng.random_range(0..NODES)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

/// Draws a fault. There are few possible times, so that faults often begin or end at the same instant.
fn fault(rng: &mut ChaCha8Rng) -> Fault {
    let nodes = nodes(rng);
    let what = match rng.random_range(0..3) {
        0 => What::Kill(nodes),
        1 => What::Pause(nodes),
        _ => What::Split(nodes),
    };
    Fault { at_ms: 2_000 * rng.random_range(1..=4), lasts_ms: 2_000 * rng.random_range(2..=3), what }
}

fn defect(rng: &mut ChaCha8Rng) -> Defect {
    let node = rng.random_range(0..NODES);
    let at_ms = instant(rng);
    match rng.random_range(0..5) {
        0 => Defect::Crash { node, at_ms },
        1 => Defect::Fork { node, at_ms },
        2 => Defect::Stuck { node, at_ms },
        3 => Defect::Stall(if rng.random_bool(0.3) { at_ms..NEVER } else { stretch(rng) }),
        _ => Defect::Leak { at_ms },
    }
}
