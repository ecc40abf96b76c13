//! When tables take effect: on all agents at once, though they are sent one after the other.
//!
//! When each agent applied its table at once, a partition of 30 pods on two cores took 40 ms from its first
//! link to its last, mostly for scheduling. So a table with which a fault begins has an activation time by
//! which all agents have received it: sending 30 tables took up to 0.25 s. The kernel begins cuts at that
//! time; shaped links change when their agent is scheduled. Heals take effect at once.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use netsplit_links::pod::Moment;

use super::TestnetState;

/// The delay until the activation time: a fixed part, and one for each agent, whose table is composed,
/// encrypted and received.
const AHEAD: Duration = Duration::from_millis(20);
const AHEAD_PER_AGENT: Duration = Duration::from_millis(5);
/// The longest delay, for any number of agents.
const MOST_AHEAD: Duration = Duration::from_millis(500);

impl TestnetState {
    /// Sets the activation time for the tables with which a fault begins.
    pub(super) fn begin_together(&mut self, now: Instant) {
        let agents = self.nodes.values().filter(|node| node.agent.is_some()).count();
        let ahead = AHEAD + AHEAD_PER_AGENT * u32::try_from(agents).unwrap_or(u32::MAX);
        self.activation_time = Some(now + ahead.min(MOST_AHEAD));
    }

    /// When a table that is sent now takes effect; `None`: at once. Later tables must not take effect before
    /// the fault begins.
    pub(super) fn activation_time(&self, now: Instant) -> Option<Moment> {
        let within = self.activation_time?.checked_duration_since(now).filter(|left| !left.is_zero())?;
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).ok()? + within;
        Some(Moment { unix_ms: unix.as_millis() as u64, within })
    }
}
