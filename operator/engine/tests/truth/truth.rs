//! Which verdicts are right, by the model's history.

use std::collections::BTreeMap;

use crate::{
    Played,
    chain::{History, Transfer, can_go_on},
    world::{
        BASELINE_MS, BLOCK_MS, Defect, Expect, LATENCY_MS, NODES, PROGRESS_MS, RECOVER_MS, SETTLE_MS,
        STALL_MS, STEP_MS, What, World,
    },
};

/// Within this of a limit, either verdict is right.
const SLACK_MS: i64 = STEP_MS.cast_signed();
/// A node that lacks a final block for so long no longer follows the chain.
const STOPPED_MS: u64 = 10_000;

#[derive(Debug)]
pub struct Truth {
    /// What has surely happened that no run may pass with.
    pub must_not_pass: Vec<String>,
    pub may_fail: bool,
    /// The evidence was not whole, or a fault was not sound.
    pub may_be_invalid: bool,
}

struct Past<'a> {
    world: &'a World,
    history: &'a History,
    /// When the baseline ended.
    from_ms: u64,
    /// By height, when the first node finalized it.
    firsts: BTreeMap<u64, u64>,
}

impl Truth {
    /// Of the judge's state it reads only when the run began.
    pub fn of(world: &World, played: &Played) -> Self {
        let history = &played.history;
        let zero_ms = played.state.zero_ms().map_or(0, |zero_ms| zero_ms - played.epoch_ms);
        let mut firsts: BTreeMap<u64, u64> = BTreeMap::new();
        for (height, at_ms) in history.finals.iter().flatten() {
            firsts
                .entry(*height)
                .and_modify(|first_ms| *first_ms = (*first_ms).min(*at_ms))
                .or_insert(*at_ms);
        }
        let past = Past { world, history, from_ms: zero_ms + BASELINE_MS, firsts };
        let violated = |slack_ms| {
            let past = &past;
            world.expect.iter().filter(move |expect| past.is_violated(**expect, slack_ms))
        };
        let mut must_not_pass: Vec<String> = violated(SLACK_MS).map(|expect| format!("{expect:?}")).collect();
        let settled_ms = history.healed_ms.iter().flatten().max().unwrap_or(&past.from_ms) + SETTLE_MS;
        let expects_following =
            world.expect.iter().any(|expect| matches!(expect, Expect::Progress | Expect::Recover(_)));
        let has_stopped_node =
            past.has_stuck_node_without_block_from(history.end_ms.saturating_sub(STOPPED_MS));
        let facts = [
            (
                past.has_stuck_node_without_block_from(settled_ms - 2 * STEP_MS),
                "a node never got a block that was final before the end",
            ),
            (history.crashed_ms.is_some(), "a node has crashed"),
            (past.has_forked(), "the chain has forked"),
            (past.has_forked_under_faults(), "the chain has forked while faults were in force"),
            (history.has_leaked, "a split has leaked"),
            (past.has_void_stall(), "other faults left the chain no time for a block"),
        ];
        must_not_pass.extend(facts.iter().filter(|(holds, _)| *holds).map(|(_, fact)| (*fact).to_owned()));
        let mut truth = Self {
            must_not_pass,
            may_fail: violated(-SLACK_MS).next().is_some()
                || (expects_following && has_stopped_node)
                || history.crashed_ms.is_some()
                || past.has_forked(),
            may_be_invalid: past.lacks_evidence()
                || history.has_leaked
                || past.has_void_fault()
                || past.has_crashed_at_its_fault(),
        };
        if let Some(check) = &world.check {
            check.add_to(&mut truth, world, settled_ms, history.end_ms);
        }
        truth
    }
}

impl Past<'_> {
    /// By more than the slack; a negative one counts what is nearly a violation.
    fn is_violated(&self, expect: Expect, slack_ms: i64) -> bool {
        let limit = |limit_ms: u64| limit_ms.saturating_add_signed(slack_ms);
        match expect {
            Expect::Agreement => self.has_forked(),
            Expect::Progress => self.has_paused(limit(PROGRESS_MS)),
            Expect::Stall(fault) => {
                let Some(applied_ms) = self.history.applied_ms[fault] else { return false };
                let healed_ms = self.history.healed_ms[fault].unwrap_or(self.history.end_ms);
                let is_late =
                    |at_ms: &u64| *at_ms > applied_ms + limit(STALL_MS) && limit(*at_ms) < healed_ms;
                self.firsts.values().any(is_late)
            }
            Expect::Latency => {
                let is_slow = |transfer: &&Transfer| self.took_ms(transfer) > limit(LATENCY_MS);
                if slack_ms < 0 {
                    return self.history.transfers.iter().any(|transfer| is_slow(&transfer));
                }
                // The run measures from the end of its baseline, at least until it has settled.
                let until_ms =
                    self.history.healed_ms.iter().flatten().max().unwrap_or(&self.from_ms) + SETTLE_MS;
                let is_measured =
                    |transfer: &&Transfer| (self.from_ms..until_ms).contains(&transfer.taken_ms);
                let slow = self.history.transfers.iter().filter(is_measured).filter(is_slow).count();
                slow * 10 > self.history.transfers.len()
            }
            Expect::Recover(fault) => {
                (0..NODES).any(|node| self.has_not_recovered(fault, node, limit(RECOVER_MS)))
            }
        }
    }

    fn has_paused(&self, longer_than_ms: u64) -> bool {
        let times: Vec<u64> = self.firsts.values().copied().chain([self.history.end_ms]).collect();
        times.windows(2).any(|pair| pair[1] > self.from_ms && pair[1] - pair[0] > longer_than_ms)
    }

    /// Until it was final on the first node; for ever if it is lost.
    fn took_ms(&self, transfer: &Transfer) -> u64 {
        if matches!(self.world.defect, Some(Defect::LosesTransfers { at_ms }) if at_ms <= transfer.taken_ms) {
            return u64::MAX;
        }
        let final_ms = transfer.height.and_then(|height| self.firsts.get(&height));
        final_ms.unwrap_or(&self.history.end_ms).saturating_sub(transfer.taken_ms)
    }

    /// It had no new block, though the times in which no fault kept it from getting one add up to more than the limit.
    fn has_not_recovered(&self, fault: usize, node: usize, limit_ms: u64) -> bool {
        let Some(healed_ms) = self.history.healed_ms[fault] else { return false };
        let before =
            self.firsts.iter().filter(|(_, at_ms)| **at_ms < healed_ms).map(|(height, _)| *height).max();
        let back = self.history.finals[node].iter().find(|(height, _)| Some(*height) > before);
        let mut free_ms = 0;
        for at_ms in
            (healed_ms..=back.map_or(self.history.end_ms, |(_, at_ms)| at_ms + 1)).step_by(STEP_MS as usize)
        {
            if free_ms > limit_ms {
                return true;
            }
            if self.could_go_on(at_ms, None)[node] {
                free_ms += STEP_MS;
            }
        }
        false
    }

    /// Whether a node got stuck without a block that another one had finalized by this time.
    fn has_stuck_node_without_block_from(&self, by_ms: u64) -> bool {
        let Some(Defect::Stuck { node, .. }) = self.world.defect else { return false };
        let own = self.history.finals[node].last().map_or(0, |(height, _)| *height);
        self.firsts.iter().any(|(height, at_ms)| *height > own && *at_ms <= by_ms)
    }

    fn could_go_on(&self, at_ms: u64, except: Option<usize>) -> [bool; NODES] {
        can_go_on(&self.history.in_force(self.world, at_ms, except), |_| false)
    }

    fn has_forked(&self) -> bool {
        let (Some(Defect::Fork { node, .. }), Some((_, from))) = (&self.world.defect, self.history.fork)
        else {
            return false;
        };
        let has_it =
            |node: usize| self.history.finals[node].last().is_some_and(|(height, _)| *height >= from);
        has_it(*node) && (0..NODES).any(|other| other != *node && has_it(other))
    }

    /// Those blocks need not be final yet.
    fn has_forked_under_faults(&self) -> bool {
        let healed_ms = self.history.healed_ms.iter().flatten().max();
        self.history.fork.is_some_and(|(made_ms, _)| Some(&made_ms) < healed_ms)
    }

    /// Something was not watched, or blocks that a verdict needs never came.
    fn lacks_evidence(&self) -> bool {
        let began = |from_ms: u64| from_ms <= self.history.end_ms;
        let misses_blocks = match &self.world.defect {
            Some(Defect::Stuck { at_ms, .. }) => began(*at_ms),
            Some(Defect::Stall(during)) => during.end == u64::MAX && self.world.depth > 0,
            _ => false,
        };
        misses_blocks
            || self.world.takeover.as_ref().is_some_and(|away| began(away.start))
            || self.world.stream_break.as_ref().is_some_and(|it| began(it.during.start))
    }

    /// A node crashed within one step of the fault that was to hold it, which then could not begin.
    fn has_crashed_at_its_fault(&self) -> bool {
        let (Some(Defect::Crash { node, .. }), Some(crashed_ms)) =
            (&self.world.defect, self.history.crashed_ms)
        else {
            return false;
        };
        let mut faults = self.world.faults.iter().zip(&self.history.applied_ms);
        faults.any(|(fault, applied_ms)| {
            let due_ms = self.from_ms - BASELINE_MS + fault.at_ms;
            applied_ms.is_none() && holds(&fault.what, *node) && due_ms.abs_diff(crashed_ms) <= STEP_MS
        })
    }

    /// How long, after the limit of a `stall`, only its own fault can have kept the chain from going on.
    fn time_to_go_on_ms(&self, fault: usize) -> u64 {
        let is_free = |at_ms: &u64| {
            let goes_on = self.could_go_on(*at_ms, Some(fault));
            (0..NODES).any(|node| goes_on[node] && !holds(&self.world.faults[fault].what, node))
        };
        self.during(fault, STALL_MS).filter(is_free).count() as u64 * STEP_MS
    }

    fn has_void_stall(&self) -> bool {
        let is_void = |expect: &Expect| matches!(*expect, Expect::Stall(fault) if self.time_to_go_on_ms(fault) < BLOCK_MS);
        self.world.expect.iter().any(is_void)
    }

    /// Its defect had stopped the chain about five seconds before the fault, or earlier.
    fn had_stopped_before(&self, fault: usize) -> bool {
        let Some(Defect::Stall(stall)) = &self.world.defect else { return false };
        self.history.applied_ms[fault]
            .is_some_and(|at_ms| stall.start + 4_000 <= at_ms && at_ms < stall.end.saturating_add(1_000))
    }

    /// A transfer that falls due at a paused node waits for it, and may then take as long as any other.
    fn hang_may_hide_slow_transfers(&self) -> bool {
        let slowest_ms = self.history.transfers.iter().map(|transfer| self.took_ms(transfer)).max();
        let mut pauses = self.world.faults.iter().filter(|fault| matches!(fault.what, What::Pause(_)));
        pauses.any(|pause| pause.lasts_ms.saturating_add(slowest_ms.unwrap_or(0)) > LATENCY_MS)
    }

    /// A fault on a node that another one held all the time, or an expectation that other faults left nothing
    /// to show.
    fn has_void_fault(&self) -> bool {
        let void_expectation = |expect: &Expect| match *expect {
            Expect::Stall(fault) if self.had_stopped_before(fault) => true,
            // Nodes need a moment until they are seen running again.
            Expect::Stall(fault) => self.time_to_go_on_ms(fault) < 2 * BLOCK_MS + 4 * STEP_MS,
            Expect::Recover(fault) => self.history.healed_ms[fault].is_some_and(|healed_ms| {
                // A fault that begins with the heal may be applied a moment after it.
                let mut window = (healed_ms + STEP_MS..healed_ms + RECOVER_MS).step_by(STEP_MS as usize);
                window.all(|at_ms| !self.could_go_on(at_ms, None).contains(&true))
            }),
            // A held node takes no transfers, which during a stall may have been the slow ones.
            Expect::Latency => {
                let holds_nodes = self.world.faults.iter().any(|fault| !matches!(fault.what, What::Split(_)));
                holds_nodes && self.has_paused(LATENCY_MS - STEP_MS) || self.hang_may_hide_slow_transfers()
            }
            Expect::Progress | Expect::Agreement => false,
        };
        let is_covered = |fault: usize, node: usize| {
            let others = |at_ms| self.history.in_force(self.world, at_ms, Some(fault));
            holds(&self.world.faults[fault].what, node)
                && self.during(fault, 0).all(|at_ms| others(at_ms).iter().any(|what| holds(what, node)))
        };
        self.world.expect.iter().any(void_expectation)
            || (0..self.world.faults.len()).any(|fault| (0..NODES).any(|node| is_covered(fault, node)))
    }

    /// The steps of a fault, from some time after its start.
    fn during(&self, fault: usize, after_ms: u64) -> impl Iterator<Item = u64> {
        let from_ms = self.history.applied_ms[fault].unwrap_or_default() + after_ms;
        (from_ms..self.history.healed_ms[fault].unwrap_or(self.history.end_ms)).step_by(STEP_MS as usize)
    }
}

fn holds(what: &What, node: usize) -> bool {
    matches!(what, What::Kill(held) | What::Pause(held) if held.contains(&node))
}
