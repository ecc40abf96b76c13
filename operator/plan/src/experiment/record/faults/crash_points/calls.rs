//! The disk calls in the evidence of a crash point, and the sentences about them.

use std::fmt;

use netsplit_spec::{CallKind, CrashPhase, CrashPoint, MAIN_PROCESS, format_duration};
use serde::{Deserialize, Serialize};

use super::End;
use crate::experiment::PointObserved;

/// How many of the earlier calls a sentence names.
const EARLIER_IN_TEXT: usize = 3;

/// A call that changes a node's folder. Its paths are relative to that folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DiskCall {
    /// The name of the sidecar that made the call, or `node`.
    pub process: String,
    pub call: CallKind,
    pub path: String,
    /// The new name in a rename.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

impl fmt::Display for DiskCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The node chooses the names, so they may contain control characters.
        let shown = |path: &str| path.replace(char::is_control, "?");
        let to = self.to.as_deref().map_or_default(|to| format!(" -> {}", shown(to)));
        write!(f, "`{} {}{to}`", self.call.as_str(), shown(&self.path))?;
        if self.process == MAIN_PROCESS { Ok(()) } else { write!(f, " by `{}`", self.process) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallTally {
    #[serde(flatten)]
    pub call: DiskCall,
    pub count: u64,
}

impl fmt::Display for CallTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.call.fmt(f)?;
        if self.count == 1 { Ok(()) } else { write!(f, " ({} times)", self.count) }
    }
}

/// The call at which a fault found its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub fault: String,
    pub node: String,
    pub phase: CrashPhase,
    /// The call that never happened.
    pub before: DiskCall,
    /// The last calls that did happen, oldest first.
    pub earlier: Vec<CallTally>,
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} crashed before {}", self.node, self.before)?;
        self.phase.noun().map_or(Ok(()), |noun| write!(f, " in its {noun}"))?;
        let earlier = &self.earlier[self.earlier.len().saturating_sub(EARLIER_IN_TEXT)..];
        if earlier.is_empty() { Ok(()) } else { write!(f, ", after {}", joined(earlier, ", then ")) }
    }
}

fn joined(calls: &[CallTally], separator: &str) -> String {
    calls.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// Describes a point that has not come.
pub(super) fn miss(node: &str, point: &CrashPoint, end: End, seen: &PointObserved) -> String {
    let until = match end {
        End::Time => {
            format!("within {}", format_duration(point.within()))
        }
        End::Phase if point.phase == CrashPhase::Shutdown => format!("before {node} had exited"),
        End::Phase => format!("before {node} had a new block"),
    };
    let instead = match seen.calls {
        _ if seen.similar.is_empty() => format!("{node} has changed nothing in its folder in that time"),
        0 => format!("{node} made these similar calls: {}", joined(&seen.similar, ", ")),
        calls => format!("{node} made only {calls} of them"),
    };
    format!(
        "waited for {point}, which did not come {until}: {instead}; `netsplit crash-points` lists all calls"
    )
}
