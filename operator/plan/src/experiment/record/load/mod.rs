//! Measures the load on the chain, starting at the end of the baseline.

pub(crate) mod acceptance;
pub(crate) mod latency_histogram;
pub(crate) mod made_blocks;
pub(crate) mod send_errors;

use serde::{Deserialize, Serialize};

use self::{
    made_blocks::{Heights, MadeBlocks},
    send_errors::SendErrorsSeen,
};
use super::nodes::Nodes;
use crate::experiment::{
    CommittedAt, LatencyHistogram, LoadObserved, Observed, Problem, Reason,
    limits::{STALE_LOAD_MS, UNWATCHED_MS},
    span::Span,
};

/// The first and the last observation of the load between the end of the baseline and the final audit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadSeen {
    first: Option<(u64, LoadObserved)>,
    last: Option<(u64, LoadObserved)>,
    /// Whether the load has ended, or another load has replaced it.
    is_broken: bool,
    /// Whether blocks were lost, so that the counts include transfers that are not final any more.
    pub has_lost_blocks: bool,
    stragglers: Option<Stragglers>,
    unsent: Unsent,
    /// The latencies between `first` and `last` that are longer than the time since `first`. Those transfers
    /// were sent before, and are left out.
    earlier: LatencyHistogram,
    send_errors: SendErrorsSeen,
    lost: Lost,
    /// [`Observed::stranded`] at the last step, and at the first.
    stranded: LatencyHistogram,
    stranded_earlier: LatencyHistogram,
    made_blocks: Option<MadeBlocks>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Lost {
    /// [`LoadObserved::lost`] at the last step.
    seen: LatencyHistogram,
    /// The number of lost transfers that were sent between the first observation and the final audit.
    count: u64,
}

/// The transfers that could not be sent, by the length of the chain's pause in which they were due.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Unsent {
    in_ended_pauses: LatencyHistogram,
    in_open_pause: u64,
    /// How long the current pause has lasted.
    open_ms: u64,
}

impl Unsent {
    fn by_pause(&self) -> LatencyHistogram {
        let mut all = self.in_ended_pauses.clone();
        if self.in_open_pause > 0 {
            all.record(self.open_ms * 1_000, self.in_open_pause);
        }
        all
    }
}

/// The transfers that were sent, but not final, when the final audit began. A transfer's latency shows when
/// it was sent. Later transfers are left out, because only the fast ones among them would be seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stragglers {
    /// The load's latencies at the last step.
    seen: LatencyHistogram,
    finalized: LatencyHistogram,
    /// The ages of the stragglers that are still not final.
    waiting: LatencyHistogram,
    /// The minimum age that a straggler can have.
    age_ms: u64,
    /// [`LoadObserved::unread_ms`] at the last step.
    unread_ms: u64,
    /// The last time at which a straggler became final.
    finalized_at_ms: Option<u64>,
    /// The number of further stragglers whose call is still open, and the number whose call has failed.
    open_calls: u64,
    failed_calls: u64,
    /// The latencies that became known only with a late answer, so they do not show whether their transfer is
    /// a straggler.
    undated: LatencyHistogram,
    /// [`LoadObserved::slow_failures`] and [`LoadObserved::final_before_answer`] at the last step.
    seen_failures: LatencyHistogram,
    seen_answers: LatencyHistogram,
}

/// The results of a load over a period of time.
pub(crate) struct Window {
    pub span: Span,
    /// The number of finalized transfers.
    pub committed: u64,
    /// Whether `committed` counts the transfers in the blocks that were made during this period, which it
    /// does if finality trails the head.
    pub is_by_made_blocks: bool,
    /// Transfers that failed in their blocks. They count neither as committed nor among the latencies.
    pub failed: u64,
    /// Transfers that the chain received, or would have received if it had finalized the earlier ones. Those that
    /// were meant to fail do not count.
    pub offered: u64,
    /// Transfers that are not final yet. Each counts among the latencies, with its age.
    pub waiting: u64,
    /// Transfers that a node accepted and the chain has lost.
    lost: u64,
    /// Transfers that a node refused while no fault affected it.
    refused: u64,
    /// Transfers that a node refused while a fault affected it, or that a Byzantine node refused.
    pub refused_under_faults: u64,
    /// See [`Observed::stranded`].
    stranded: LatencyHistogram,
    /// Calls that returned neither an id nor an error at nodes that no fault affected, plus the calls that
    /// failed during the final audit.
    pub unusable: u64,
    /// Calls that had timed out or were still open when the window ended. Their transfers may be final.
    unanswered: u64,
    /// [`LoadObserved::unread_ms`] when the window ended, and at the last step of the final audit.
    unread_at_end_ms: u64,
    pub unread_ms: u64,
    /// Transfers that nodes without a fault refused with an error that blames the load, such as a wrong
    /// nonce.
    pub blamed_on_load: u64,
    /// See [`SendErrorsSeen::doubtful`].
    pub doubtful: u64,
    most_frequent_error: Option<String>,
    /// Transfers that were not sent because too many earlier ones were not final.
    throttled: u64,
    /// See [`Unsent`].
    unsent: LatencyHistogram,
    /// See [`LoadObserved::due_in_hangs`].
    due_in_hangs: LatencyHistogram,
    /// See [`Stragglers::undated`].
    undated: LatencyHistogram,
    spread: LatencyHistogram,
    /// The part of `spread` that was not final when the final audit began.
    stragglers: LatencyHistogram,
}

impl LoadSeen {
    /// Records one step. `affected` is indexed by node, and `audit_ms` is the time at which the final audit began.
    pub(crate) fn see_step(
        &mut self,
        now_ms: u64,
        observed: &Observed,
        nodes: &Nodes,
        affected: &[bool],
        heights: Heights,
        audit_ms: Option<u64>,
    ) {
        let (seen, is_auditing) = (observed.load.as_ref(), audit_ms.is_some());
        if let Some(seen) = seen.filter(|_| !is_auditing) {
            self.see_send_errors(now_ms, seen, nodes, affected);
        }
        self.see_silence(now_ms.saturating_sub(nodes.advanced_at_ms().unwrap_or(now_ms)), seen, is_auditing);
        self.see_heights(heights, &observed.committed_by_height, is_auditing);
        self.see_stranded(&observed.stranded);
        self.see(now_ms, seen, audit_ms);
    }

    fn see_send_errors(&mut self, now_ms: u64, seen: &LoadObserved, nodes: &Nodes, affected: &[bool]) {
        self.send_errors.see_faults(now_ms, nodes, affected);
        if let Some((_, before)) = &self.last {
            // These refusals are not misses, but in a pause of the chain they might have been slow transfers.
            self.unsent.in_open_pause += self.send_errors.see(now_ms, before, seen, nodes);
        }
    }

    /// See [`SendErrorsSeen::awaits_recovery`].
    pub fn awaits_recovery(&self, now_ms: u64, nodes: &Nodes) -> bool {
        self.send_errors.awaits_recovery(now_ms, nodes)
    }

    /// Attributes unsent transfers to the chain's pauses. `silent_ms` is the age of the chain's last block.
    fn see_silence(&mut self, silent_ms: u64, seen: Option<&LoadObserved>, is_auditing: bool) {
        let (Some((_, before)), Some(seen)) = (&self.last, seen) else { return };
        if !is_auditing {
            self.unsent.in_open_pause += seen.not_sent.saturating_sub(before.not_sent);
        }
        if silent_ms < self.unsent.open_ms {
            self.unsent = Unsent { in_ended_pauses: self.unsent.by_pause(), ..Unsent::default() };
        }
        self.unsent.open_ms = silent_ms;
    }

    fn see_heights(&mut self, heights: Heights, counts: &[CommittedAt], is_auditing: bool) {
        if self.first.is_none() {
            self.made_blocks = MadeBlocks::begin(heights, counts);
        }
        if let Some(made) = &mut self.made_blocks {
            made.see(heights, counts, is_auditing);
        }
    }

    fn see_stranded(&mut self, stranded: &LatencyHistogram) {
        if self.first.is_none() {
            self.stranded_earlier.clone_from(stranded);
        }
        self.stranded.clone_from(stranded);
    }

    /// See [`MadeBlocks::awaited_distance`].
    pub fn awaited_distance(&self) -> Option<u64> {
        self.made_blocks.as_ref().filter(|_| !self.is_broken)?.awaited_distance()
    }

    /// Takes over the counts, which the other parts of a step compare with the previous ones.
    fn see(&mut self, now_ms: u64, seen: Option<&LoadObserved>, audit_ms: Option<u64>) {
        let Some(seen) = seen else {
            self.is_broken |= self.first.is_some();
            return;
        };
        let before = self.last.as_ref().map(|(_, last)| last);
        self.is_broken |=
            before.is_some_and(|before| seen.committed < before.committed || seen.offered < before.offered);
        let longest_ms = self.longest_ms(now_ms);
        let least_ms = audit_ms.map_or(0, |audit_ms| now_ms.saturating_sub(audit_ms + STALE_LOAD_MS));
        if before.is_some() {
            let new = seen.lost.since(&self.lost.seen).unwrap_or_default();
            self.lost.count += new.at_least_ms(least_ms).at_most_ms(longest_ms).total();
        }
        self.lost.seen.clone_from(&seen.lost);
        let (Some(_), Some(before)) = (audit_ms, before) else {
            let new = before.and_then(|before| seen.latencies.since(&before.latencies)).unwrap_or_default();
            self.earlier.add(&new.above_ms(longest_ms));
            self.first.get_or_insert_with(|| (now_ms, seen.clone()));
            self.last = Some((now_ms, seen.clone()));
            return;
        };
        let stragglers = self.stragglers.get_or_insert_with(|| Stragglers {
            seen: before.latencies.clone(),
            seen_failures: before.slow_failures.clone(),
            seen_answers: before.final_before_answer.clone(),
            open_calls: before.open_calls.total(),
            ..Stragglers::default()
        });
        stragglers.age_ms = least_ms;
        stragglers.unread_ms = seen.unread_ms;
        match seen.latencies.since(&stragglers.seen) {
            Some(new) => {
                let new = new.at_least_ms(stragglers.age_ms).at_most_ms(longest_ms);
                if new.total() > 0 {
                    stragglers.finalized_at_ms = Some(now_ms);
                }
                stragglers.finalized.add(&new);
            }
            None => self.is_broken = true,
        }
        stragglers.seen.clone_from(&seen.latencies);
        let before_audit = |ages: &LatencyHistogram| ages.at_least_ms(least_ms).at_most_ms(longest_ms);
        stragglers.waiting = before_audit(&seen.waiting);
        if stragglers.open_calls > 0 {
            let revealed = seen.final_before_answer.since(&stragglers.seen_answers).unwrap_or_default();
            stragglers.undated.add(&revealed.below_ms(least_ms));
        }
        stragglers.seen_answers.clone_from(&seen.final_before_answer);
        stragglers.open_calls = before_audit(&seen.open_calls).total();
        let failures = seen.slow_failures.since(&stragglers.seen_failures).unwrap_or_default();
        stragglers.failed_calls += before_audit(&failures).total();
        stragglers.seen_failures.clone_from(&seen.slow_failures);
    }

    /// Returns the maximum age of a transfer that was sent after the first observation.
    fn longest_ms(&self, now_ms: u64) -> u64 {
        self.first.as_ref().map_or(0, |(from_ms, _)| now_ms.saturating_sub(*from_ms)) + STALE_LOAD_MS
    }

    /// Returns whether a transfer from before the final audit has become final after `since_ms`.
    pub fn has_finalized_straggler_since(&self, since_ms: u64) -> bool {
        self.stragglers.as_ref().is_some_and(|left| left.finalized_at_ms > Some(since_ms))
    }

    /// Returns whether each measured transfer is final, or was older than `limit_ms` when the blocks were
    /// last read. An open call prevents this, because it shows nothing yet and will time out soon.
    pub fn is_settled(&self, limit_ms: u64) -> bool {
        let is_settled = |left: &Stragglers| {
            left.open_calls == 0
                && (left.waiting.total() == 0 || left.age_ms > limit_ms + left.unread_ms.min(UNWATCHED_MS))
        };
        self.is_broken || self.last.is_none() || self.stragglers.as_ref().is_some_and(is_settled)
    }

    /// Returns the results of the load between the first and the last observation.
    pub fn window(&self) -> Result<Window, Problem> {
        let (Some((from_ms, first)), Some((to_ms, last))) = (&self.first, &self.last) else {
            return Err(Problem::new(Reason::NoLoad, "no load ran"));
        };
        if self.has_lost_blocks {
            let text = "the chain lost final blocks with their transfers, so netsplit restarted the load: \
                        measure this in a run that does not crash all nodes at once";
            return Err(Problem::new(Reason::LoadReplaced, text));
        }
        let replaced = || Problem::new(Reason::LoadReplaced, "the load was replaced during the run");
        let spread = last.latencies.since(&first.latencies).filter(|_| !self.is_broken);
        let mut spread = spread.and_then(|spread| spread.since(&self.earlier)).ok_or_else(replaced)?;
        let waiting = match &self.stragglers {
            Some(stragglers) => stragglers.waiting.clone(),
            None => last.waiting.at_most_ms(self.longest_ms(*to_ms)),
        };
        let mut stragglers = waiting.clone();
        let mut unusable = self.send_errors.unexplained.unusable;
        if let Some(Stragglers { finalized, open_calls, failed_calls, .. }) = &self.stragglers {
            stragglers.add(finalized);
            unusable += open_calls + failed_calls;
        }
        spread.add(&stragglers);
        let offered =
            |seen: &LoadObserved| seen.offered.saturating_sub(seen.not_sent + seen.failed_as_intended);
        let slow_failures = last.slow_failures.total().saturating_sub(first.slow_failures.total());
        let in_made_blocks = self.made_blocks.as_ref().map(MadeBlocks::transfers);
        Ok(Window {
            span: Span::new(*from_ms, *to_ms),
            committed: in_made_blocks.unwrap_or(last.committed.saturating_sub(first.committed)),
            is_by_made_blocks: in_made_blocks.is_some(),
            failed: last.failed.saturating_sub(first.failed),
            offered: offered(last).saturating_sub(offered(first)),
            waiting: waiting.total(),
            lost: self.lost.count,
            refused: self.send_errors.unexplained.refused,
            refused_under_faults: self.send_errors.explained_refusals,
            stranded: self.stranded.without(&self.stranded_earlier),
            unusable,
            unanswered: slow_failures.min(self.send_errors.unexplained.unusable) + last.open_calls.total(),
            unread_at_end_ms: if in_made_blocks.is_some() { 0 } else { last.unread_ms },
            unread_ms: self.stragglers.as_ref().map_or(last.unread_ms, |left| left.unread_ms),
            blamed_on_load: self.send_errors.unexplained.blamed_on_load,
            doubtful: self.send_errors.doubtful(first, last),
            most_frequent_error: last.most_frequent_error.clone(),
            throttled: last.throttled.saturating_sub(first.throttled),
            unsent: self.unsent.by_pause(),
            due_in_hangs: last.due_in_hangs.since(&first.due_in_hangs).ok_or_else(replaced)?,
            undated: self.stragglers.as_ref().map_or_default(|left| left.undated.clone()),
            spread,
            stragglers,
        })
    }
}

impl Window {
    pub fn per_second(&self, transfers: u64) -> f64 {
        transfers as f64 * 1_000.0 / self.span.lasts_ms().max(1) as f64
    }

    /// Appends to `detail` the counts of the transfers that its figure leaves out.
    pub fn with_unmeasured(&self, detail: String) -> String {
        let counts = [
            (self.failed, "failed in their blocks"),
            (self.lost, "were accepted and lost"),
            (self.refused, "were refused"),
            (self.refused_under_faults, "were refused by nodes that a fault affected"),
            (self.stranded(), "were accepted by nodes that a fault then stopped, and are not final"),
            (self.blamed_on_load, "were refused as duplicates, or for their nonce or funds"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let mut parts = vec![detail];
        parts.extend(counts.map(|(count, what)| format!("{count} more {what}")));
        parts.extend(self.error().map(|error| format!("most frequent error: {error}")));
        parts.join("; ")
    }

    /// Returns the load's most frequent error, if any of its errors is from this window.
    pub fn error(&self) -> Option<&str> {
        let errors = self.refused + self.refused_under_faults + self.unusable + self.blamed_on_load;
        self.most_frequent_error.as_deref().filter(|_| errors > 0)
    }

    /// Counts the lost and refused transfers, which are slower than any limit.
    pub fn never_final(&self) -> u64 {
        self.lost + self.refused
    }

    /// Counts the offered transfers that no node has refused or lost.
    pub fn kept(&self) -> u64 {
        self.offered.saturating_sub(self.never_final() + self.refused_under_faults + self.stranded())
    }

    pub fn stranded(&self) -> u64 {
        self.stranded.total()
    }

    /// Counts the stranded transfers that had already waited for more than `usual_ms` when their node was ended.
    pub fn stranded_after(&self, usual_ms: u64) -> u64 {
        self.stranded.above_ms(usual_ms).total()
    }

    /// Counts the transfers that matter for `latency` and are not final.
    pub fn unfinished(&self) -> u64 {
        self.never_final() + self.waiting
    }

    /// Counts the transfers that took longer than `limit_ms`, or never became final.
    pub fn slower_than(&self, limit_ms: u64) -> u64 {
        self.spread.above_ms(limit_ms).total() + self.never_final()
    }

    /// Counts the transfers of [`Self::slower_than`] that were still pending when the final audit began.
    pub fn stragglers_slower_than(&self, limit_ms: u64) -> u64 {
        self.stragglers.above_ms(limit_ms).total()
    }

    /// Counts the transfers that are missing from `committed` only because the chain was late. It has
    /// finalized them since the final audit began, or its backlog kept them from being sent.
    pub fn delayed(&self) -> u64 {
        let late = if self.is_by_made_blocks {
            (self.spread.total() - self.waiting).saturating_sub(self.committed)
        } else {
            self.stragglers.total() - self.waiting
        };
        late + self.throttled
    }

    /// Estimates the transfers that may have become final within the window without being counted, because
    /// their call had returned no id or their block had not been read. It assumes that unread blocks are as
    /// full as the others.
    pub fn maybe_committed(&self, block_time_ms: u64) -> u64 {
        let unread_ms =
            if self.unread_at_end_ms > STALE_LOAD_MS { self.unread_at_end_ms + block_time_ms } else { 0 };
        self.unanswered + self.committed * unread_ms / self.span.lasts_ms().max(1)
    }

    /// Counts the transfers whose latencies are measured.
    pub fn measured(&self) -> u64 {
        self.spread.total()
    }

    /// Counts the transfers that were not sent, and might have taken `slow_ms` or longer. They were either
    /// throttled by a backlog, or due during a pause of at least that length.
    pub fn avoided(&self, slow_ms: u64) -> u64 {
        self.throttled + self.unsent.at_least_ms(slow_ms).total()
    }

    /// Counts the transfers that became due at a node that had been hanging for at least `slow_ms`. Some of
    /// them may be [`Self::avoided`], too.
    pub fn due_in_hangs(&self, slow_ms: u64) -> u64 {
        self.due_in_hangs.at_least_ms(slow_ms).total()
    }

    /// Counts the transfers that took longer than `limit_ms`, and may have been sent either before or after
    /// the final audit began.
    pub fn undated_slower_than(&self, limit_ms: u64) -> u64 {
        self.undated.above_ms(limit_ms).total()
    }

    /// Returns the quantile at `share`, assuming that `avoided` more transfers were slower than all others.
    /// Returns `None` if the quantile is one of those, or a transfer that never became final.
    pub fn worst_latency_ms(&self, share: f64, avoided: u64) -> Option<f64> {
        self.spread.quantile_us(share, self.never_final() + avoided).map(|us| us as f64 / 1_000.0)
    }

    /// Returns the quantile at `share` in milliseconds, or `None` if that transfer never became final.
    pub fn latency_ms(&self, share: f64) -> Option<f64> {
        self.worst_latency_ms(share, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transfers_after_the_first_observation_count() {
        let seen = |slow: u64, committed: u64| {
            let mut latencies = LatencyHistogram::default();
            latencies.record(10_000, 1_000);
            latencies.record(800_000, slow);
            LoadObserved { committed, latencies, ..LoadObserved::default() }
        };
        let mut load = LoadSeen::default();
        assert!(load.window().is_err());
        load.see(1_000, Some(&seen(0, 1_000)), None);
        load.see(11_000, Some(&seen(50, 1_050)), None);
        let window = load.window().unwrap();
        assert_eq!((window.committed, window.per_second(window.committed)), (50, 5.0));
        assert!(window.latency_ms(0.5).unwrap() >= 800.0, "the fast ones came before");
        load.see(12_000, Some(&seen(0, 10)), None);
        assert!(load.window().is_err(), "the load has restarted");
    }

    #[test]
    fn transfers_that_a_backlog_or_a_stall_kept_from_being_sent_may_all_be_slow() {
        let seen = |quick, not_sent, throttled| {
            let mut latencies = LatencyHistogram::default();
            latencies.record(10_000, quick);
            LoadObserved { latencies, not_sent, throttled, ..LoadObserved::default() }
        };
        let mut load = LoadSeen::default();
        for (silent_ms, not_sent) in [(0, 0), (200, 500), (0, 500), (900, 520), (0, 520), (2_000, 523)] {
            let seen = seen(not_sent.min(70), not_sent, not_sent.min(7));
            load.see_silence(silent_ms, Some(&seen), false);
            load.see(0, Some(&seen), None);
        }
        load.see_silence(2_100, Some(&seen(70, 999, 7)), true);
        let window = load.window().unwrap();
        assert_eq!([100, 800, 2_050, 3_000].map(|slow_ms| window.avoided(slow_ms)), [530, 30, 10, 7]);
        assert!(window.worst_latency_ms(0.7, 29).is_some() && window.worst_latency_ms(0.7, 31).is_none());
    }

    #[test]
    fn transfers_that_wait_at_the_end_count_and_later_ones_do_not() {
        let spread = |all: &[(u64, u64)]| {
            let mut spread = LatencyHistogram::default();
            for (ms, count) in all {
                spread.record(ms * 1_000, *count);
            }
            spread
        };
        let seen = |latencies: &[(u64, u64)], waiting: &[(u64, u64)]| LoadObserved {
            latencies: spread(latencies),
            waiting: spread(waiting),
            ..LoadObserved::default()
        };
        let mut load = LoadSeen::default();
        load.see(0, Some(&seen(&[], &[])), None);
        load.see(10_000, Some(&seen(&[(100, 10)], &[(500, 10)])), None);
        load.see(12_000, Some(&seen(&[(100, 90), (2_400, 4)], &[(2_500, 6), (50, 3)])), Some(10_000));
        assert!(load.is_settled(1_000) && !load.is_settled(4_000));
        let window = load.window().unwrap();
        assert_eq!((window.measured(), window.waiting), (20, 6));
        assert!(window.latency_ms(0.9).unwrap() >= 2_500.0);
    }
}
