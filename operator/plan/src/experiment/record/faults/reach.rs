//! Determines which nodes can make progress under a set of faults. If the faults include a cut, this takes N * N
//! steps for N nodes.

use std::collections::BTreeSet;

use netsplit_spec::{Finality, NodeIndex};

use crate::{Effect, experiment::record::nodes::NodeState};

/// Returns for each node whether it runs, and can reach the validators or miners that can make blocks. A
/// chain must not rely on a Byzantine node for a vote, nor on a Byzantine or light node to relay a message.
///
/// A node whose neighbours give it no such path even without a fault counts as a neighbour of all nodes. Otherwise
/// any fault would excuse it.
pub(crate) fn can_progress(nodes: &[NodeState], finality: &Finality, faults: &[&Effect]) -> Vec<bool> {
    let mut can_progress = Network::of(nodes, faults).can_progress(finality);
    if nodes.iter().any(|node| !node.neighbours.is_empty()) && !nodes.iter().all(NodeState::relays) {
        let without_faults = Network::of(nodes, &[]).can_progress(finality);
        let in_mesh = Network { is_mesh: true, ..Network::of(nodes, faults) }.can_progress(finality);
        for node in (0..nodes.len()).filter(|node| !without_faults[*node]) {
            can_progress[node] = in_mesh[node];
        }
    }
    can_progress
}

/// Groups the nodes that run and relay into sides, within which they reach each other.
pub(crate) fn sides(nodes: &[NodeState], faults: &[&Effect]) -> Vec<Vec<NodeIndex>> {
    Network::of(nodes, faults).sides()
}

/// Returns the nodes of the side that can make blocks.
fn progressing_side(sides: &[Vec<NodeIndex>], nodes: &[NodeState], finality: &Finality) -> Vec<NodeIndex> {
    let votes = |side: &[NodeIndex]| finality.votes(side);
    let power = |side: &[NodeIndex]| side.iter().map(|node| u128::from(nodes[*node].power)).sum::<u128>();
    let all_power: u128 = nodes.iter().map(|node| u128::from(node.power)).sum();
    let goes_on = |side: &&Vec<NodeIndex>| match finality.quorum {
        Some(quorum) => votes(side) >= quorum,
        None if all_power > 0 => 3 * power(side) > 2 * all_power,
        None => votes(side) > 0 && sides.iter().all(|other| other == *side || votes(other) < votes(side)),
    };
    sides.iter().filter(goes_on).flatten().copied().collect()
}

/// The nodes and links that a set of faults leaves.
struct Network<'a> {
    nodes: &'a [NodeState],
    /// The nodes that no fault suspends.
    free: Vec<NodeIndex>,
    /// Whether every node can connect to every other.
    is_mesh: bool,
    /// A matrix that says for each pair of nodes whether their link is cut in either direction. It is empty if there
    /// is no cut.
    is_cut: Vec<bool>,
}

impl<'a> Network<'a> {
    fn of(nodes: &'a [NodeState], faults: &[&Effect]) -> Self {
        let count = nodes.len();
        let mut is_cut = Vec::new();
        for link_set in faults.iter().filter_map(|fault| fault.cut()).flat_map(|cut| &cut.link_sets) {
            is_cut.resize(count * count, false);
            for (from, to) in
                link_set.from.iter().flat_map(|from| link_set.to.iter().map(move |to| (from, to)))
            {
                is_cut[from * count + to] = true;
                is_cut[to * count + from] = true;
            }
        }
        let suspensions = || faults.iter().filter_map(|fault| fault.process());
        let free = (0..count).filter(|node| !suspensions().any(|it| it.nodes.contains(node))).collect();
        Self { nodes, free, is_mesh: nodes.iter().all(|node| node.neighbours.is_empty()), is_cut }
    }

    fn is_linked(&self, one: NodeIndex, other: NodeIndex) -> bool {
        (self.is_mesh || self.nodes[one].neighbours.binary_search(&other).is_ok())
            && self.is_cut.get(one * self.nodes.len() + other) != Some(&true)
    }

    fn can_progress(&self, finality: &Finality) -> Vec<bool> {
        let side = progressing_side(&self.sides(), self.nodes, finality);
        let mut can_progress = vec![false; self.nodes.len()];
        for node in &side {
            can_progress[*node] = true;
        }
        for node in self.free.iter().copied().filter(|node| !self.nodes[*node].relays()) {
            can_progress[node] = side.iter().any(|relay| self.is_linked(node, *relay));
        }
        can_progress
    }

    /// Groups the free relays into sides, within which they reach each other directly or through other relays.
    fn sides(&self) -> Vec<Vec<NodeIndex>> {
        let mut left: BTreeSet<NodeIndex> =
            self.free.iter().copied().filter(|node| self.nodes[*node].relays()).collect();
        let mut sides = Vec::new();
        while let Some(first) = left.pop_last() {
            let mut side = Vec::new();
            let mut reached = vec![first];
            while let Some(node) = reached.pop() {
                side.push(node);
                if self.is_mesh {
                    reached.extend(left.extract_if(.., |other| self.is_linked(node, *other)));
                } else {
                    let neighbours = self.nodes[node].neighbours.iter().copied();
                    reached.extend(
                        neighbours.filter(|other| self.is_linked(node, *other) && left.remove(other)),
                    );
                }
            }
            sides.push(side);
        }
        sides
    }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::NodeFault;

    use super::*;
    use crate::faults::{CutFault, LinkSet, SuspensionFault};

    /// Returns the nodes that make progress under the fault. Nodes 0 to 3 make blocks, and node 4 does not.
    fn progressing(
        change: impl Fn(&mut [NodeState]),
        quorum: Option<usize>,
        fault: &Effect,
    ) -> Vec<NodeIndex> {
        let mut nodes = vec![NodeState::default(); 5];
        change(&mut nodes);
        let can_progress = can_progress(
            &nodes,
            &Finality { makers: vec![0, 1, 2, 3], quorum, ..Finality::default() },
            &[fault],
        );
        (0..5).filter(|node| can_progress[*node]).collect()
    }

    fn kill(nodes: &[NodeIndex]) -> Effect {
        Effect::Process(SuspensionFault::new(NodeFault::Kill, nodes.to_vec()))
    }

    fn cut(from: &[NodeIndex], to: &[NodeIndex]) -> Effect {
        Effect::Cut(CutFault { link_sets: vec![LinkSet { from: from.to_vec(), to: to.to_vec() }] })
    }

    #[test]
    fn elected_validators_go_on_with_more_than_two_thirds_of_the_power() {
        let staked = |nodes: &mut [NodeState]| {
            for (node, power) in nodes.iter_mut().zip([6, 2, 1]) {
                node.power = power;
            }
        };
        assert_eq!(progressing(staked, None, &kill(&[0])), [0; 0]);
        assert_eq!(progressing(staked, None, &kill(&[1, 2])), [0; 0]);
        assert_eq!(progressing(staked, None, &cut(&[0, 2], &[1, 3, 4])), [0, 2]);
    }

    #[test]
    fn a_quorum_of_fixed_stakes_counts_votes_and_not_nodes() {
        let nodes = vec![NodeState::default(); 4];
        let finality =
            Finality { makers: vec![1, 2, 3], stakes: vec![1, 5, 1], quorum: Some(5), ..Finality::default() };
        assert_eq!(can_progress(&nodes, &finality, &[&cut(&[2], &[0, 1, 3])]), [false, false, true, false]);
        assert_eq!(can_progress(&nodes, &finality, &[&kill(&[2])]), [false; 4]);
    }

    /// Connects nodes 0 to 3 in a ring, and node 4 only to node 3.
    fn ring_with_tail(nodes: &mut [NodeState]) {
        for (node, neighbours) in nodes.iter_mut().zip([&[1, 3][..], &[0, 2], &[1, 3], &[0, 2, 4], &[3]]) {
            node.neighbours = neighbours.to_vec();
        }
    }

    #[test]
    fn a_node_needs_a_path_through_its_neighbours() {
        assert_eq!(progressing(ring_with_tail, Some(3), &kill(&[0])), [1, 2, 3, 4]);
        assert_eq!(progressing(ring_with_tail, Some(3), &kill(&[3])), [0, 1, 2]);
        assert_eq!(progressing(ring_with_tail, Some(3), &cut(&[3], &[4])), [0, 1, 2, 3]);
        assert_eq!(progressing(ring_with_tail, Some(2), &kill(&[1, 3])), [0; 0]);
    }

    #[test]
    fn an_unrelated_fault_does_not_block_a_node_whose_only_neighbour_is_byzantine() {
        let eclipsed = |nodes: &mut [NodeState]| {
            ring_with_tail(nodes);
            nodes[3].attack_acts = Some(0);
        };
        assert!(progressing(eclipsed, Some(2), &kill(&[0])).contains(&4));
        assert!(!progressing(eclipsed, Some(2), &kill(&[4])).contains(&4));
    }

    #[test]
    fn the_side_with_most_miners_goes_on() {
        assert_eq!(progressing(|_| (), None, &cut(&[0, 4], &[1, 2, 3])), [1, 2, 3]);
        assert_eq!(progressing(|_| (), None, &cut(&[0, 1, 4], &[2, 3])), [0; 0]);
        assert_eq!(progressing(|_| (), None, &kill(&[0, 1, 2, 3])), [0; 0]);
    }

    #[test]
    fn a_byzantine_validator_is_no_part_of_a_quorum() {
        assert_eq!(progressing(|_| (), Some(3), &kill(&[0])), [1, 2, 3, 4]);
        assert_eq!(progressing(|nodes| nodes[3].attack_acts = Some(0), Some(3), &kill(&[0])), [0; 0]);
    }

    #[test]
    fn a_light_node_follows_the_chain_and_is_no_bridge() {
        let light = |nodes: &mut [NodeState]| nodes[4].is_light = true;
        assert_eq!(progressing(|_| (), Some(3), &cut(&[0, 1], &[2, 3])), [0, 1, 2, 3, 4]);
        assert_eq!(progressing(light, Some(3), &cut(&[0, 1], &[2, 3])), [0; 0]);
        assert_eq!(progressing(light, Some(3), &cut(&[0], &[1, 2, 3])), [1, 2, 3, 4]);
        assert_eq!(progressing(light, Some(3), &cut(&[1, 2, 3], &[0, 4])), [1, 2, 3]);
    }
}
