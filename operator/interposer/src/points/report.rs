//! What a listener reports about crash points, as lines of its [`Status`](crate::protocol::Status).

use std::{fmt, io};

use super::{CallKind, Phase, words};
use crate::protocol::{escape, parse, unescape_text};

words! {
    /// How far a point has come. A node with several listeners is at the lowest of their stages.
    Stage {
        /// The point is for a first start, but the node had changed its folder already.
        Late = "late",
        /// The lease has ended, so that calls were missed or released.
        Lapsed = "lapsed",
        Counting = "counting",
        /// The call has come. It waits, as does every later change by the point's processes.
        Held = "held",
        /// Those processes are gone, and have changed nothing since the call.
        Crashed = "crashed",
        /// The counting is over, and the call has not come.
        Closed = "closed",
    }
}

/// A call that changes the node's folder. Its paths are relative to that folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DiskCall {
    /// The name of the node's own process, or of a sidecar.
    pub process: String,
    pub kind: CallKind,
    pub path: String,
    /// The new name in a rename.
    pub to: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    pub call: DiskCall,
    pub count: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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

    /// Adds the words of one line, and returns `false` if they are unknown.
    pub(crate) fn read_line(&mut self, words: &[&str]) -> io::Result<bool> {
        match (words, self.points.last_mut()) {
            (["point", id, stage, calls], _) => self.points.push(PointReport {
                id: parse(id)?,
                stage: parse(stage)?,
                calls: parse(calls)?,
                held: None,
                earlier: Vec::new(),
                similar: Vec::new(),
            }),
            (&["held", process, kind, path, to], Some(point)) => {
                point.held = Some(read_call([process, kind, path, to])?);
            }
            (&[list @ ("earlier" | "similar"), count, process, kind, path, to], Some(point)) => {
                let list = if list == "earlier" { &mut point.earlier } else { &mut point.similar };
                list.push(Tally { call: read_call([process, kind, path, to])?, count: parse(count)? });
            }
            (&["seen", phase, count, process, kind, path, to], _) => {
                let tally = Tally { call: read_call([process, kind, path, to])?, count: parse(count)? };
                self.survey.push((parse(phase)?, tally));
            }
            (["unlisted", count], _) => self.unlisted = parse(count)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn read_call([process, kind, path, to]: [&str; 4]) -> io::Result<DiskCall> {
    Ok(DiskCall {
        process: unescape_text(process)?,
        kind: parse(kind)?,
        path: unescape_text(path)?,
        to: Some(unescape_text(to)?).filter(|to| !to.is_empty()),
    })
}

/// Returns the four words of [`read_call`].
fn written(DiskCall { process, kind, path, to }: &DiskCall) -> String {
    format!("{} {kind} {} {}", escape(process), escape(path), escape(&to.as_deref().unwrap_or_default()))
}

impl fmt::Display for Reports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for PointReport { id, stage, calls, held, earlier, similar } in &self.points {
            writeln!(f, "point {id} {stage} {calls}")?;
            held.iter().try_for_each(|call| writeln!(f, "held {}", written(call)))?;
            for (word, list) in [("earlier", earlier), ("similar", similar)] {
                list.iter()
                    .try_for_each(|Tally { call, count }| writeln!(f, "{word} {count} {}", written(call)))?;
            }
        }
        for (phase, Tally { call, count }) in &self.survey {
            writeln!(f, "seen {phase} {count} {}", written(call))?;
        }
        if self.unlisted > 0 {
            writeln!(f, "unlisted {}", self.unlisted)?;
        }
        Ok(())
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
