//! The faults and roles that a Chain refuses, because even a correct node would fail with them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
use crate::experiment::FaultKind;
use crate::form::Written;
use crate::read::declaration::{named, source};
use crate::read::fault::FAULT_KINDS;
use crate::report::Report;
use crate::suggest;
use crate::testnet::Testnet;
use crate::units::clip;

/// Every testnet needs validators, and no declared chain has the remaining roles.
const ROLES: [&str; 1] = ["full"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Unsupported {
    /// A map from kinds of faults, such as `join`, to the reason why the chain does not support them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub faults: BTreeMap<String, String>,
    /// A map from roles to the reason why the chain does not support them. The only such role is `full`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub roles: BTreeMap<String, String>,
}

impl Unsupported {
    pub(crate) fn check(&self, report: &mut Report) {
        for (what, given, known) in
            [("fault", &self.faults, &FAULT_KINDS[..]), ("role", &self.roles, &ROLES[..])]
        {
            for (name, reason) in given {
                let path = format!("spec.unsupported.{what}s.{}", clip(name));
                if !known.contains(&name.as_str()) {
                    report.problem(&path, suggest::unknown(what, name, known));
                } else if reason.trim().is_empty() {
                    report.problem(&path, "is empty: write the reason, which users see in the error");
                }
            }
        }
    }
}

impl<N> FaultKind<N> {
    /// Returns the nodes that the fault acts on, or `None` for a fault of links.
    pub(crate) fn targets(&self) -> Option<&[N]> {
        match self {
            Self::KillOne { kill: nodes, .. }
            | Self::PauseOne { pause: nodes, .. }
            | Self::RestartOne { restart: nodes, .. }
            | Self::Clock { clock: nodes, .. }
            | Self::SlowDisk { disk: nodes, .. }
            | Self::FailingDisk { disk: nodes, .. }
            | Self::Upgrade { upgrade: nodes, .. } => Some(nodes),
            _ => self.of_nodes().map(|(_, nodes)| nodes),
        }
    }

    /// Returns the key with which an experiment writes this kind of fault.
    pub fn key(&self) -> &'static str {
        match self {
            Self::Partition { .. } => "partition",
            Self::Cut { .. } => "cut",
            Self::Link { .. } => "link",
            Self::Kill { .. } | Self::KillOne { .. } => "kill",
            Self::PowerOff { .. } => "powerOff",
            Self::Pause { .. } | Self::PauseOne { .. } => "pause",
            Self::Restart { .. } | Self::RestartOne { .. } => "restart",
            Self::Leave { .. } => "leave",
            Self::Join { .. } => "join",
            Self::Upgrade { .. } => "upgrade",
            Self::Clock { .. } => "clock",
            Self::SlowDisk { .. } | Self::FullDisk { .. } | Self::FailingDisk { .. } => "disk",
        }
    }
}

impl Capabilities {
    /// Checks that no Chain refuses this fault. If `nodes` are given, only their Chains count. The error is a
    /// message for the user.
    pub fn allows_fault_of<N>(&self, kind: &FaultKind<N>, nodes: Option<&[usize]>) -> Result<(), String> {
        self.allows_key_of(kind.key(), nodes)?;
        if matches!(
            kind,
            FaultKind::PowerOff { .. } | FaultKind::FullDisk { .. } | FaultKind::FailingDisk { .. }
        ) {
            self.allows_key_of("kill", nodes)
                .map_err(|why| format!("this fault can crash a node, but {why}"))?;
        }
        Ok(())
    }

    fn allows_key_of(&self, key: &str, nodes: Option<&[usize]>) -> Result<(), String> {
        let mut members = 0..0;
        for (count, chain) in &self.groups {
            members = members.end..members.end + count;
            if let Some(chain) = chain
                && let Some(reason) = chain.unsupported.as_ref().and_then(|all| all.faults.get(key))
                && nodes.is_none_or(|nodes| nodes.iter().any(|node| members.contains(node)))
            {
                return Err(refusal(&chain.name, key, reason));
            }
        }
        Ok(())
    }
}

impl Testnet {
    /// Checks that the testnet and the nodes' Chains allow a manual fault. The error is a message for the user.
    pub fn allows_fault(&self, kind: &FaultKind) -> Result<(), String> {
        let names = crate::node_names(self);
        let index = |name: &String| names.iter().position(|one| one == name);
        let nodes: Option<Vec<usize>> = kind.targets().and_then(|nodes| nodes.iter().map(index).collect());
        self.capabilities().allows_fault_of(kind, nodes.as_deref())?;
        self.check_interpose(kind)
    }
}

fn refusal(chain: &str, what: &str, reason: &str) -> String {
    format!("the Chain `{chain}` does not support `{what}` ({:.300})", reason.trim())
}

pub(crate) fn check_roles(report: &mut Report, testnet: &Testnet) {
    for (n, group) in testnet.nodes.iter().enumerate() {
        let role = group.role.as_str();
        if let Some(chain) = testnet.declaration_of(group)
            && let Some(reason) = chain.unsupported.as_ref().and_then(|all| all.roles.get(role))
        {
            let refusal = refusal(&chain.name, &format!("role: {role}"), reason);
            report.problem(&format!("spec.nodes[{n}].role"), format!("{refusal}: write `role: validator`"));
        }
    }
}

#[cfg(test)]
mod tests {
    const SPEC: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: mine}
spec:
  command: node
  height: get('/')
  block: {id: get('/id')}
  unsupported: {faults: {kill: it has no log}, roles: {full: all nodes vote}}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: t}
spec: {chain: {name: mine}, blockTime: 1s, nodes: [{name: a}, {name: b, role: validator}]}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: e}
spec: {testnet: t, faults: [{at: 5s, for: 5s, pause: [a]}], expect: [{agreement: {}}]}
";

    #[test]
    fn only_what_a_chain_names_is_refused_with_its_reason() {
        crate::parse(SPEC, "c.yaml").unwrap();
        for (right, wrong, said) in [
            ("pause:", "kill:", "faults[0].kill: the Chain `mine` does not support `kill` (it has no log)"),
            (
                "role: validator",
                "role: full",
                "nodes[1].role: the Chain `mine` does not support `role: full`",
            ),
            ("pause:", "powerOff:", "powerOff: this fault can crash a node, but the Chain `mine`"),
            ("pause:", "errors: all, disk:", "disk: this fault can crash a node"),
            ("kill:", "kil:", "unknown fault `kil`, did you mean `kill`?"),
            ("full:", "validator:", "spec.unsupported.roles.validator"),
            ("it has no log", "' '", "write the reason"),
        ] {
            let problems = crate::parse(&SPEC.replace(right, wrong), "c.yaml").unwrap_err().to_string();
            assert!(problems.contains(said), "{problems}");
        }
    }
}
