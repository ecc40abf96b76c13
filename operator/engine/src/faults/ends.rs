//! Calculates when faults end by themselves if no process heals them.

use std::time::Duration;

use netsplit_backend::Ends;
use tokio::time::Instant;

use super::Fault;

/// A fault ends by itself this long after its planned end. Normally it is healed before that, and its heal is
/// proven.
const GRACE: Duration = Duration::from_secs(1);

/// Returns when the active faults end by themselves. All faults of one node share a lease, as do all faults
/// that shape links. A shared lease ends with the last of its faults.
pub(super) fn ends(active: &[Fault]) -> Ends {
    let mut ends = Ends::default();
    for fault in active.iter().filter(|fault| fault.effect.cut().is_some()) {
        ends.cuts.extend(last_end([fault]).map(|end| (fault.id.clone(), end)));
    }
    ends.links = last_end(active.iter().filter(|fault| fault.effect.link().is_some()));
    for node in active.iter().flat_map(Fault::nodes) {
        let end = last_end(active.iter().filter(|fault| fault.nodes().contains(node)));
        ends.nodes.extend(end.map(|end| (node.clone(), end)));
    }
    ends
}

/// Returns the latest end of these faults, or `None` if one of them has no end. A fault has no end before it
/// is applied, because its duration counts from then.
fn last_end<'a>(faults: impl IntoIterator<Item = &'a Fault>) -> Option<std::time::Instant> {
    let end = |fault: &Fault| fault.applied_at_ms.and(fault.until).map(|(at, _)| (at + GRACE).into_std());
    faults.into_iter().map(end).collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// Returns when all parts of a fault have ended by themselves.
pub(super) fn end_of(fault: &Fault, ends: &Ends) -> Option<Instant> {
    let end = if fault.effect.cut().is_some() {
        ends.cuts.get(&fault.id).copied()
    } else if fault.effect.link().is_some() {
        ends.links
    } else {
        let of_nodes: Option<Vec<_>> =
            fault.nodes().iter().map(|node| ends.nodes.get(node).copied()).collect();
        of_nodes?.into_iter().max()
    };
    end.map(Instant::from_std)
}
