//! Determines whether a node has an honest peer that it has chosen itself.

use std::collections::BTreeMap;

use netsplit_observe::NodeView;
use netsplit_plan::{
    PlannedNode,
    experiment::{Problem, Reason},
};

use crate::{Session, faults::Fault};

/// Returns whether the node has an honest peer. `mute` lists the nodes that are hung.
///
/// With discovery, the node has not chosen its inbound peers, so they count only if there is no honest node
/// left for it to dial.
pub(crate) fn has_one(session: &Session, view: &NodeView, mute: &[String]) -> bool {
    let plan = &session.plan;
    let faults = session.faults.watch();
    let faults = faults.borrow();
    let is_honest = |name: &String| {
        !mute.contains(name)
            && can_reach(&faults, &view.name, name)
            && plan.node(name).is_some_and(PlannedNode::serves_honestly)
    };
    let mut others = plan.nodes.iter().filter(|node| node.serves_honestly() && node.name != view.name);
    if plan.discovery.is_none() || others.all(|node| view.neighbours.contains(&node.name)) {
        return view.neighbours.iter().any(is_honest);
    }
    view.dialled.iter().filter_map(|peer| session.identities.name_of(peer)).any(is_honest)
}

/// Returns a problem if two nodes report the same identity. A node that lists itself as a peer would then be
/// indistinguishable from one that lists the other node.
pub(crate) fn shared_identity(views: &[NodeView]) -> Option<Problem> {
    let mut owners = BTreeMap::new();
    views.iter().filter(|view| !view.identity.is_empty()).find_map(|view| {
        let first = owners.insert(&view.identity, &view.name)?;
        let text = format!(
            "{first} and {} both report the identity `{}`, so `honestPeer` cannot identify peers: \
             `identity` must give each node a name of its own",
            view.name, view.identity
        );
        Some(Problem::new(Reason::AnswerUnusable, text).on_nodes([first, &view.name]))
    })
}

/// Returns whether no active fault separates `node` from `peer`. A peer that is suspended, or is cut off in
/// either direction, does not count, although its session takes seconds to time out.
fn can_reach(faults: &[Fault], node: &String, peer: &String) -> bool {
    let is_in_the_way = |fault: &Fault| {
        let mut cuts = fault.effect.cut().into_iter().flat_map(|cut| &cut.link_sets);
        let is_suspended = fault.effect.process().is_some_and(|process| process.nodes.contains(peer));
        is_suspended || cuts.any(|cut| cut.covers(node, peer) || cut.covers(peer, node))
    };
    !faults.iter().filter(|fault| fault.healed_at_ms.is_none()).any(is_in_the_way)
}

#[cfg(test)]
mod tests {
    use netsplit_plan::{CutFault, Effect, LinkSet, SuspensionFault};
    use netsplit_spec::NodeFault;

    use super::*;

    #[test]
    fn two_nodes_with_one_identity_are_named() {
        let shared = |identities: [&str; 3]| {
            let view = |(name, identity): (&str, &str)| NodeView {
                name: name.to_owned(),
                identity: identity.to_owned(),
                ..NodeView::default()
            };
            let views: Vec<NodeView> = ["a", "b", "c"].into_iter().zip(identities).map(view).collect();
            shared_identity(&views).map(|problem| problem.text)
        };
        assert_eq!(shared(["x", "y", "z"]), None);
        assert_eq!(shared(["", "", "z"]), None, "two of them have not answered");
        assert!(shared(["x", "y", "x"]).unwrap().starts_with("a and c both report the identity `x`"));
    }

    #[test]
    fn a_peer_that_is_cut_off_or_hangs_counts_again_after_the_heal() {
        let [node, cut_off, hung, free] = ["node", "cut-off", "hung", "free"].map(str::to_owned);
        let link_sets = vec![LinkSet { from: vec![cut_off.clone()], to: vec![node.clone()] }];
        let pause = SuspensionFault::new(NodeFault::Pause, vec![hung.clone()]);
        let effects = [Effect::Cut(CutFault { link_sets }), Effect::Process(pause)];
        let mut faults = effects.map(|effect| Fault::new("user", "1", effect, None));
        let reached = |faults: &[Fault]| [&cut_off, &hung, &free].map(|peer| can_reach(faults, &node, peer));
        assert_eq!(reached(&faults), [false, false, true]);
        assert!(!can_reach(&faults, &cut_off, &node), "a session needs both directions");
        for fault in &mut faults {
            fault.healed_at_ms = Some(1);
        }
        assert_eq!(reached(&faults), [true; 3]);
    }
}
