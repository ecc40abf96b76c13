//! Decides how many testnets run at a time: one fewer after an overload, and one more after a period without
//! any.

/// The number of runs without an overload after which one more testnet may run.
const CALM_RUNS: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Concurrency {
    /// The maximum number of testnets that the user allows.
    pub most: usize,
    backed_off: usize,
    calm_runs: u32,
}

impl Concurrency {
    pub fn testnets(&self) -> usize {
        self.most.saturating_sub(self.backed_off)
    }

    /// Records the end of a run. Returns the new number of testnets if it has changed.
    pub fn record(&mut self, was_overloaded: bool) -> Option<usize> {
        self.calm_runs = if was_overloaded { 0 } else { self.calm_runs + 1 };
        if was_overloaded && self.testnets() > 1 {
            self.backed_off += 1;
        } else if self.calm_runs >= CALM_RUNS && self.backed_off > 0 {
            self.calm_runs = 0;
            self.backed_off -= 1;
        } else {
            return None;
        }
        Some(self.testnets())
    }
}
