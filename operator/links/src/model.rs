//! A cut and its evidence: the types shared by agent, backend and report.

use std::{net::IpAddr, time::Duration};

use serde::{Deserialize, Serialize};

/// Every directed link from an address in `from` to an address in `to`. The same address on both sides is no
/// link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSet {
    pub from: Vec<IpAddr>,
    pub to: Vec<IpAddr>,
}

impl LinkSet {
    /// Whether packets from `from` to `to` are cut by this rectangle.
    pub fn covers(&self, from: IpAddr, to: IpAddr) -> bool {
        from != to && self.from.contains(&from) && self.to.contains(&to)
    }
}

/// A set of directed links that carries no peer traffic for as long as its lease is renewed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// Names the fault; at most [`Cut::MAX_ID`] bytes.
    pub id: String,
    /// At least one; all of them start and end in one transaction.
    pub link_sets: Vec<LinkSet>,
    /// The kernel ends the cut this long after the last renewal. At least [`Cut::MIN_LEASE`].
    pub lease: Duration,
}

impl Cut {
    pub const MAX_ID: usize = 128;
    /// Shorter leases would expire between two renewals on a loaded machine.
    pub const MIN_LEASE: Duration = Duration::from_millis(500);
    /// The longest time for which a cut may remain when no process renews it.
    pub const MAX_LEASE: Duration = Duration::from_hours(1);

    /// Whether packets from `from` to `to` are cut.
    pub fn covers(&self, from: IpAddr, to: IpAddr) -> bool {
        self.link_sets.iter().any(|link_set| link_set.covers(from, to))
    }
}

/// The ports that faults treat specially. They take all traffic between two nodes but for the ports that are
/// [spared](Self::spared).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerPorts {
    /// TCP and UDP port of the nodes' peer protocol, which during a cut no unknown address reaches.
    pub peer: u16,
    /// UDP port of the probes that must not arrive; cut, and never shaped.
    pub probe: u16,
    /// UDP port of the control probes that must arrive.
    pub control: u16,
    /// UDP port that the probes of shaped links are sent to; shaped, and never cut.
    pub timed: u16,
    /// Whether the ports of the built-in node's API are spared. Another chain might send its blocks there.
    pub spares_api: bool,
}

impl Default for PeerPorts {
    fn default() -> Self {
        Self { peer: 26600, probe: 26603, control: 26604, timed: 26605, spares_api: true }
    }
}

impl PeerPorts {
    /// The nodes' API, their metrics, and the seeds' DNS, which stands in for a cluster's.
    const OF_NODES: [u16; 3] = [26601, 26602, 26653];

    /// The TCP and UDP ports whose traffic is neither cut nor shaped, as source and as destination.
    pub fn spared(self) -> [u16; 4] {
        let [api, metrics, dns] = if self.spares_api { Self::OF_NODES } else { [self.control; 3] };
        [api, metrics, dns, self.control]
    }

    /// What to check when no probe at all arrives over a link. Only the peer port differs between chains.
    pub fn firewall_advice() -> String {
        let Self { probe, control, timed, .. } = Self::default();
        format!("any firewall between the nodes has to let UDP pass to ports {probe}, {control} and {timed}")
    }
}

/// The state of a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CutState {
    /// In the kernel, with a lease that has not expired.
    Active,
    /// Not renewed in time: the kernel has ended it, and the links are open.
    LeaseEnded,
    /// Removed on request; probes have not arrived on every link yet.
    Healing,
    /// Removed on request, and probes have arrived on every link that no other cut covers.
    Open,
}

/// The result of the evidence. A verdict may only rest on `Proven`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Proof {
    Proven,
    /// Neither proven nor refuted; the sentence says what is missing.
    Unproven(String),
    /// The cut did not hold; the sentence says where it leaked.
    Violated(String),
}

impl Proof {
    pub fn is_proven(&self) -> bool {
        *self == Self::Proven
    }
}

/// Probes over one directed link since the cut began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairEvidence {
    pub from: IpAddr,
    pub to: IpAddr,
    /// Probes on the cut port; none may arrive. Those in flight are not counted.
    pub probes_sent: u64,
    pub probes_received: u64,
    /// Control probes on the port that is never cut; they must arrive.
    pub controls_sent: u64,
    pub controls_received: u64,
}

/// Probes over all directed links of one cut together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProbeTotals {
    /// The probed links.
    pub links: u64,
    pub probes_sent: u64,
    pub probes_received: u64,
    pub controls_sent: u64,
    pub controls_received: u64,
}

impl ProbeTotals {
    pub fn of(pairs: &[PairEvidence]) -> Self {
        let sum = |of: fn(&PairEvidence) -> u64| pairs.iter().map(of).sum();
        Self {
            links: pairs.len() as u64,
            probes_sent: sum(|pair| pair.probes_sent),
            probes_received: sum(|pair| pair.probes_received),
            controls_sent: sum(|pair| pair.controls_sent),
            controls_received: sum(|pair| pair.controls_received),
        }
    }
}

/// The evidence of one cut.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutEvidence {
    pub id: String,
    pub state: CutState,
    /// Packets dropped by the cut's rules since the agent has had the cut.
    pub drops: u64,
    /// Milliseconds until the kernel ends the cut; 0 when it is not active.
    pub lease_left_ms: u64,
    pub probes: ProbeTotals,
    pub proof: Proof,
    /// Further sentences: interruptions, send errors, a slow heal.
    pub problems: Vec<String>,
}
