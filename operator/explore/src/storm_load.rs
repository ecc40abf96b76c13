//! Finds the highest load under which a storm can still be judged.

use serde::{Deserialize, Serialize};

use crate::Trial;

/// The loads that probes try, in transfers a second.
const LOADS: [u32; 6] = [100, 250, 500, 1_000, 2_000, 4_000];
/// A probe that proved nothing is made again after so many experiments, then after twice as many, and so on:
/// the host may have been busy only for a moment.
const FIRST_WAIT: u32 = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StormLoad {
    /// Transfers a second; `None` before a probe has passed.
    pub borne: Option<u32>,
    /// No probe runs until more experiments than this are drawn.
    waits_for: u32,
    invalid_probes: u32,
    is_known: bool,
}

impl StormLoad {
    /// The load to try now. Probes take turns with experiments, so that a short search has faults, too.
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

    /// Nodes that catch up need more than a probe has shown. Returns the lower load for a storm that proved
    /// nothing under this one; `None` if it is the lowest, or the user's.
    pub fn lower(&mut self, load: u32) -> Option<u32> {
        let lower = self.borne?.min(load * 2 / 3);
        (lower >= LOADS[0]).then(|| {
            self.borne = Some(lower);
            self.is_known = true;
            lower
        })
    }
}
