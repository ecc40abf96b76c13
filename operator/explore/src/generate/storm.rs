//! Draws a storm: a series of short faults on the same nodes, each of which waits for the one before it.

use std::time::Duration;

use netsplit_spec::{Fault, FaultKind, Milestone};
use rand::{RngExt as _, seq::IndexedRandom as _};
use rand_chacha::ChaCha8Rng;

use super::{actions::Actions, timing::time};
use crate::Kind;

/// The range of a storm's planned duration. A testnet that is slow to start gets longer storms.
const SHORTEST: Duration = Duration::from_secs(25);
const LONGEST: Duration = Duration::from_secs(90);
const FEWEST_FAULTS: u128 = 4;
const MOST_FAULTS: u128 = 24;

/// The moment in a node's life at which a fault hits it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The node has a new block.
    Progress,
    /// The node's process runs, but does not answer yet.
    Start,
    /// The node answers, but has no new block yet.
    Recovery,
    Shutdown,
}

pub(super) fn draw(actions: Actions<'_>, kind: Kind, random: &mut ChaCha8Rng) -> Vec<Fault> {
    let Actions { limits, timing } = actions;
    // With an aim, the fault never follows the leader, so each fault awaits the nodes that it is about to hit.
    let aim = limits.honest.choose(random);
    let mut what = actions.draw(kind, aim, random);
    let mut lasts = if kind.is_of_one_process() { timing.shortest_for_a_process } else { timing.shortest };
    let mut rare_moments = Vec::new();
    // A crash has to hit the right moment to reveal a bug, and each killed node is one more chance.
    if let FaultKind::Kill { kill: nodes } | FaultKind::PowerOff { power_off: nodes, .. } = &mut what {
        // Fewer nodes are likelier, because the chain takes no load while its quorum is down.
        let first = actions.any_number(None, random);
        *nodes = std::cmp::min_by_key(first, actions.any_number(None, random), Vec::len);
        lasts = timing.downtime;
        rare_moments = vec![Moment::Start, Moment::Recovery];
    }
    if kind == Kind::Kill && limits.kinds.contains(&Kind::Restart) {
        rare_moments.push(Moment::Shutdown);
    }
    // A miner has new blocks even before it has found its peers, and times without peers would add up to a split.
    let least_rest = timing.window.unwrap_or_default();
    let spread = timing.block_time.max(Duration::from_secs(1));
    let cycle = lasts + timing.comeback + least_rest + spread / 2;
    let most = ((timing.setup * 2).clamp(SHORTEST, LONGEST).as_millis() / cycle.as_millis()).min(MOST_FAULTS);
    let count = random.random_range(most / 2..=most).max(FEWEST_FAULTS);

    let name = |number: u128| Some(format!("hit-{number}"));
    let mut faults = vec![Fault { name: name(1), ..Fault::timed(timing.baseline, lasts, what.clone()) }];
    let mut previous = None;
    for number in 2..=count {
        // An early kill can cure a node that hangs in its start. The first kill and each early one are therefore
        // followed by a wait for progress.
        let is_rare = previous == Some(Moment::Progress) && random.random_ratio(2, 5);
        let moment = rare_moments.choose(random).copied().filter(|_| is_rare).unwrap_or(Moment::Progress);
        let (awaits, waits) = match moment {
            Moment::Progress | Moment::Shutdown => {
                (Some(Milestone::Progress), least_rest..=least_rest + spread)
            }
            Moment::Start => (None, Duration::ZERO..=timing.start),
            Moment::Recovery => {
                (Some(Milestone::Answer), Duration::ZERO..=timing.comeback.saturating_sub(timing.start) / 2)
            }
        };
        let mut fault = Fault {
            name: name(number),
            after: name(number - 1),
            awaits,
            wait: Some(time(waits, random)).filter(|wait| !wait.is_zero()),
            ..Fault::timed(Duration::ZERO, lasts, what.clone())
        };
        if let (Moment::Shutdown, FaultKind::Kill { kill }) = (moment, &what) {
            fault.kind = FaultKind::Restart { restart: kill.clone() };
            fault.kill_after = Some(Duration::from_millis(2 << random.random_range(0..9)));
        }
        faults.push(fault);
        previous = Some(moment);
    }
    faults
}
