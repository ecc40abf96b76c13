//! How much of a chain's silence a slow disk or a slow link can explain.
//!
//! Such faults leave the chain its quorum, but each block takes longer. The estimates are generous, because
//! attributing a silence to the wrong fault would let a run pass wrongly.

use netsplit_spec::{Links, Share};

use crate::{
    Effect,
    experiment::{FaultState, record::view::Record, span::Span},
};

/// How many writes a node may make, one after the other, before it answers again or a block becomes final.
pub(crate) const WRITES_IN_A_ROW: u64 = 20;
/// How many messages nodes may exchange, one after the other, before a block becomes final.
const MESSAGES_IN_A_ROW: u64 = 10;
/// The size of such a message, which may be a block, and of the transactions that are queued before it.
const MESSAGE_BITS: u64 = 8 * 1_000_000;
/// The number of lost or corrupted packets per million from which TCP may back off for any length of time.
const CRIPPLING_LOSS: u32 = 100_000;
/// A slow round also makes a chain's timeouts grow, so a fault explains this many times its delay.
const WITH_TIMEOUTS: u64 = 2;

pub(crate) struct Slowdown<'a> {
    pub explains_ms: u64,
    /// The fault that explains the most.
    pub fault: &'a FaultState,
}

impl<'a> Slowdown<'a> {
    /// Returns the total time that the faults other than `except` explain, or `None` if they explain nothing.
    pub fn during(record: &'a Record<'_>, except: usize, silence: Span) -> Option<Self> {
        let explained_ms = |fault: &FaultState| {
            let span = fault.span(record.now_ms).filter(|span| span.overlaps(silence))?;
            let overlap = Span::new(span.from_ms.max(silence.from_ms), span.to_ms.min(silence.to_ms));
            Some(overlap.lasts_ms().min(block_delay_ms(&fault.plan.effect))).filter(|ms| *ms > 0)
        };
        let others = record.faults.iter().enumerate().filter(|(index, _)| *index != except);
        let parts = others.filter_map(|(_, fault)| Some((explained_ms(fault)?, fault)));
        let (_, fault) = parts.clone().max_by_key(|(ms, _)| *ms)?;
        Some(Self { explains_ms: WITH_TIMEOUTS * parts.map(|(ms, _)| ms).sum::<u64>(), fault })
    }
}

impl FaultState {
    /// Returns whether this fault only slows down links or disks, and by too little to explain such a silence.
    pub(crate) fn is_too_mild_for(&self, silent_ms: u64) -> bool {
        let effect = &self.plan.effect;
        matches!(effect, Effect::Link(_) | Effect::Disk(_))
            && block_delay_ms(effect).saturating_mul(WITH_TIMEOUTS) < silent_ms
    }
}

/// Returns how much longer a block may take under this fault.
fn block_delay_ms(effect: &Effect) -> u64 {
    match effect {
        Effect::Disk(disk) => WRITES_IN_A_ROW * u64::from(disk.delay_ms),
        Effect::Link(link) => {
            // A ramp may begin with the worse state.
            let worst_ms = message_delay_ms(link.links_after(0)).max(message_delay_ms(link.links));
            worst_ms.saturating_mul(MESSAGES_IN_A_ROW)
        }
        Effect::Cut(_) | Effect::Process(_) | Effect::Clock(_) => 0,
    }
}

fn message_delay_ms(links: Links) -> u64 {
    let lost: u32 = [links.loss, links.corrupt].into_iter().flatten().map(Share::as_millionths).sum();
    if lost >= CRIPPLING_LOSS {
        return u64::MAX;
    }
    let on_the_way = links.latency.unwrap_or_default() + links.jitter.unwrap_or_default();
    on_the_way.as_millis() as u64 + links.rate.map_or(0, |rate| 1_000 * MESSAGE_BITS / rate.max(1))
}
