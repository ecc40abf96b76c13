//! A cut and its evidence: the types shared by agent, backend and report.

use std::{net::IpAddr, time::Duration};

use serde::{Deserialize, Serialize};

/// The set of all directed links from an address in `from` to an address in `to`. An address that is on both
/// sides has no link to itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSet {
    pub from: Vec<IpAddr>,
    pub to: Vec<IpAddr>,
}

impl LinkSet {
    /// Returns whether this set contains the link from `from` to `to`.
    pub fn covers(&self, from: IpAddr, to: IpAddr) -> bool {
        from != to && self.from.contains(&from) && self.to.contains(&to)
    }
}

/// A set of directed links that carries no peer traffic for as long as its lease is renewed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The name of the fault, at most [`Cut::MAX_ID`] bytes long.
    pub id: String,
    /// The links to cut. There is at least one set, and all sets start and end in the same transaction.
    pub link_sets: Vec<LinkSet>,
    /// The time after the last renewal at which the kernel ends the cut. It is at least [`Cut::MIN_LEASE`].
    pub lease: Duration,
}

impl Cut {
    pub const MAX_ID: usize = 128;
    /// The shortest lease. A shorter one would expire between two renewals on a loaded machine.
    pub const MIN_LEASE: Duration = Duration::from_millis(500);
    /// The longest time for which a cut may remain when no process renews it.
    pub const MAX_LEASE: Duration = Duration::from_hours(1);

    /// Returns whether packets from `from` to `to` are cut.
    pub fn covers(&self, from: IpAddr, to: IpAddr) -> bool {
        self.link_sets.iter().any(|link_set| link_set.covers(from, to))
    }
}

/// The ports that faults treat specially. A fault affects all traffic between two nodes, except on the ports
/// that are [spared](Self::spared).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerPorts {
    /// The TCP and UDP port of the nodes' peer protocol. During a cut, unknown addresses cannot reach it.
    pub peer: u16,
    /// The UDP port of the probes that must not arrive. It is cut, but never shaped.
    pub probe: u16,
    /// The UDP port of the control probes, which must arrive.
    pub control: u16,
    /// The UDP port to which the probes of shaped links are sent. It is shaped, but never cut.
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
    /// The ports of the nodes' API, of their metrics, and of the seeds' DNS, which stands in for a cluster's
    /// DNS.
    const NODE_PORTS: [u16; 3] = [26601, 26602, 26653];

    /// Returns the TCP and UDP ports whose traffic is neither cut nor shaped, whether they are its source or
    /// its destination.
    pub fn spared(self) -> [u16; 4] {
        let [api, metrics, dns] = if self.spares_api { Self::NODE_PORTS } else { [self.control; 3] };
        [api, metrics, dns, self.control]
    }

    /// Returns the advice to show if no probe at all arrives over a link. It can use the default ports,
    /// because only the peer port differs between chains.
    pub fn firewall_advice() -> String {
        let Self { probe, control, timed, .. } = Self::default();
        format!("any firewall between the nodes must let UDP pass to ports {probe}, {control} and {timed}")
    }
}

/// The state of a cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CutState {
    /// The cut is in the kernel, and its lease has not expired.
    Active,
    /// The cut was not renewed in time, so the kernel has ended it and the links are open.
    LeaseEnded,
    /// The cut was removed on request, but probes have not arrived on every link yet.
    Healing,
    /// The cut was removed on request, and probes have arrived on every link that no other cut covers.
    Open,
}

/// The conclusion drawn from the evidence. A verdict may only rely on `Proven`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Proof {
    Proven,
    /// The cut is neither proven nor refuted. The text says which evidence is missing.
    Unproven(String),
    /// The cut leaked. The text says where.
    Violated(String),
}

impl Proof {
    pub fn is_proven(&self) -> bool {
        *self == Self::Proven
    }
}

/// The probe counters of one directed link since the cut began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairEvidence {
    pub from: IpAddr,
    pub to: IpAddr,
    /// The number of probes sent to the cut port, without those still in flight. None of them may arrive.
    pub probes_sent: u64,
    pub probes_received: u64,
    /// The number of control probes sent to the port that is never cut. They must arrive.
    pub controls_sent: u64,
    pub controls_received: u64,
}

/// The sum of the probe counters over all directed links of one cut.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProbeTotals {
    /// The number of probed links.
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
    /// The number of packets that the cut's rules have dropped since the agent received the cut.
    pub drops: u64,
    /// The milliseconds until the kernel ends the cut, or 0 if the cut is not active.
    pub lease_left_ms: u64,
    pub probes: ProbeTotals,
    pub proof: Proof,
    /// Descriptions of problems such as interruptions, send errors or a slow heal.
    pub problems: Vec<String>,
}
