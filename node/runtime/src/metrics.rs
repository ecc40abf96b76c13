//! The metrics that the node updates as it works. Those that are computed on each scrape are in
//! `node/api/src/scrape.rs`. Names have the form `netsplit_<area>_<what>_<unit>`, and each label has a fixed
//! set of values.

use netsplit_bft::Misbehaviour;
use netsplit_metrics::Registry;
use netsplit_net::Class;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

/// The node's metrics. Each one is described in [`Metrics::new`], from which `docs/reference/metrics.md` is
/// generated.
#[derive(Debug)]
pub struct Metrics {
    pub registry: Registry,
    pub transactions: IntCounter,
    pub failed: IntCounter,
    pub fuel: IntCounter,
    pub blocks: IntCounter,
    pub block_bytes: Histogram,
    pub block_interval: Histogram,
    pub block_propagation: Histogram,
    pub finality: Histogram,
    pub step: Histogram,
    pub round_step: HistogramVec,
    pub rounds: IntCounter,
    pub proposed: IntCounter,
    pub messages: IntCounterVec,
    pub sync_requests: IntCounter,
    pub store_commit: Histogram,
    pub wal_syncs: IntCounter,
    pub wal_sync: Histogram,
    pub wal_bytes: IntCounter,
    pub evidence: IntCounter,
    pub hashes: IntCounter,
    pub difficulty: IntGauge,
    pub stale_blocks: IntCounter,
    pub reorganisations: Histogram,
    pub undone: IntCounter,
    pub files_sent: IntCounter,
    pub files_received: IntCounter,
    pub files_choked: IntCounter,
    pub files_stored: IntGauge,
    pub sessions_lost: IntCounter,
    pub known_nodes: IntGaugeVec,
    pub malformed: IntCounter,
    pub relay_dropped: IntCounter,
    send_dropped: IntCounterVec,
    misbehaviour: IntCounterVec,
    accepted: IntCounter,
    refused: IntCounterVec,
}

/// The histogram buckets for short durations, from 0.1 ms (a disk sync) to 5 s (the longest round).
const SECONDS: [f64; 14] =
    [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.06, 0.1, 0.2, 0.4, 0.7, 1.2, 2.5, 5.0];
/// The histogram buckets for durations that include waiting for the network, possibly throughout a partition.
const NETWORK_SECONDS: [f64; 11] = [0.003, 0.01, 0.03, 0.06, 0.12, 0.3, 0.6, 1.2, 2.5, 10.0, 60.0];
const BYTES: [f64; 8] = [1e3, 4e3, 16e3, 64e3, 256e3, 1e6, 4e6, 16e6];

impl Metrics {
    /// Registers all metrics, with an initial value of 0.
    pub fn new() -> prometheus::Result<Self> {
        let mut all = Registry::default();
        let metrics = Self {
            transactions: all
                .counter("netsplit_chain_transactions_total", "Transactions in finalized blocks.")?,
            failed: all.counter(
                "netsplit_chain_failed_transactions_total",
                "Transactions in finalized blocks that failed, but still paid their fee.",
            )?,
            fuel: all.counter(
                "netsplit_chain_fuel_total",
                "Fuel (gas) consumed by contracts in finalized blocks.",
            )?,
            blocks: all.counter("netsplit_chain_blocks_total", "Blocks finalized since the node started.")?,
            block_bytes: all.histogram(
                "netsplit_chain_block_bytes",
                &BYTES,
                "The size of each finalized block.",
            )?,
            block_interval: all.histogram(
                "netsplit_chain_block_interval_seconds",
                &NETWORK_SECONDS,
                "The time between the timestamps of consecutive finalized blocks.",
            )?,
            block_propagation: all.histogram(
                "netsplit_chain_block_propagation_seconds",
                &NETWORK_SECONDS,
                "The time from the timestamp of another node's block until this node has the whole block.",
            )?,
            finality: all.histogram(
                "netsplit_consensus_finality_seconds",
                &SECONDS,
                "The time from a block's timestamp until this node finalizes the block.",
            )?,
            step: all.histogram(
                "netsplit_consensus_step_seconds",
                &SECONDS,
                "The time that the consensus engine takes to handle one message or timer.",
            )?,
            round_step: all.histograms(
                "netsplit_consensus_round_step_seconds",
                &["step"],
                &NETWORK_SECONDS,
                "The duration of each step: propose (includes the block time wait), prevote or precommit.",
            )?,
            rounds: all.counter(
                "netsplit_consensus_rounds_total",
                "Consensus rounds that were needed to finalize blocks.",
            )?,
            proposed: all.counter(
                "netsplit_consensus_proposed_blocks_total",
                "Finalized blocks that this node proposed.",
            )?,
            messages: all.counters(
                "netsplit_consensus_received_messages_total",
                &["kind"],
                "Messages from peers, by kind, such as vote, proposal, block_part, status or sync_response.",
            )?,
            sync_requests: all.counter(
                "netsplit_sync_requests_total",
                "Requests that this node sent to fetch finalized blocks that it was missing.",
            )?,
            store_commit: all.histogram(
                "netsplit_storage_commit_seconds",
                &SECONDS,
                "The time taken to write a finalized block and its state to storage.",
            )?,
            wal_syncs: all.counter(
                "netsplit_wal_syncs_total",
                "The number of times that the consensus write-ahead log was synced to disk.",
            )?,
            wal_sync: all.histogram(
                "netsplit_wal_sync_seconds",
                &SECONDS,
                "The time taken to sync the consensus write-ahead log to disk.",
            )?,
            wal_bytes: all.counter(
                "netsplit_wal_written_bytes_total",
                "Bytes appended to the consensus write-ahead log.",
            )?,
            evidence: all.counter(
                "netsplit_consensus_evidence_total",
                "Proofs of double signing that this node has found.",
            )?,
            hashes: all.counter("netsplit_pow_hashes_total", "Nonces that this miner has tried.")?,
            difficulty: all.gauge(
                "netsplit_pow_difficulty",
                "The expected number of hashes needed to mine the next block.",
            )?,
            stale_blocks: all.counter(
                "netsplit_pow_stale_blocks_total",
                "Stale blocks: valid mined blocks that can no longer become final.",
            )?,
            reorganisations: all.histogram(
                "netsplit_pow_reorganisation_blocks",
                &[1.0, 2.0, 4.0, 8.0, 16.0],
                "The number of blocks that each chain reorganisation reverted.",
            )?,
            undone: all.counter(
                "netsplit_pow_undone_transactions_total",
                "Transactions that a chain reorganisation returned to the mempool.",
            )?,
            files_sent: all
                .counter("netsplit_files_sent_bytes_total", "Bytes of file pieces sent to peers.")?,
            files_received: all.counter(
                "netsplit_files_received_bytes_total",
                "Bytes of verified file pieces received from peers.",
            )?,
            files_choked: all.counter(
                "netsplit_files_choked_total",
                "Requests for file pieces that were declined because the peer has uploaded too little.",
            )?,
            files_stored: all
                .gauge("netsplit_files_stored_bytes", "Bytes of verified file pieces stored on disk.")?,
            sessions_lost: all
                .counter("netsplit_peer_sessions_lost_total", "Sessions with peers that have ended.")?,
            known_nodes: all.gauges(
                "netsplit_discovery_records",
                &["table"],
                "Nodes in the address book of peer discovery, by table: new or tried.",
            )?,
            malformed: all
                .counter("netsplit_peer_malformed_total", "Frames from peers that could not be decoded.")?,
            relay_dropped: all.counter(
                "netsplit_relay_dropped_total",
                "Batches of transactions that the relay dropped because a queue was full.",
            )?,
            send_dropped: all.counters(
                "netsplit_peer_send_dropped_total",
                &["class"],
                "Messages that were not sent because the peer's queue was full or its session had ended.",
            )?,
            misbehaviour: all.counters(
                "netsplit_consensus_misbehaviour_total",
                &["kind"],
                "Messages from peers that violate the consensus protocol, by kind of violation.",
            )?,
            accepted: all
                .counter("netsplit_mempool_accepted_total", "Transactions accepted into the mempool.")?,
            refused: all.counters(
                "netsplit_mempool_refused_total",
                &["reason"],
                "Transactions that were refused admission to the mempool, by reason.",
            )?,
            registry: all,
        };
        // Create these series now, because Prometheus's `rate` misses the first increase of a series that did
        // not exist before.
        for class in Class::ALL {
            metrics.send_dropped.with_label_values(&[class.name()]);
        }
        Ok(metrics)
    }

    /// Counts accepted and refused transactions. `refused` yields the reason for each refusal, which comes
    /// from a fixed set.
    pub fn admitted(&self, accepted: usize, refused: impl Iterator<Item = &'static str>) {
        self.accepted.inc_by(accepted as u64);
        for reason in refused {
            self.refused.with_label_values(&[reason]).inc();
        }
    }

    /// Counts an instance of misbehaviour by a peer.
    pub fn misbehaved(&self, kind: Misbehaviour) {
        self.misbehaviour.with_label_values(&[kind.label()]).inc();
    }

    /// Counts a message that could not be sent.
    pub fn dropped(&self, class: Class) {
        self.send_dropped.with_label_values(&[class.name()]).inc();
    }
}
