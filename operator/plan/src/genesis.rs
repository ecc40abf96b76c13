//! The time at which a chain begins, and whether its nodes were up by then.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::experiment::log::listed;

/// The genesis of a testnet whose Chain has `start`. It is stored with the testnet, so that a restarted node
/// gets the same time, and so that the start is judged only once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Genesis {
    /// The time in Unix seconds.
    pub time: u64,
    pub start: StartOutcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StartOutcome {
    Pending,
    OnTime,
    /// The text names the late nodes, and says what to do.
    Late(String),
}

impl Genesis {
    pub fn at(time: u64) -> Self {
        Self { time, start: StartOutcome::Pending }
    }

    /// Chooses the first whole second that is at least `within` ahead.
    pub fn after(now_ms: u64, within: Duration) -> Self {
        Self::at((now_ms + within.as_millis() as u64).div_ceil(1_000))
    }

    /// Returns the time that is left, or `None` once the genesis time has come.
    pub fn remaining(&self, now_ms: u64) -> Option<Duration> {
        let left_ms = self.time.saturating_mul(1_000).saturating_sub(now_ms);
        (left_ms > 0).then(|| Duration::from_millis(left_ms))
    }

    /// Decides the outcome of the start. `late` has each node that was not seen up in time, and why.
    pub fn judge(&mut self, late: &[(String, String)]) {
        self.start = late.first().map_or(StartOutcome::OnTime, |(first, why)| {
            StartOutcome::Late(format!(
                "{} {} not up at the genesis time ({first}: {why}): if the start is only slow, raise \
                 `start.within` in the Chain or the parameter that sets it, and create the testnet again",
                listed(late.iter().map(|(node, _)| node.clone())),
                if late.len() == 1 { "was" } else { "were" },
            ))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_get_at_least_the_time_that_the_chain_asks_for() {
        let genesis = Genesis::after(10_001, Duration::from_secs(5));
        assert_eq!(genesis.time, 16);
        assert_eq!(genesis.remaining(15_999), Some(Duration::from_millis(1)));
        assert_eq!(genesis.remaining(16_000), None);
    }
}
