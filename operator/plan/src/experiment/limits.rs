//! The limits of a run. All times are in milliseconds. The limits are part of what a verdict means, so
//! docs/internals/verdicts.md repeats them.

/// A fault that is not applied, not proven or not healed within this time makes the run Invalid. A pause
/// between two steps counts for at most [`STEP_GAP_MS`].
pub const PROOF_MS: u64 = 5_000;
/// The time added to [`PROOF_MS`] for each changed link. A pod's agent sends 2,000 probes a second, and a
/// link needs 70 of them.
pub const MEASURE_LINK_MS: u64 = 35;
/// The time that nodes have to shut down gracefully, which is added to [`PROOF_MS`] for a `restart`. Sidecars
/// and a longer `gracePeriod` extend it.
pub const SHUTDOWN_MS: u64 = 5_000;
/// The time added to [`PROOF_MS`] for an `upgrade` that may need another image, which a machine has to pull.
pub const PULL_MS: u64 = 300_000;
/// A shutdown that ends later than this after the planned start of its fault postpones the next repeat.
pub const SLOW_SHUTDOWN_MS: u64 = 500;
/// A fault may end this much too early, because the caller has a timer of its own. If it ends earlier still,
/// the run is Invalid.
pub const EARLY_MS: u64 = 500;
/// All nodes must run, with connected block streams, within this time of the start.
pub const PENDING_MS: u64 = 60_000;
/// How long Pending also waits for the blocks that polled nodes had before the run. A node that stays behind
/// for longer is judged by its lag.
pub const EARLIER_BLOCKS_MS: u64 = 3_000;
/// After a wait of this length before the first fault, the timeline says what the run is waiting for.
pub const WAIT_NOTE_MS: u64 = 2_000;
/// How much longer than configured the baseline waits for progress. It always waits at least 20 block times.
pub const BASELINE_WAIT_MS: u64 = 30_000;
/// The nodes are audited once the baseline is overdue by this much.
pub const BASELINE_AUDIT_MS: u64 = 5_000;
/// The maximum age of each node's last block at the end of the baseline. An age of 4 block times is always
/// allowed.
pub const FRESH_MS: u64 = 2_000;
/// The shortest silence at the end of a run after which a chain that has recovered must show another block.
pub const UNUSUAL_SILENCE_MS: u64 = 500;
/// Faults that are planned to end together are healed up to this far apart, and in any order.
pub const TOGETHER_MS: u64 = 1_000;
/// Each limit that counts block times of silence also allows this many usual pauses of the chain.
pub const SILENT_PAUSES: u64 = 2;
/// A run waits at least this many usual pauses for a step of finality.
pub const AWAITED_PAUSES: u64 = 3;
/// Blocks that become final within this time, and within half a block time, are one step of finality.
pub const STEP_SPREAD_MS: u64 = 250;
/// The longest time in which the blocks of one epoch may arrive.
pub const STEP_READ_MS: u64 = 10_000;
/// The first step of a run was seen from its start if the chain was silent for this long before it.
pub const WHOLE_STEP_MS: u64 = 2_000;
/// If the head is further ahead of the final height, finality is stuck and not just waiting for the end of an
/// epoch.
pub const MAX_UNFINAL_BLOCKS: u64 = 512;
/// A chain without a fault counts as stopped if it makes no block for longer than both this time and
/// [`STOPPED_BLOCKS`] block times.
pub const STOPPED_MS: u64 = 5_000;
/// The number of block times that goes with [`STOPPED_MS`].
pub const STOPPED_BLOCKS: u64 = 10;
/// The times that a node reports may differ this much from the configured clock offset. The smallest allowed
/// offset is twice this value.
pub const CLOCK_MS: u64 = 250;
/// An action whose effect is not observed is repeated after this time.
pub const REPEAT_MS: u64 = 1_000;
/// A block that was final before a deadline may be reported this long after it.
pub const REPORT_GRACE_MS: u64 = 1_000;
/// Messages that were sent before a fault can finalize this many more heights, however slowly they are read.
pub const IN_FLIGHT_HEIGHTS: u64 = 2;
/// A `stall` is proven only if other faults leave the chain this many block times in which it could make
/// progress.
pub const FREE_BLOCKS: u64 = 2;
/// A node is mute after this long without an answer. It counts as hanging once it has been mute for the same
/// time again.
pub const MUTE_MS: u64 = 1_250;
/// A polled node that has not been read for this long has missed a status.
pub const UNREAD_MS: u64 = 1_000;
/// A node cannot be judged if its block stream is disconnected for longer than this.
pub const UNWATCHED_MS: u64 = 10_000;
/// A stream that is disconnected for longer than this leaves a gap in the record. Connecting to a node that
/// has just been started takes less time.
pub const GAP_MS: u64 = 2_000;
/// A node's exit fails the run after this time, unless the machine has turned out to be its cause.
pub const EXIT_GRACE_MS: u64 = 2_000;
/// The measurement that proves a fault may be this old.
pub const MEASUREMENT_AGE_MS: u64 = 2_000;
/// A problem of the links or of a machine may exist for this long before it is noticed.
pub const UNNOTICED_MS: u64 = 5_000;
/// A node's listener is lost if it has not answered for this long. The node's parent gives up after 10 s, and
/// names the cause more precisely.
pub const LISTENER_LOST_MS: u64 = 15_000;
/// A listener that has not answered for this long may have caused a miss, because its node waited for it.
pub const LISTENER_SILENT_MS: u64 = 2_500;
/// The final audit waits for blocks for this many times the usual time to finality, and at least for
/// [`FINAL_AUDIT_MS`].
pub const AUDIT_FINALITIES: u64 = 3;
/// The minimum time that the final audit allows for missing blocks to arrive.
pub const FINAL_AUDIT_MS: u64 = 10_000;
/// The time that the first audit has to read each node's final blocks again.
pub const HISTORY_MS: u64 = 60_000;

/// A pause between two steps that is longer than this counts as an overloaded host.
pub const STEP_GAP_MS: u64 = 1_000;
/// A 99th percentile of the scheduling lag above this counts as an overloaded host.
pub const LAG_MS: f64 = 250.0;
/// The blocks that such a scheduling lag has delayed are read within this time after the lag.
pub const LAGGED_READ_MS: u64 = 500;
/// The share of the time above which CPU pressure counts. The pressure must last for [`BUSY_MS`].
pub const CPU_PRESSURE: f64 = 0.8;
/// The share of the CPU time above which steal counts. The steal must last for [`BUSY_MS`].
pub const STEAL: f64 = 0.2;
/// High CPU pressure or steal is an overload once it has lasted this long.
pub const BUSY_MS: u64 = 500;
/// A CPU pressure or a scheduling lag above these explains a link that is slightly late.
pub const CONTENDED_PRESSURE: f64 = 0.2;
pub const CONTENDED_LAG_MS: f64 = 2.0;
/// A link is slightly late if its additional delay is less than the block time divided by this.
pub const LATE_LINK_PARTS: u32 = 10;
/// An overload explains a delay of up to this many times its own length, because a node that has missed a
/// timeout usually waits twice as long before its next attempt.
pub const DELAY_PER_OVERLOAD: u64 = 2;
/// After a miss that an overload explains, or while a node is silent, the run keeps watching for this many times the limit, but at least
/// for [`WATCH_LEAST_MS`] and at most for [`WATCH_MOST_MS`].
pub const WATCH_LIMITS: u64 = 3;
pub const WATCH_LEAST_MS: u64 = 30_000;
pub const WATCH_MOST_MS: u64 = 600_000;

/// Returns the length of the watch for an expectation with this limit.
pub fn watch_ms(limit_ms: u64) -> u64 {
    (WATCH_LIMITS * limit_ms).clamp(WATCH_LEAST_MS, WATCH_MOST_MS)
}

/// The figures of a load may be this old when they are observed.
pub const STALE_LOAD_MS: u64 = 300;
/// A node may refuse transactions for this long after it has come back from a fault, because it may still be
/// catching up or have a full mempool.
pub const REFUSAL_GRACE_MS: u64 = 5_000;
/// `latency` is measured for at least this long after a node has come back. If the node refuses transactions
/// during [`REFUSAL_GRACE_MS`], this time starts at the end of that period.
pub const AFTER_REFUSAL_GRACE_MS: u64 = 2_000;
/// The factor by which the number of refusals that the load causes may differ by chance, between two nodes or
/// between the baseline and the rest of a run.
pub const OWN_REFUSALS_SPREAD: u64 = 2;
/// The largest number of consecutive refusals by one node that the load may have caused.
pub const OWN_REFUSALS_IN_A_ROW: u64 = 7;
/// How long the measurement of `latency` waits for a node to answer again after a fault.
pub const RESTART_AWAITED_MS: u64 = 60_000;

/// A `metric` check needs a sample at least this often from each node that is not suspended.
pub const UNSAMPLED_MS: u64 = 5_000;

/// The time allowed for reading a log up to its end.
pub const LOG_END_MS: u64 = 15_000;

/// An overload or a manual fault up to this long before a forbidden log line may have caused that line.
pub const LOG_CAUSE_MS: u64 = 2_000;

/// After a node's exit near an expected halt, its last log lines and its last block have this long to arrive.
/// The line of `halt.resumeLog` has the same time after its block.
pub const HALT_REPORT_MS: u64 = 10_000;
