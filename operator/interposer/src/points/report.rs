//! What a listener reports about crash points, as a part of its [`Status`](crate::protocol::Status).

use serde::{Deserialize, Serialize};

use super::{CallKind, Phase};

/// How far a point has come. A node with several listeners is at the lowest of their stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// The point is for a first start, but the node had changed its folder already.
    Late,
    /// The lease has ended, so that calls were missed or released.
    Lapsed,
    Counting,
    /// The call has come. It waits, as does every later change by the point's processes.
    Held,
    /// Those processes are gone, and have changed nothing since the call.
    Crashed,
    /// The counting is over, and the call has not come.
    Closed,
}

/// A call that changes the node's folder. Its paths are relative to that folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskCall {
    /// The name of the node's own process, or of a sidecar.
    pub process: String,
    pub kind: CallKind,
    pub path: String,
    /// The new name in a rename.
    pub to: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub call: DiskCall,
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointReport {
    pub id: u64,
    pub stage: Stage,
    /// The number of matching calls so far.
    pub calls: u64,
    pub held: Option<DiskCall>,
    /// The calls just before the held one, oldest first.
    pub earlier: Vec<Tally>,
    /// For a closed point, the calls that came closest, with patterns as their paths.
    pub similar: Vec<Tally>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reports {
    pub points: Vec<PointReport>,
    /// The calls of a [`Survey`](super::Survey), with patterns as their paths.
    pub survey: Vec<(Phase, Tally)>,
    /// The number of calls for which `survey` had no room.
    pub unlisted: u64,
}

impl Reports {
    /// Adds what another listener of the same node reports. The listeners count their calls together.
    pub fn merge(&mut self, other: Self) {
        for theirs in other.points {
            let Some(own) = self.points.iter_mut().find(|own| own.id == theirs.id) else { continue };
            own.stage = own.stage.min(theirs.stage);
            own.calls = own.calls.max(theirs.calls);
            own.held = own.held.take().or(theirs.held);
            own.earlier.extend(theirs.earlier);
            own.similar.extend(theirs.similar);
        }
        self.survey.extend(other.survey);
        self.unlisted += other.unlisted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_crashed_only_when_the_processes_of_all_its_listeners_are_gone() {
        let merged = |stages: [Stage; 2]| {
            let [mut own, other] = stages.map(|stage| {
                let point = PointReport {
                    id: 1,
                    stage,
                    calls: 0,
                    held: None,
                    earlier: Vec::new(),
                    similar: Vec::new(),
                };
                Reports { points: vec![point], ..Reports::default() }
            });
            own.merge(other);
            own.points[0].stage
        };
        assert_eq!(merged([Stage::Crashed, Stage::Held]), Stage::Held);
        assert_eq!(merged([Stage::Closed, Stage::Held]), Stage::Held);
        assert_eq!(merged([Stage::Crashed, Stage::Lapsed]), Stage::Lapsed);
    }
}
