//! The metrics that are computed on each scrape, and therefore cost nothing between scrapes.

use std::path::Path;
use std::{fs, io};

use netsplit_bft::RoundState;
use netsplit_core::{Address, Height};
use netsplit_metrics::Registry;
use netsplit_net::{Class, Direction, PeerStatus, Traffic};
use nix::sys::statvfs::statvfs;
use prometheus::Result;

/// The node's state at the time of a scrape.
#[derive(Debug, Default)]
pub struct Reading {
    pub height: Height,
    pub first_height: Height,
    pub validator: Option<Address>,
    /// The state of the current consensus round, or `None` while the engine is too busy to answer.
    pub round: Option<RoundState>,
    /// The number of transactions in the mempool, and their size in bytes.
    pub mempool: (usize, usize),
    pub peers: Vec<PeerStatus>,
    /// The traffic with peers, indexed by traffic class.
    pub traffic: [Traffic; 3],
    pub disk: Option<Disk>,
}

/// The node's disk usage. All sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    database: u64,
    log: u64,
    available: u64,
    size: u64,
}

impl Disk {
    pub(crate) fn read(data: &Path) -> io::Result<Self> {
        // Ignore files that cannot be read, because a file may be deleted while its folder is listed.
        let used = |folder| -> io::Result<u64> {
            // A light node has neither folder.
            if !data.join(folder).exists() {
                return Ok(0);
            }
            Ok(fs::read_dir(data.join(folder))?
                .filter_map(|file| Some(file.ok()?.metadata().ok()?.len()))
                .sum())
        };
        let system = statvfs(data)?;
        Ok(Self {
            database: used("db")?,
            log: used("wal")?,
            available: system.blocks_available() * system.fragment_size(),
            size: system.blocks() * system.fragment_size(),
        })
    }

    fn register(self, all: &mut Registry) -> Result<()> {
        let used = all.gauges(
            "netsplit_storage_used_bytes",
            &["part"],
            "The size of the node's files, by part: database or log (the consensus write-ahead log).",
        )?;
        used.with_label_values(&["database"]).set(self.database as i64);
        used.with_label_values(&["log"]).set(self.log as i64);
        all.gauge(
            "netsplit_storage_disk_available_bytes",
            "The free space on the disk that stores the node's data.",
        )?
        .set(self.available as i64);
        all.gauge(
            "netsplit_storage_disk_size_bytes",
            "The total size of the disk that stores the node's data.",
        )?
        .set(self.size as i64);
        Ok(())
    }
}

impl Reading {
    pub(crate) fn metrics(&self) -> Result<Registry> {
        let mut all = Registry::default();
        all.gauges("netsplit_build_info", &["version"], "Always 1. The label gives the node's version.")?
            .with_label_values(&[env!("CARGO_PKG_VERSION")])
            .set(1);
        all.gauge("netsplit_chain_height", "The height of the latest finalized block.")?
            .set(self.height as i64);
        all.gauge(
            "netsplit_chain_first_height",
            "The height of the oldest block that the node still stores.",
        )?
        .set(self.first_height as i64);
        all.gauge(
            "netsplit_consensus_height",
            "The height of the block that consensus is currently deciding.",
        )?
        .set(self.height as i64 + 1);
        all.gauge("netsplit_mempool_transactions", "Transactions in the mempool.")?
            .set(self.mempool.0 as i64);
        all.gauge("netsplit_mempool_bytes", "The total encoded size of the transactions in the mempool.")?
            .set(self.mempool.1 as i64);
        self.register_peers(&mut all)?;
        if let Some(round) = &self.round {
            self.register_round(round, &mut all)?;
        }
        if let Some(disk) = self.disk {
            disk.register(&mut all)?;
        }
        Ok(all)
    }

    fn register_round(&self, round: &RoundState, all: &mut Registry) -> Result<()> {
        all.gauge("netsplit_consensus_round", "The current consensus round.")?
            .set(round.round.unwrap_or(0).into());
        all.gauge("netsplit_consensus_proposer", "1 while this node is the round's proposer.")?
            .set((self.validator == Some(round.proposer)).into());
        let votes = all.float_gauges(
            "netsplit_consensus_vote_power_ratio",
            &["kind"],
            "The share of voting power whose prevote or precommit this node has for the current round.",
        )?;
        for (kind, power) in [("prevote", round.prevote_power), ("precommit", round.precommit_power)] {
            votes.with_label_values(&[kind]).set(power as f64 / round.total_power as f64);
        }
        all.float_gauge(
            "netsplit_sync_lag_blocks",
            "The number of blocks by which this node lags behind the highest proven height of a peer.",
        )?
        .set(round.best_peer_height.saturating_sub(round.height) as f64);
        Ok(())
    }

    fn register_peers(&self, all: &mut Registry) -> Result<()> {
        let count =
            |is: &dyn Fn(&PeerStatus) -> bool| self.peers.iter().filter(|peer| is(peer)).count() as i64;
        all.gauge("netsplit_peer_sessions", "Peers with which this node has an open session.")?
            .set(count(&|peer| peer.address.is_some()));
        let peers = all.gauges(
            "netsplit_peers",
            &["state", "direction"],
            "Peers by state and direction: connected (inbound or outbound) or disconnected (none).",
        )?;
        for direction in [Some(Direction::Inbound), Some(Direction::Outbound), None] {
            let labels = direction.map_or(["disconnected", "none"], |up| ["connected", up.name()]);
            peers.with_label_values(&labels).set(count(&|peer| peer.direction == direction));
        }
        let connections = all.gauges(
            "netsplit_peer_connections",
            &["class"],
            "Open connections to peers, by traffic class: consensus, relay or bulk.",
        )?;
        let sent = all.counters(
            "netsplit_peer_sent_bytes_total",
            &["class"],
            "Payload bytes queued for sending to peers.",
        )?;
        let received = all.counters(
            "netsplit_peer_received_bytes_total",
            &["class"],
            "Payload bytes received from peers.",
        )?;
        for (class, traffic) in Class::ALL.into_iter().zip(self.traffic) {
            let label = [class.name()];
            connections.with_label_values(&label).set(count(&|peer| peer.classes.contains(&class)));
            sent.with_label_values(&label).inc_by(traffic.sent);
            received.with_label_values(&label).inc_by(traffic.received);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::SecretKey;
    use netsplit_metrics::Process;
    use netsplit_testkit::assert_generated;

    use super::*;
    use netsplit_node_runtime::metrics::Metrics;

    #[test]
    fn the_generated_docs_list_every_metric() {
        let round = RoundState {
            height: 1,
            round: None,
            step: "propose",
            proposer: SecretKey::from_seed([1; 32]).public(),
            prevote_power: 0,
            precommit_power: 0,
            total_power: 1,
            locked_round: None,
            valid_round: None,
            peers: 0,
            best_peer_height: 0,
            guard_refusals: 0,
        };
        let whole = Reading { round: Some(round), disk: Some(Disk::default()), ..Reading::default() };
        for (section, registry) in [
            ("node state", whole.metrics().unwrap()),
            ("node work", Metrics::new().unwrap().registry),
            ("process", Process::started_now().read().unwrap()),
        ] {
            assert_generated("docs/reference/metrics.md", section, &registry.reference());
        }
    }
}
