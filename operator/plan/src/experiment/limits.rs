//! Every limit of a run, in milliseconds. They are part of what a verdict means: docs/internals/verdicts.md
//! repeats them.

/// A fault that is not applied, not proven or not healed within this time makes the run Invalid. A pause
/// between two steps counts for at most [`STEP_GAP_MS`].
pub const PROOF_MS: u64 = 5_000;
/// Added to [`PROOF_MS`] for each changed link: a pod's agent sends 2,000 probes a second, and a link needs
/// 70.
pub const MEASURE_LINK_MS: u64 = 35;
/// Added to [`PROOF_MS`] for a `restart`: the time that nodes have to exit. Sidecars and a longer `gracePeriod` add
/// to it.
pub const ORDERLY_MS: u64 = 5_000;
/// The same for an `upgrade` that may need another image, which a machine has to pull.
pub const PULL_MS: u64 = 300_000;
/// A shutdown that ends later than this after the planned start of its fault postpones the next repeat.
pub const SLOW_SHUTDOWN_MS: u64 = 500;
/// A fault may end this long before its time, because the caller has a timer of its own. Earlier is Invalid.
pub const EARLY_MS: u64 = 500;
/// All nodes must run, with connected block streams, within this time of the start.
pub const PENDING_MS: u64 = 60_000;
/// The start also waits this long for blocks that polled nodes had before the run. A node that stays behind for longer is
/// judged by its lag.
pub const EARLIER_BLOCKS_MS: u64 = 3_000;
/// After so much of [`PENDING_MS`] the timeline says what the run waits for.
pub const PENDING_NOTE_MS: u64 = 2_000;
/// The baseline waits this much longer than configured for progress; at least 20 block times.
pub const BASELINE_WAIT_MS: u64 = 30_000;
/// After so much of that time the nodes are audited.
pub const BASELINE_AUDIT_MS: u64 = 5_000;
/// The greatest age of each node's last block at the end of the baseline; at least 4 block times.
pub const FRESH_MS: u64 = 2_000;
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
/// If the head is further ahead of the final height, finality is stuck and not just waiting for the end of an epoch.
pub const MAX_UNFINAL_BLOCKS: u64 = 512;
/// A chain without a fault has stopped if it makes no block for this time, and for so many block times.
pub const STOPPED_MS: u64 = 5_000;
pub const STOPPED_BLOCKS: u64 = 10;
/// The times that a node reports may differ this much from the configured offset. The least offset is twice
/// that.
pub const CLOCK_MS: u64 = 250;
/// An action whose effect is not observed is repeated after this time.
pub const REPEAT_MS: u64 = 1_000;
/// A block that was final before a deadline may be reported this long after it.
pub const REPORT_GRACE_MS: u64 = 1_000;
/// Messages that were sent before a fault can finalize so many more heights, however slowly they are read.
pub const IN_FLIGHT_HEIGHTS: u64 = 2;
/// A `stall` is shown only if other faults leave the chain so many block times to go on.
pub const FREE_BLOCKS: u64 = 2;
/// A node is mute after so long without an answer, and hangs when it has been mute for as long again.
pub const MUTE_MS: u64 = 1_250;
/// A node whose block stream is disconnected for longer cannot be judged.
pub const UNWATCHED_MS: u64 = 10_000;
/// A stream that is disconnected for longer leaves a gap in the record. A node that has just been started needs
/// less to be connected.
pub const GAP_MS: u64 = 2_000;
/// A node's exit fails the run after this time, unless the machine has turned out to be its cause.
pub const EXIT_GRACE_MS: u64 = 2_000;
/// The measurement that proves a fault may be this old.
pub const MEASUREMENT_AGE_MS: u64 = 2_000;
/// A problem of the links or of a machine may exist for this long before it is noticed.
pub const UNNOTICED_MS: u64 = 5_000;
/// The end of a run waits for blocks this many times the usual time to finality, and at least [`CLOSING_MS`].
pub const CLOSING_FINALITIES: u64 = 3;
pub const CLOSING_MS: u64 = 10_000;
/// The first audit reads each node's final blocks again, and has this long for them.
pub const HISTORY_MS: u64 = 60_000;

/// A longer pause between two steps counts as an overloaded host.
pub const STEP_GAP_MS: u64 = 1_000;
/// A 99th percentile of the scheduling lag above this counts as an overloaded host.
pub const LAG_MS: f64 = 250.0;
/// The blocks that such a lag has held back are read within this time after it.
pub const LAGGED_READ_MS: u64 = 500;
/// Shares of the time above which CPU pressure and steal count; they must last for [`BUSY_MS`].
pub const CPU_PRESSURE: f64 = 0.8;
pub const STEAL: f64 = 0.2;
/// High pressure or steal is an overload once it has lasted so long.
pub const BUSY_MS: u64 = 500;
/// A CPU pressure or a scheduling lag above these explains a link that is slightly late.
pub const CONTENDED_PRESSURE: f64 = 0.2;
pub const CONTENDED_LAG_MS: f64 = 2.0;
/// A link is slightly late if its additional delay is less than the block time divided by this.
pub const LATE_LINK_PARTS: u32 = 10;
/// An overload explains a delay of up to this many times its own length, because a node that has missed a timeout
/// usually waits twice as long before its next attempt.
pub const DELAY_PER_OVERLOAD: u64 = 2;
/// After a miss that an overload explains, the run keeps watching for this many times the limit, within these bounds.
pub const WATCH_LIMITS: u64 = 3;
pub const WATCH_LEAST_MS: u64 = 30_000;
pub const WATCH_MOST_MS: u64 = 600_000;

/// The figures of a load may be this old when they are observed.
pub const STALE_LOAD_MS: u64 = 300;
/// A node may refuse transactions for so long after it has come back from a fault: it may still be catching up, or have a full
/// mempool.
pub const REFUSAL_GRACE_MS: u64 = 5_000;
/// `latency` is measured for at least this long after a node has come back, and after that time if the node has used it.
pub const AFTER_REFUSAL_GRACE_MS: u64 = 2_000;
/// How long the measurement of `latency` waits for a node to answer again after a fault.
pub const RESTART_AWAITED_MS: u64 = 60_000;

/// A `metric` needs a sample of each node that no fault holds at least this often.
pub const UNSAMPLED_MS: u64 = 5_000;

/// The time for reading a log up to its end.
pub const LOG_END_MS: u64 = 15_000;

/// An overload or a manual fault so long before a forbidden line may have caused it.
pub const LOG_CAUSE_MS: u64 = 2_000;
