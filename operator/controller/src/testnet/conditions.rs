//! Derives a testnet's conditions from what is known about it. Each condition describes the generation in its
//! `observedGeneration`.

use netsplit_backend::first_few;
use netsplit_backend_kubernetes::{AgentStatus, Trouble};
use netsplit_spec::{
    crd::{Condition, ConditionStatus, Progress, TestnetStatus},
    format_duration,
};

use super::{facts::Facts, nodes::Nodes, validate::PAUSED};
use crate::{NO_FIRST_BLOCK, NODES_NOT_LISTENING, by_hand::LOAD_MADE_WAY, context::condition};

const LINKS_SUPPORTED: &str = "LinksSupported";
/// The reasons of `LinksSupported` that are based on reports from link agents.
const BY_AGENTS: [&str; 4] = ["AgentOutdated", "AgentUnable", "ShapingUnsupported", "LinkAgents"];
/// The reasons for not being ready that the cluster may resolve by itself, for example by adding a machine or
/// provisioning a volume. All other reasons need a user's intervention.
pub const TRANSIENT_REASONS: [&str; 8] = [
    "NodesNotReady",
    NODES_NOT_LISTENING,
    NO_FIRST_BLOCK,
    "Unschedulable",
    "VolumePending",
    "PodMissing",
    "PodsUnknown",
    "MachineLost",
];
/// The maximum number of nodes that a message names.
const NAMED: usize = 5;

/// Returns the `Ready` condition. It is never true for a spec that was not applied, even if nodes are
/// running.
pub fn ready(facts: &Facts, nodes: &Nodes<'_>, blocked: Option<&Trouble>) -> Condition {
    let generation = facts.generation;
    match &facts.unapplied {
        Some(why) if generation != facts.newest_generation => {
            return condition("Ready", false, "NotApplied", why.clone(), facts.newest_generation);
        }
        None if generation.is_none() => {
            return condition("Ready", false, "NotApplied", "the spec has not been applied yet", generation);
        }
        _ => {}
    }
    let is_late = blocked.is_some_and(|why| why.reason == TestnetStatus::LATE_FOR_GENESIS);
    match blocked {
        _ if nodes.awaited.is_empty() && !is_late => {
            condition("Ready", true, "NodesReady", ready_message(nodes), generation)
        }
        Some(why) => condition("Ready", false, why.reason, why.message.clone(), generation),
        None => {
            let awaited = first_few(&nodes.awaited, NAMED);
            let message =
                format!("waits for {awaited}: every node must be running, answer and have a final block");
            condition("Ready", false, "NodesNotReady", message, generation)
        }
    }
}

/// Returns the message of a ready testnet. It does not claim that the chain makes progress, because a testnet
/// is also ready while a fault stalls its chain.
fn ready_message(nodes: &Nodes<'_>) -> String {
    let mut exceptions = Vec::new();
    if !nodes.suspended.is_empty() {
        exceptions.push(format!("those suspended by a fault: {}", first_few(&nodes.suspended, NAMED)));
    }
    if !nodes.returning.is_empty() {
        exceptions
            .push(format!("those that are recovering from a fault: {}", first_few(&nodes.returning, NAMED)));
    }
    let mut message = format!("all {} nodes are running, answer and have a final block", nodes.total);
    if !exceptions.is_empty() {
        message = format!("{message}, except {}", exceptions.join(", and "));
    }
    match nodes.still_for {
        Some(time) => format!("{message}; no block has become final for more than {}", format_duration(time)),
        None => message,
    }
}

/// Returns the progress towards the newest spec, and a condition that gives the reason. An obstacle that a
/// user has to remove counts as `Stalled`, even though the testnet starts by itself once the obstacle is
/// gone.
pub fn progress(facts: &Facts, ready: Condition) -> (Progress, Condition) {
    let because =
        |reason, message: &str| condition("Ready", ready.status, reason, message, facts.newest_generation);
    let is_newest = facts.generation == facts.newest_generation;
    if let Some(refusal) = &facts.refused {
        return (refusal.progress(), because(refusal.reason, &refusal.text()));
    }
    if facts.paused && !is_newest {
        let why = format!("the newest spec is not applied until the annotation {PAUSED} is removed");
        return (Progress::Stalled, because("Paused", &why));
    }
    let is_ready = ready.status == ConditionStatus::True;
    if is_ready && !is_newest {
        return (Progress::Reconciling, because("NewSpec", "the newest spec is about to be applied"));
    }
    if is_ready && facts.rolling {
        return (Progress::Reconciling, because("Rolling", "the pods are being replaced, one at a time"));
    }
    let is_unapplied = facts.generation.is_none() && facts.unapplied.is_none();
    let progress = match ready.reason.as_str() {
        _ if is_ready => Progress::Current,
        _ if is_unapplied => Progress::Reconciling,
        reason if TRANSIENT_REASONS.contains(&reason) => Progress::Reconciling,
        _ => Progress::Stalled,
    };
    (progress, Condition { observed_generation: facts.newest_generation, ..ready })
}

/// Returns the generation that another operator applied last. It is read from `LinksSupported`, which always
/// describes the applied generation.
pub fn applied_before(conditions: &[Condition]) -> Option<i64> {
    conditions.iter().find(|condition| condition.type_ == LINKS_SUPPORTED)?.observed_generation
}

/// Returns the condition that says whether links can be cut and shaped. The agents' last report stays valid
/// until all of them are connected again, so the condition does not change while an agent is replaced or
/// looks for a new leader.
pub fn links_supported(facts: &Facts, agents: &[AgentStatus], last: &[Condition]) -> Condition {
    let says = |status, reason, message: String| {
        condition(LINKS_SUPPORTED, status, reason, message, facts.generation)
    };
    let (yes, no) = (ConditionStatus::True, ConditionStatus::False);
    if !facts.faults {
        return says(no, "FaultsOff", "the testnet has `faults: off`".to_owned());
    }
    if let Some(why) = &facts.links {
        return says(no, "PodSecurity", why.clone());
    }
    if let Some(why) = super::outdated::agents(agents) {
        return says(no, "AgentOutdated", why);
    }
    if let Some(why) = unable(agents) {
        return says(no, "AgentUnable", why);
    }
    if let Some(why) = cannot_shape(agents) {
        return says(no, "ShapingUnsupported", why);
    }
    if !agents.is_empty() && agents.iter().all(|agent| agent.connected) {
        return says(yes, "LinkAgents", "links can be cut, slowed down and made lossy".to_owned());
    }
    let by_agents =
        |old: &&Condition| old.type_ == LINKS_SUPPORTED && BY_AGENTS.contains(&old.reason.as_str());
    if let Some(old) = last.iter().find(by_agents) {
        return Condition { observed_generation: facts.generation, ..old.clone() };
    }
    says(
        ConditionStatus::Unknown,
        "AgentsAwaited",
        "some link agents have not yet reported what they support".to_owned(),
    )
}

fn unable(agents: &[AgentStatus]) -> Option<String> {
    agents.iter().find_map(|agent| {
        let why = agent.unable.as_ref()?;
        Some(format!("the link agent of {} cannot cut links: {why}", agent.node))
    })
}

/// Returns the reason why links can be cut but not shaped, or `None` if no agent reports one.
pub fn cannot_shape(agents: &[AgentStatus]) -> Option<String> {
    agents.iter().find_map(|agent| {
        let why = agent.cannot_shape.as_ref()?;
        Some(format!(
            "links can be cut, but not slowed down or made lossy: the link agent of {} reports: {why}",
            agent.node
        ))
    })
}

pub fn paused(facts: &Facts) -> Condition {
    if facts.paused {
        let why = format!("no change is applied or reverted until the annotation {PAUSED} is removed");
        return condition("Paused", true, "Asked", why, facts.newest_generation);
    }
    condition(
        "Paused",
        false,
        "NotAsked",
        "manual changes to the testnet's objects are reverted",
        facts.newest_generation,
    )
}

pub fn load_made_way(facts: &Facts, by_hand: Option<&str>) -> Condition {
    match by_hand {
        Some(sender) => {
            // The message must end with the sender's name: `netsplit load` waits for that before it begins.
            let why = format!("the testnet's own load is paused during a manual load from {sender}");
            condition(LOAD_MADE_WAY, true, "ByHand", why, facts.newest_generation)
        }
        None => {
            condition(LOAD_MADE_WAY, false, "NotAsked", "no manual load is running", facts.newest_generation)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testnet::refusal::{self, Refusal};

    fn accepted(facts: &Facts) -> Condition {
        refusal::accepted(facts.refused.as_ref(), facts.newest_generation)
    }

    fn refused() -> Facts {
        Facts { refused: Some(Refusal::invalid(vec!["no".to_owned()])), ..edited() }
    }

    /// Returns the facts of a testnet that runs its first spec, and whose second spec has been read.
    fn edited() -> Facts {
        Facts { generation: Some(1), newest_generation: Some(2), faults: true, ..Facts::default() }
    }

    fn summary(condition: &Condition) -> (ConditionStatus, &str, Option<i64>) {
        (condition.status, condition.reason.as_str(), condition.observed_generation)
    }

    #[test]
    fn a_testnet_is_ready_for_what_was_applied_only() {
        use ConditionStatus::{False, True};
        let runs = Nodes { total: 4, ..Nodes::default() };
        let refused = refused();
        assert_eq!(summary(&accepted(&refused)), (False, "Invalid", Some(2)));
        assert_eq!(summary(&ready(&refused, &runs, None)), (True, "NodesReady", Some(1)));

        let unapplied = Facts { unapplied: Some("no".to_owned()), ..edited() };
        assert_eq!(summary(&accepted(&unapplied)), (True, "Valid", Some(2)));
        assert_eq!(summary(&ready(&unapplied, &runs, None)), (False, "NotApplied", Some(2)));
        // Reapplying the objects failed, but the running spec is the newest one.
        let again = Facts { generation: Some(2), ..unapplied };
        assert_eq!(summary(&ready(&again, &runs, None)), (True, "NodesReady", Some(2)));
        // The running pods belong to an earlier testnet with the same name.
        let new = Facts { newest_generation: Some(1), ..Facts::default() };
        assert_eq!(summary(&ready(&new, &runs, None)), (False, "NotApplied", None));
    }

    #[test]
    fn only_an_obstacle_for_a_person_is_a_stall() {
        use Progress::{Current, Reconciling, Stalled};
        let now = || Facts { generation: Some(2), ..edited() };
        let says = |text: &str| Some(text.to_owned());
        let runs = Nodes { total: 4, ..Nodes::default() };
        let starts = Nodes { total: 4, awaited: vec!["a-0"], ..Nodes::default() };
        for (facts, nodes, blocked, expected, reason) in [
            (now(), &runs, None, Current, "NodesReady"),
            (now(), &starts, None, Reconciling, "NodesNotReady"),
            (now(), &starts, Some("Unschedulable"), Reconciling, "Unschedulable"),
            (now(), &starts, Some("QuotaExceeded"), Stalled, "QuotaExceeded"),
            (Facts { rolling: true, ..now() }, &runs, None, Reconciling, "Rolling"),
            (edited(), &runs, None, Reconciling, "NewSpec"),
            (Facts { paused: true, ..edited() }, &runs, None, Stalled, "Paused"),
            (refused(), &runs, None, Stalled, "Invalid"),
            (Facts { unapplied: says("no"), ..edited() }, &runs, None, Stalled, "NotApplied"),
            (Facts { generation: None, ..edited() }, &starts, None, Reconciling, "NotApplied"),
        ] {
            let blocked = blocked.map(|reason| Trouble { reason, message: String::new() });
            let (progress, why) = progress(&facts, ready(&facts, nodes, blocked.as_ref()));
            assert_eq!((progress, why.reason.as_str()), (expected, reason));
            assert_eq!(why.observed_generation, Some(2), "{reason}");
        }
    }

    #[test]
    fn a_successor_knows_the_applied_generation_despite_a_newer_spec() {
        let left = [accepted(&edited()), links_supported(&edited(), &[], &[]), paused(&edited())];
        assert_eq!(applied_before(&left), Some(1));
        assert_eq!(applied_before(&[]), None);
    }

    #[test]
    fn a_ready_testnet_says_what_faults_do_to_it() {
        let still_for = Some(Duration::from_secs(5));
        let nodes = Nodes {
            total: 4,
            suspended: vec!["a-0"],
            returning: vec!["a-1"],
            awaited: Vec::new(),
            still_for,
        };
        let ready = ready(&edited(), &nodes, None);
        assert_eq!(ready.status, ConditionStatus::True);
        assert_eq!(
            ready.message,
            "all 4 nodes are running, answer and have a final block, \
             except those suspended by a fault: a-0, and those that \
             are recovering from a fault: a-1; no block has become final for more than 5s"
        );
    }

    #[test]
    fn awaited_nodes_are_named() {
        let message = |awaited, blocked| {
            let ready = ready(&edited(), &Nodes { total: 9, awaited, ..Nodes::default() }, blocked);
            assert_eq!(ready.status, ConditionStatus::False);
            ready.message
        };
        assert!(message(vec!["a-0", "b-1"], None).starts_with("waits for a-0, b-1: "));
        let many = vec!["a", "b", "c", "d", "e", "f", "g"];
        assert!(message(many, None).starts_with("waits for a, b, c, d, e and 2 more: "));
        let trouble = Trouble { reason: "ImageMissing", message: "pod net-a-0 ...".to_owned() };
        assert_eq!(message(vec!["a-0"], Some(&trouble)), "pod net-a-0 ...");
    }

    #[test]
    fn links_are_supported_when_every_agent_reports_it() {
        use ConditionStatus::{False, True, Unknown};
        let agent = |connected| AgentStatus {
            node: "a-0".to_owned(),
            connected,
            current: true,
            is_outdated: false,
            unable: None,
            cannot_shape: None,
        };
        let unable = || AgentStatus { unable: Some("no nf_tables".to_owned()), ..agent(true) };
        let cuts_only = || AgentStatus { cannot_shape: Some("no queues".to_owned()), ..agent(true) };
        let known = edited;
        let off = || Facts { faults: false, ..known() };
        let refused = || Facts { links: Some("PodSecurity".to_owned()), ..known() };
        for (facts, agents, status, reason) in [
            (off(), vec![], False, "FaultsOff"),
            (refused(), vec![], False, "PodSecurity"),
            (known(), vec![], Unknown, "AgentsAwaited"),
            (known(), vec![agent(true), agent(false)], Unknown, "AgentsAwaited"),
            (known(), vec![agent(true), agent(true)], True, "LinkAgents"),
            (known(), vec![agent(false), cuts_only()], False, "ShapingUnsupported"),
            (known(), vec![cuts_only(), unable()], False, "AgentUnable"),
            (
                known(),
                vec![unable(), AgentStatus { is_outdated: true, ..agent(true) }],
                False,
                "AgentOutdated",
            ),
        ] {
            let says = links_supported(&facts, &agents, &[]);
            assert_eq!(summary(&says), (status, reason, Some(1)), "{agents:?}");
        }

        // Under a new leader, all agents are disconnected at first.
        let before = links_supported(&known(), &[cuts_only()], &[]);
        let facts = Facts { generation: Some(2), ..known() };
        let says = links_supported(&facts, &[agent(false)], std::slice::from_ref(&before));
        assert_eq!(summary(&says), (False, "ShapingUnsupported", Some(2)));
        assert_eq!(says.message, before.message);
        let before = links_supported(&off(), &[], &[]);
        assert_eq!(
            links_supported(&known(), &[agent(false)], &[before]).status,
            Unknown,
            "faults are on now"
        );
    }
}
