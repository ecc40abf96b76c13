//! Tracks the faults that began during the run but do not belong to it, such as manual faults. A fault that
//! was already in force is one of the conditions under which the baseline has shown the chain to work.

use serde::{Deserialize, Serialize};

use crate::experiment::{
    OtherFault, TimelineKind,
    log::Log,
    record::{nodes::Nodes, step::Arrival},
    span::Span,
};

/// The maximum number of faults that are kept. Any further fault extends the time of the last one, which errs
/// towards Invalid.
const MAX_OTHERS: usize = 64;
/// How long a manual restart counts as being in force. The node has to start and to find its peers.
const RESTART_MS: u64 = 2_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Others(Vec<Other>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Other {
    description: String,
    span: Span,
}

impl Others {
    pub fn see(&mut self, log: &mut Log, started_ms: u64, faults: &[OtherFault]) {
        for fault in faults.iter().filter(|fault| fault.applied_at_ms >= started_ms) {
            let span = Span::new(fault.applied_at_ms, fault.healed_at_ms.unwrap_or(log.now_ms));
            let is_same =
                |known: &Other| known.span.from_ms == span.from_ms && known.description == fault.description;
            let place =
                self.0.iter().position(is_same).or((self.0.len() == MAX_OTHERS).then_some(MAX_OTHERS - 1));
            if let Some(place) = place {
                let known = &mut self.0[place].span;
                known.to_ms = known.to_ms.max(span.to_ms);
            } else {
                log.note(
                    TimelineKind::Note,
                    format!("a fault from outside this run began: {}", fault.description),
                );
                self.0.push(Other { description: fault.description.clone(), span });
            }
        }
    }

    /// Records manual restarts as faults, even if they were over between two steps.
    pub fn see_restarts(&mut self, log: &mut Log, nodes: &Nodes, arrival: &Arrival<'_>) {
        for seen in arrival.input.observed.nodes.iter().filter(|seen| seen.restarts_by_hand > 0) {
            if nodes.list.iter().any(|node| node.name == seen.name && node.is_restarted_manually(seen)) {
                let restart = OtherFault {
                    description: format!("restart {}", seen.name),
                    applied_at_ms: log.now_ms,
                    healed_at_ms: Some(log.now_ms + RESTART_MS),
                    ..OtherFault::default()
                };
                self.see(log, 0, &[restart]);
            }
        }
    }

    /// Describes the faults from before the run that are still in force. They are conditions of the run that
    /// its files do not mention, so a repeat of the run would not have them.
    pub fn earlier(started_ms: u64, faults: &[OtherFault]) -> impl Iterator<Item = String> {
        faults
            .iter()
            .filter(move |fault| fault.applied_at_ms < started_ms && fault.healed_at_ms.is_none())
            .map(|fault| format!("a fault from before this run is in force: {}", fault.description))
    }

    /// Returns the latest time at which one of these faults was in force.
    pub fn last_end_ms(&self) -> Option<u64> {
        self.0.iter().map(|other| other.span.to_ms).max()
    }

    /// Returns the description of the first fault that was in force during some part of `span`.
    pub fn during(&self, span: Span) -> Option<&str> {
        self.0.iter().find(|other| other.span.overlaps(span)).map(|other| other.description.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_of_one_description_keep_their_own_times_and_the_list_is_bounded() {
        let fault = |n: u64| OtherFault {
            description: "cut".to_owned(),
            applied_at_ms: n * 1_000,
            healed_at_ms: Some(n * 1_000 + 100),
            ..OtherFault::default()
        };
        let mut others = Others::default();
        others.see(&mut Log::new(200_000), 0, &(0..100).map(fault).collect::<Vec<_>>());
        assert_eq!(others.0.len(), MAX_OTHERS);
        let was_in_force = |at_ms| others.during(Span::new(at_ms, at_ms)).is_some();
        assert_eq!([500, 1_050, 98_500, 99_500].map(was_in_force), [false, true, true, false]);
    }
}
