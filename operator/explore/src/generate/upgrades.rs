//! Finds the upgrades that a user's file describes. Two different programs alone are not enough, because a node
//! need not survive a downgrade, or a change to another implementation.

use netsplit_spec::{Experiment, FaultKind, NodeGroup, Testnet, Upgrade};

use super::limits::honest_nodes;

const BUILT_IN_PROGRAM: &str = "netsplit-node";

/// An upgrade that the nodes are meant to survive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradePath {
    /// The nodes that run the old software. This list is never empty.
    pub(super) nodes: Vec<String>,
    /// Whether it is allowed to upgrade only some of the nodes.
    pub(super) is_rolling: bool,
    process: Option<String>,
    to: Upgrade,
}

impl UpgradePath {
    /// Returns the upgrade from the group `old` to the group `new`, and the first upgrade of each experiment.
    pub fn all(testnet: &Testnet, experiments: &[Experiment]) -> Vec<Self> {
        let written = experiments.iter().filter_map(|experiment| Self::first_in(experiment, testnet));
        written.chain(Self::between_groups(testnet)).filter(|path| !path.nodes.is_empty()).collect()
    }

    pub(super) fn of(&self, upgrade: Vec<String>) -> FaultKind {
        FaultKind::Upgrade {
            upgrade,
            process: self.process.clone(),
            to: Box::new(self.to.clone()),
            in_turn: None,
        }
    }

    /// A later upgrade may depend on the first, and an upgrade at a halt works only at its height.
    fn first_in(experiment: &Experiment, testnet: &Testnet) -> Option<Self> {
        let (place, _) = experiment.upgrades().next()?;
        let fault = experiment.faults.get(place).filter(|fault| fault.halt.is_none())?;
        let FaultKind::Upgrade { upgrade, process, to, in_turn } = &fault.kind else { return None };
        let selected = netsplit_spec::select(testnet, std::slice::from_ref(upgrade)).ok()?.concat();
        let nodes =
            testnet.nodes.iter().flat_map(honest_nodes).filter(|node| selected.contains(node)).collect();
        (to.program.is_some() || to.image.is_some()).then(|| Self {
            nodes,
            is_rolling: in_turn.is_some(),
            process: process.clone(),
            to: Upgrade::clone(to),
        })
    }

    fn between_groups(testnet: &Testnet) -> Option<Self> {
        let group = |name: &str| testnet.nodes.iter().find(|group| group.name == name);
        let old = group("old")?;
        let new =
            group("new").filter(|new| testnet.chain_of(new).as_str() == testnet.chain_of(old).as_str())?;
        // An upgrade cannot add an overlay, so the nodes would not run what the group `new` runs.
        if !new.software.overlay.is_empty() {
            return None;
        }
        // Different entries may be different implementations.
        if testnet.processes_of(old).own != testnet.processes_of(new).own {
            return None;
        }
        let before = software_of(old, testnet);
        let after = software_of(new, testnet);
        let to = Upgrade {
            program: after.program.filter(|program| Some(program) != before.program.as_ref()),
            image: after.image.filter(|image| Some(image) != before.image.as_ref()),
            ..Upgrade::default()
        };
        // Only a new image drops the overlay of the group `old`.
        let keeps_overlay = to.image.is_none() && !old.software.overlay.is_empty();
        (to != Upgrade::default() && !keeps_overlay).then(|| Self {
            nodes: honest_nodes(old),
            is_rolling: true,
            process: None,
            to,
        })
    }
}

/// Returns the program and the image that a group runs. It omits a template, which an upgrade cannot contain.
fn software_of(group: &NodeGroup, testnet: &Testnet) -> Upgrade {
    let chain = testnet.declaration_of(group);
    let entry = testnet.processes_of(group).own.map(|own| own.written);
    let command = entry.as_ref().map(|entry| &entry.command).or(chain.as_ref().map(|chain| &chain.command));
    let program = command.map_or(Some(BUILT_IN_PROGRAM), |command| command.split_whitespace().next());
    let image =
        entry.as_ref().and_then(|entry| entry.image.as_deref()).or_else(|| chain.as_ref()?.image.as_deref());
    let literal = |text: Option<&str>| text.filter(|text| !text.contains('{')).map(str::to_owned);
    let own =
        group.software.program.as_deref().filter(|_| !testnet.in_images || group.software.image.is_none());
    Upgrade {
        program: literal(own.or(program)),
        image: literal(group.software.image.as_deref().or(image)),
        ..Upgrade::default()
    }
}
