//! Makes tables take effect on all agents at the same time, although they are sent one after the other.
//!
//! If each agent applies its table on receipt, a partition of 30 pods on two cores takes 40 ms from its first
//! link to its last, mostly because of scheduling. A table that begins a fault therefore has an activation
//! time, by which all agents have received it. (Sending 30 tables was measured to take up to 0.25 s.) The
//! kernel begins cuts at that time, and shaped links change as soon as their agent is scheduled. Heals take
//! effect at once.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use netsplit_links::pod::Moment;

use super::TestnetState;

/// The fixed part of the delay until the activation time. `AHEAD_PER_AGENT` is added for each agent, whose
/// table must be composed, encrypted and received.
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

    /// Returns when a table that is sent now takes effect, or `None` if it does so at once. This also applies
    /// to later tables, which must not take effect before the fault begins.
    pub(super) fn activation_time(&self, now: Instant) -> Option<Moment> {
        let within = self.activation_time?.checked_duration_since(now).filter(|left| !left.is_zero())?;
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).ok()? + within;
        Some(Moment { unix_ms: unix.as_millis() as u64, within })
    }
}
