//! Trials of the kernel features that a testnet needs, run by a sandbox for the preflight and for `doctor`.

use std::{net::IpAddr, time::Duration};

use netsplit_backend::Refusal;
use netsplit_host::error_chain;
use netsplit_links::{
    Cut, Family, LinkSet, PeerPorts,
    cuts::{CutError, CutTable, Renewal},
    shape::{ShapeOptions, Shaper},
};

use super::{
    listener,
    network::Network,
    preflight::Demand,
    topology::{self, Hub, TopologyError},
};

/// Tries everything that a testnet requires.
pub(super) async fn all(demand: Demand) -> Result<(), Refusal> {
    let network = Network::private(demand.family);
    cuts(demand.family)?;
    let hub = hub(network).await?;
    node(&hub, network, 0).await?;
    if demand.listeners {
        listener::trial()?;
    }
    if demand.links { shaping(demand.family).map(drop) } else { Ok(()) }
}

pub(super) async fn hub(network: Network) -> Result<Hub, Refusal> {
    topology::build_hub(network).await.map_err(|error| refusal(error, "report this"))
}

/// Connects a node at one place of the network to the hub.
pub(super) async fn node(hub: &Hub, network: Network, place: usize) -> Result<(), Refusal> {
    let made = topology::build_node(hub, network, place, "a trial node").await;
    made.map(drop).map_err(|error| refusal(error, "load the module on the host: `modprobe veth`"))
}

fn refusal(error: TopologyError, fix: &str) -> Refusal {
    match error {
        TopologyError::Refused(refusal) => refusal,
        error => Refusal::new(error_chain(&error), fix),
    }
}

/// Cuts a link between two documentation addresses.
pub(super) fn cuts(family: Family) -> Result<Renewal, Refusal> {
    const FIX: &str = "load the modules on the host: `modprobe -a nf_tables nfnetlink`";
    let ends: [IpAddr; 2] = match family {
        Family::V4 => [[192, 0, 2, 1].into(), [192, 0, 2, 2].into()],
        Family::V6 => [[0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into(), [0x2001, 0xdb8, 0, 0, 0, 0, 0, 2].into()],
    };
    let trial = || {
        let mut table = CutTable::open(PeerPorts::default(), family, None)?;
        let [from, to] = ends.map(|end| vec![end]);
        let lease = Duration::from_secs(1);
        table.set(&[Cut { id: "trial".to_owned(), link_sets: vec![LinkSet { from, to }], lease }])?;
        let is_missing = table.observe()?.iter().any(|seen| seen.rule_missing);
        table.set(&[])?;
        Ok::<_, CutError>((table.renewal(), is_missing))
    };
    match trial() {
        Ok((renewal, false)) => Ok(renewal),
        Ok((_, true)) => Err(Refusal::new("nf_tables accepted a rule but does not list it", FIX)),
        Err(error) => Err(Refusal::new(format!("nf_tables does not work: {}", error_chain(&error)), FIX)),
    }
}

/// Tries to shape links; returns whether packets can also be duplicated.
pub(super) fn shaping(family: Family) -> Result<bool, Refusal> {
    let trial = || Shaper::start(ShapeOptions { family, ..ShapeOptions::default() })?.report();
    trial().map(|report| report.can_duplicate).map_err(|error| {
        let missing = format!("links cannot have latency, loss or a rate: {}", error_chain(&error));
        Refusal::new(missing, "load the modules on the host: `modprobe -a nfnetlink_queue nft_queue`")
    })
}
