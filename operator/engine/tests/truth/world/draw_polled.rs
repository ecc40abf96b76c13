//! Draws the worlds of declared chains, and the worlds with every kind of fault.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::{
    Declared, Defect, Expect, Fault, NEVER, NODES, Process, Reaction, STEP_MS, Sidecar, Sight, Stop, What,
    World,
    draw::{instant, pick},
};

/// What a polled world adds to a basic one.
#[derive(Clone, Copy)]
enum Theme {
    Nothing,
    Outage,
    Converge,
    Epochs,
    LateFreeze,
    Relapse,
}

impl World {
    /// Works like [`Self::draw`], but for a declared chain. These worlds have one operator, a quiet host and no
    /// load.
    pub fn draw_polled(seed: u64) -> Self {
        use Theme::{Converge, Epochs, LateFreeze, Nothing, Outage, Relapse};
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ (1 << 61));
        let declared = Some(Declared::draw(rng));
        let mut world = Self { declared, reports_times: false, takeover: None, ..Self::draw(seed) };
        if rng.random_bool(0.6) {
            world.stream_break = None;
        }
        for fault in &mut world.faults {
            // Only a fault that begins right after a block can hide it from prompt polls.
            fault.at_ms += STEP_MS * rng.random_range(0..2);
            if fault.what.is_kill() && rng.random_bool(0.5) {
                fault.what = What::Restart(fault.what.nodes().to_vec());
            }
        }
        match pick(rng, &[Nothing, Nothing, Outage, Outage, Outage, Converge, Epochs, LateFreeze, Relapse]) {
            Nothing => {}
            Outage => world.add_outage(rng),
            Converge => {
                let index = world.pick_fault(rng);
                world.add_expectation(rng, Expect::Converge(index));
            }
            Epochs => {
                world.depth = 0;
                world.epoch = 4;
            }
            LateFreeze => {
                world.add_late_freeze(rng);
                world.add_hang(rng);
            }
            Relapse => world.add_relapse(rng),
        }
        world
    }

    /// Draws a world with faults of any kind. Most of these worlds are polled, and some have sidecars.
    pub fn draw_with_any_fault(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ (1 << 60));
        let mut world = if rng.random_bool(0.7) {
            Self::draw_polled(!seed)
        } else {
            Self { takeover: None, ..Self::draw(!seed) }
        };
        if world.epoch == 1
            && let Some(declared) = &mut world.declared
        {
            declared.sidecar = pick(rng, &[None, Some(Sidecar::Api), Some(Sidecar::Signer)]);
        }
        if world.sidecar().is_some() && rng.random_bool(0.1) {
            world.defect =
                Some(Defect::SidecarExits { node: rng.random_range(0..NODES), at_ms: instant(rng) });
        }
        let chosen = world.pick_fault(rng);
        for index in 0..world.faults.len() {
            if index == chosen || rng.random_bool(0.4) {
                world.faults[index].what = world.draw_kind(rng, world.faults[index].what.nodes().to_vec());
            }
        }
        world.separate_faults();
        world
    }

    /// Draws a world whose chain stops after it has recovered, while or after a link or a disk is slow.
    pub fn draw_with_slow_relapse(seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed ^ (1 << 59));
        let world = if rng.random_bool(0.5) { Self::draw_polled(seed) } else { Self::draw(seed) };
        let mut world = Self { takeover: None, ..world };
        world.add_relapse(rng);
        let Some(Defect::Stall(stall)) = &mut world.defect else { unreachable!("a relapse is a stall") };
        let at_ms = stall.start - STEP_MS * rng.random_range(0..8);
        if rng.random_bool(0.4) {
            stall.end = NEVER;
        }
        let nodes = vec![rng.random_range(0..NODES)];
        let what = if rng.random_bool(0.5) { What::Link(nodes) } else { What::SlowDisk(nodes) };
        world.faults.push(Fault { what, at_ms, lasts_ms: STEP_MS * rng.random_range(4..80) });
        world
    }

    /// Suspends all nodes at once, so that none can show how far the chain has come. The chain often resumes
    /// late or never, and old blocks must not conceal that.
    fn add_outage(&mut self, rng: &mut ChaCha8Rng) {
        let index = self.pick_fault(rng);
        let all = (0..NODES).collect();
        let fault = &mut self.faults[index];
        fault.what = match rng.random_range(0..4) {
            0 => What::Kill(all),
            1 => What::Pause(all),
            _ => What::Restart(all),
        };
        fault.lasts_ms = STEP_MS * rng.random_range(6..20);
        if rng.random_bool(0.6) {
            let healed_ms = self.planned_heal_ms(&self.faults[index]);
            let until_ms =
                if rng.random_bool(0.3) { NEVER } else { healed_ms + STEP_MS * rng.random_range(4..28) };
            self.defect = Some(Defect::Stall(healed_ms - STEP_MS..until_ms));
        }
        let recover = Expect::Recover(index);
        let expect = pick(rng, &[recover, recover, Expect::Converge(index), Expect::Progress]);
        self.add_expectation(rng, expect);
    }

    /// Often lets a stuck node stop answering as well.
    fn add_hang(&mut self, rng: &mut ChaCha8Rng) {
        let has_prompt_polls = self.declared.as_ref().is_some_and(|declared| declared.slow_polls.is_none());
        if let Some(Defect::Stuck { node, at_ms }) = self.defect
            && has_prompt_polls
            && rng.random_bool(0.6)
        {
            let sight =
                pick(rng, &[Sight::Idle, Sight::Idle, Sight::Starved, Sight::Unmeasured, Sight::Unreachable]);
            self.defect = Some(Defect::Hangs { node, at_ms, sight });
        }
    }

    /// Stops the chain for a while after it has recovered from the last fault.
    fn add_relapse(&mut self, rng: &mut ChaCha8Rng) {
        self.pick_fault(rng);
        let heals = self.faults.iter().map(|fault| self.planned_heal_ms(fault));
        let (healed_ms, index) = heals.zip(0..).max().expect("there is a fault");
        let from_ms = healed_ms + STEP_MS * rng.random_range(8..16);
        self.defect = Some(Defect::Stall(from_ms..from_ms + STEP_MS * rng.random_range(32..64)));
        self.settle_ms = pick(rng, &[8_000, 22_000]);
        self.expect = vec![Expect::Recover(index)];
    }

    fn planned_heal_ms(&self, fault: &Fault) -> u64 {
        fault.at_ms + fault.lasts_ms + if fault.what.is_shutdown() { self.shutdown_ms() } else { 0 }
    }

    fn draw_kind(&self, rng: &mut ChaCha8Rng, nodes: Vec<usize>) -> What {
        if self.sidecar().is_some() && rng.random_bool(0.5) {
            let process = pick(rng, &[Process::Sidecar, Process::Sidecar, Process::Node]);
            return What::OneProcess(nodes, process, pick(rng, &[Stop::Kill, Stop::Pause, Stop::Restart]));
        }
        let first = nodes[0];
        let reaction = pick(rng, &[Reaction::Exits, Reaction::Exits, Reaction::Waits]);
        // Only the nodes of a declared chain can survive a failing disk.
        match rng.random_range(0..if self.declared.is_some() { 10 } else { 8 }) {
            0 => What::PowerOff(nodes),
            1 => What::Leave(nodes),
            2 => What::Join(vec![first]),
            3 => What::Upgrade(nodes),
            4 => {
                let from = (0..NODES).filter(|node| *node != first && rng.random_bool(0.8));
                let from: Vec<usize> = from.collect();
                if from.is_empty() { What::Split(vec![first]) } else { What::Cut(from, first) }
            }
            5 => What::Link(vec![first]),
            6 => What::SlowDisk(nodes),
            7 => What::Clock(nodes),
            8 => What::FullDisk(nodes, reaction),
            _ => What::FailingDisk(nodes, reaction),
        }
    }

    /// Removes the combinations whose proofs the model does not know.
    fn separate_faults(&mut self) {
        // A node that survives its disk stays excused for some time after the heal.
        if let Some(fault) = self.faults.iter().find(|fault| fault.what.reaction() == Some(Reaction::Waits)) {
            self.faults = vec![fault.clone()];
            self.expect.retain(|expect| matches!(expect, Expect::Progress | Expect::Agreement));
            self.expect.push(Expect::Recover(0));
        }
        for index in 0..self.faults.len() {
            let own = &self.faults[index];
            if self.faults.iter().enumerate().any(|(other, fault)| other != index && self.collide(own, fault))
            {
                self.faults[index].what = What::Split(vec![own.what.nodes()[0]]);
            }
        }
        let has_partial_fault = self.faults.iter().any(|fault| fault.what.is_partial());
        // An exit soon after a disk fault cannot be told from a late reaction to it.
        let disks = self.faults.iter().filter(|fault| fault.what.reaction().is_some());
        let may_exit: Vec<usize> = disks.flat_map(|fault| fault.what.nodes()).copied().collect();
        self.defect.take_if(|defect| match *defect {
            Defect::Crash { .. } => has_partial_fault,
            Defect::SidecarExits { node, .. } => may_exit.contains(&node),
            _ => false,
        });
    }

    /// Returns whether both faults act on one node at about the same time, and one of them needs that node
    /// for itself.
    fn collide(&self, one: &Fault, other: &Fault) -> bool {
        let is_exclusive =
            |what: &What| what.is_partial() || matches!(what, What::Upgrade(_) | What::Join(_));
        let is_on_nodes = |what: &What| what.is_suspension() || what.is_setting();
        let is_before = |one: &Fault, other: &Fault| self.planned_heal_ms(one) + 2 * STEP_MS < other.at_ms;
        (is_exclusive(&one.what) || is_exclusive(&other.what))
            && is_on_nodes(&one.what)
            && is_on_nodes(&other.what)
            && one.what.nodes().iter().any(|node| other.what.nodes().contains(node))
            && !is_before(one, other)
            && !is_before(other, one)
    }
}
