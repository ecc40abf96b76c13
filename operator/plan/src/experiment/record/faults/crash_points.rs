//! Follows the faults that wait for a disk call.
//!
//! When its trigger comes, a point is *armed*, and the caller has the node's listeners count calls. Once they confirm
//! that, the lead-in brings the node into the point's phase. The listeners hold the call, which starts the fault. The
//! fault is proven only once they report that the node's processes have died without another change.
//!
//! A point whose time or phase is over is *closed*. It counts as missed only when the listeners confirm that, because a
//! report of the call may be on its way.

mod calls;

use netsplit_spec::{CrashPhase, CrashPoint, Milestone, NodeIndex};
use serde::{Deserialize, Serialize};

pub use self::calls::{CallTally, Crash, DiskCall};
use crate::experiment::{
    FaultState, Observed, Problem, Reason, TimelineKind,
    limits::{PROOF_MS, PULL_MS},
    log::{Log, seconds},
    record::{Recorded, step::Input},
};

/// How far the listeners of a node have come with a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PointStage {
    /// The machine or the node has no listener that could count.
    Unsupported,
    /// The point is for a first start, but the node had changed its folder already.
    Late,
    /// The lease has ended, so that calls were missed or released.
    Lapsed,
    Counting,
    Held,
    /// The point's processes are gone, and have changed nothing since the call.
    Crashed,
    Closed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointObserved {
    pub stage: PointStage,
    /// The number of matching calls so far.
    pub calls: u64,
    pub held: Option<DiskCall>,
    pub earlier: Vec<CallTally>,
    pub similar: Vec<CallTally>,
}

/// A point that the caller has to keep armed, under a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArmedPoint<'a> {
    /// The index of the fault, which is also the key in [`Observed::points`].
    pub fault: usize,
    pub node: NodeIndex,
    pub process: Option<&'a str>,
    pub point: &'a CrashPoint,
    pub is_closed: bool,
}

/// Why a point was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum End {
    Time,
    Phase,
}

/// The state of a point from the moment at which it is armed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Arming {
    /// When the listeners were first seen to have the point.
    confirmed_at_ms: Option<u64>,
    /// How long the run has waited for the listeners to confirm the point or its end.
    waited_ms: u64,
    end: Option<End>,
    crash: Option<Box<Crash>>,
    /// Whether the listeners have reported [`PointStage::Crashed`], after which the point is disarmed.
    has_crashed: bool,
}

impl FaultState {
    pub(crate) fn point(&self) -> Option<(NodeIndex, &CrashPoint)> {
        Some((*self.plan.effect.kind().nodes().first()?, self.plan.effect.crash_point()?))
    }

    /// Returns whether the fault has held a call of this node, and its heal has not begun.
    pub(crate) fn holds_call_of(&self, node: NodeIndex) -> bool {
        self.point().is_some_and(|(own, _)| own == node)
            && self.has_held_call()
            && self.heal_requested_at_ms.is_none()
    }

    /// Returns whether the listeners have confirmed the fault's point.
    pub(crate) fn is_counting(&self) -> bool {
        self.arming.as_ref().is_some_and(|arming| arming.confirmed_at_ms.is_some())
    }

    pub(crate) fn has_held_call(&self) -> bool {
        self.arming.as_ref().is_some_and(|arming| arming.crash.is_some())
    }

    pub fn is_in_first_start(&self) -> bool {
        self.point().is_some_and(|(_, point)| point.phase == CrashPhase::FirstStart)
    }

    /// Returns whether the fault has a point at which its processes are not known to have died.
    pub fn awaits_crash(&self) -> bool {
        self.point().is_some() && self.arming.as_ref().is_none_or(|arming| !arming.has_crashed)
    }
}

impl Recorded {
    pub fn armed_points(&self, is_ending: bool) -> impl Iterator<Item = ArmedPoint<'_>> {
        // A run that is ending still has to kill what it holds, if it has begun to.
        let is_needed =
            move |fault: &FaultState| fault.awaits_crash() && (!is_ending || fault.is_outstanding());
        self.faults.iter().enumerate().filter(move |(_, fault)| is_needed(fault)).filter_map(|(n, fault)| {
            let (node, point) = fault.point()?;
            let is_closed = fault.arming.as_ref()?.end.is_some();
            Some(ArmedPoint { fault: n, node, process: fault.plan.effect.single_process(), point, is_closed })
        })
    }

    /// Returns the calls at which nodes have died, in the order of their faults.
    pub fn crashes(&self) -> impl Iterator<Item = &Crash> {
        self.faults
            .iter()
            .filter_map(|fault| fault.arming.as_ref().filter(|it| it.has_crashed)?.crash.as_deref())
    }

    /// Returns the fault whose point the trigger of this fault arms.
    pub fn armed_by(&self, n: usize) -> Option<usize> {
        let opening = |crash: usize| Some(self.faults.get(crash)?.point()?.1.opening(crash));
        [n, n + 1].into_iter().find(|crash| opening(*crash) == Some(n))
    }

    /// Returns whether the fault's point is armed, or that of the crash which it leads in.
    pub(crate) fn is_armed(&self, n: usize) -> bool {
        self.faults[self.armed_by(n).unwrap_or(n)].arming.is_some()
    }

    /// Returns whether the fault still waits for its own trigger.
    pub(crate) fn awaits_trigger(&self, n: usize) -> bool {
        match self.armed_by(n) {
            Some(crash) => self.faults[crash].arming.is_none(),
            None => self.faults[n].requested_at_ms.is_none() && self.faults[n].point().is_none(),
        }
    }

    /// Records what the listeners report, and returns the problems that make the run Invalid.
    pub(crate) fn see_points(&mut self, log: &mut Log, input: Input<'_>) -> Vec<Problem> {
        let Input { observed, watched_ms, is_ending } = input;
        let armed: Vec<usize> = self.armed_points(is_ending).map(|armed| armed.fault).collect();
        let see = |n: usize| {
            let mut arming = self.faults[n].arming.take()?;
            let problem = self.see_point(n, &mut arming, log, watched_ms, observed);
            self.faults[n].arming = Some(arming);
            let id = &self.faults[n].plan.id;
            problem.map(|problem| problem.reworded(|text| format!("fault `{id}` {text}")).of_fault(id))
        };
        armed.into_iter().filter_map(see).collect()
    }

    fn see_point(
        &self,
        n: usize,
        arming: &mut Arming,
        log: &mut Log,
        watched_ms: u64,
        observed: &Observed,
    ) -> Option<Problem> {
        let fault = &self.faults[n];
        let (node, point) = fault.point()?;
        let name = self.nodes.name(node);
        let problem = |reason, text: String| Some(Problem::new(reason, text).on_nodes([name]));
        let seen = observed.points.get(&n);
        let is_waiting = seen.is_none_or(|seen| seen.stage == PointStage::Counting && arming.end.is_some());
        arming.waited_ms = if is_waiting { arming.waited_ms + watched_ms } else { 0 };
        // A new pod may have to pull its image first.
        if !self.nodes.list[node].was_up && log.now_ms < self.started_ms + PULL_MS {
            arming.waited_ms = 0;
        }
        if arming.waited_ms > PROOF_MS {
            let text = format!("got no report from the listener of {name} within {}", seconds(PROOF_MS));
            return problem(Reason::FaultNotApplied, text);
        }
        let seen = seen?;
        match seen.stage {
            PointStage::Unsupported => {
                let text = format!(
                    "needs a listener, but the machine of {name} does not support `spec.interpose.disk`"
                );
                return problem(Reason::FaultNotApplied, text);
            }
            PointStage::Late => {
                let text = format!(
                    "is for the first start, but {name} has started already: run it on a new testnet"
                );
                return problem(Reason::FaultNotApplied, text);
            }
            PointStage::Lapsed => {
                let text =
                    format!("was not as configured: the lease of its crash point ended, and {name} went on");
                return problem(Reason::FaultViolated, text);
            }
            PointStage::Closed => {
                return problem(Reason::FaultNotApplied, calls::miss(name, point, arming.end?, seen));
            }
            PointStage::Counting | PointStage::Held | PointStage::Crashed => {}
        }
        if arming.confirmed_at_ms.is_none() {
            arming.confirmed_at_ms = Some(log.now_ms);
            log.note(TimelineKind::Note, format!("{} is armed on {name}: before {point}", fault.plan.id));
        }
        if let (None, Some(call)) = (&arming.crash, &seen.held) {
            let crash = Crash {
                fault: fault.plan.id.clone(),
                node: name.to_owned(),
                phase: point.phase,
                before: call.clone(),
                earlier: seen.earlier.clone(),
            };
            log.note(TimelineKind::Note, format!("{} begins: {name} is held before {call}", fault.plan.id));
            arming.crash = Some(Box::new(crash));
        }
        if seen.stage == PointStage::Crashed && arming.crash.is_some() {
            // A process that shuts down need not wait for the thread that is held, and leaves the same files.
            if fault.requested_at_ms.is_none() && point.phase != CrashPhase::Shutdown {
                return problem(
                    Reason::FaultNotApplied,
                    format!("held its call, but {name} ended before the crash"),
                );
            }
            arming.has_crashed = true;
        }
        if arming.crash.is_none() && arming.end.is_none() {
            arming.end = self.end_of_point(n, arming.confirmed_at_ms?, log.now_ms, observed);
        }
        None
    }

    fn end_of_point(&self, n: usize, confirmed_ms: u64, now_ms: u64, observed: &Observed) -> Option<End> {
        let (node, point) = self.faults[n].point()?;
        let lead_in = point.opening(n);
        let (began_ms, is_over) = match point.phase {
            CrashPhase::Running => (confirmed_ms, false),
            CrashPhase::FirstStart => (confirmed_ms, self.head_of(node, observed) > 0),
            CrashPhase::Shutdown => (confirmed_ms, self.faults[lead_in].applied_at_ms.is_some()),
            CrashPhase::Start | CrashPhase::Join => (
                self.faults[lead_in].healed_at_ms?,
                self.recoveries.reached_at_ms(lead_in, Milestone::Progress).is_some(),
            ),
        };
        let within_ms = point.within().as_millis() as u64;
        if is_over { Some(End::Phase) } else { (now_ms > began_ms + within_ms).then_some(End::Time) }
    }

    /// Returns whether this node has been crashed in its first start.
    pub(crate) fn has_crashed_first_start(&self, name: &str) -> bool {
        self.crashes().any(|crash| crash.phase == CrashPhase::FirstStart && crash.node == name)
    }
}
