//! Finds the highest load under which a storm can still be judged.

use netsplit_spec::Testnet;
use serde::{Deserialize, Serialize};

use crate::{Trial, generate::LIGHT_LOAD};

/// The loads that probes try, in transfers per second.
const LOADS: [u32; 6] = [100, 250, 500, 1_000, 2_000, 4_000];
/// An Invalid probe is repeated after this many experiments, then after twice as many, and so on, because the
/// host may have been busy only briefly.
const FIRST_WAIT: u32 = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StormLoad {
    /// The highest sustained load in transfers per second, or `None` until a probe has passed.
    pub borne: Option<u32>,
    /// No probe runs until more than this number of experiments have been generated.
    waits_for: u32,
    invalid_probes: u32,
    is_known: bool,
}

impl StormLoad {
    /// Returns the load to probe now. Probes alternate with experiments, so that even a short search injects
    /// faults.
    pub fn due(&self, drawn: u32) -> Option<u32> {
        let next = LOADS.into_iter().find(|load| Some(*load) > self.borne);
        next.filter(|_| !self.is_known && drawn > self.waits_for)
    }

    pub fn record_probe(&mut self, load: Option<u32>, trial: &Trial, drawn: u32) {
        self.waits_for = drawn;
        match trial {
            Trial::Passed if !self.is_known => self.borne = load,
            Trial::Passed | Trial::Failed(_) => self.is_known = true,
            Trial::Invalid(_) => {
                self.waits_for += FIRST_WAIT << self.invalid_probes;
                self.invalid_probes += 1;
            }
        }
    }

    /// Halves the load after a storm was Invalid under `load`, because nodes that are catching up need more
    /// resources than a probe shows. It stays at least as high as a light load and the testnet's own. Returns the new
    /// load, or `None` if there is no lower one or if the user chose the load.
    pub fn lower(&mut self, load: u32, testnet: &Testnet) -> Option<u32> {
        let own = testnet.load.map_or(0, |load| load.transfers_per_second);
        let lower = self.borne?.min(load / 2).max(own).max(LIGHT_LOAD);
        (lower < load).then(|| {
            self.borne = Some(lower);
            self.is_known = true;
            lower
        })
    }
}
