//! The faults and roles that a Chain refuses, because even a correct node would fail with them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
use crate::experiment::FaultKind;
use crate::form::Written;
use crate::read::declaration::{named, source};
use crate::report::Report;
use crate::suggest;
use crate::testnet::Testnet;
use crate::units::clip;

const FAULTS: [&str; 11] =
    ["partition", "cut", "link", "kill", "pause", "restart", "leave", "join", "upgrade", "clock", "disk"];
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
        for (what, given, known) in [("fault", &self.faults, &FAULTS[..]), ("role", &self.roles, &ROLES[..])]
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
    /// Returns the key with which an experiment writes this kind of fault.
    pub fn key(&self) -> &'static str {
        match self {
            Self::Partition { .. } => "partition",
            Self::Cut { .. } => "cut",
            Self::Link { .. } => "link",
            Self::Kill { .. } | Self::KillOne { .. } => "kill",
            Self::Pause { .. } | Self::PauseOne { .. } => "pause",
            Self::Restart { .. } => "restart",
            Self::Leave { .. } => "leave",
            Self::Join { .. } => "join",
            Self::Upgrade { .. } => "upgrade",
            Self::Clock { .. } => "clock",
            Self::SlowDisk { .. } | Self::FullDisk { .. } => "disk",
        }
    }
}

impl Capabilities {
    /// Checks that the Chain does not refuse the faults with this [key](FaultKind::key). The error is a message
    /// for the user.
    pub fn allows_fault(&self, key: &str) -> Result<(), String> {
        self.unsupported.faults.get(key).map_or(Ok(()), |reason| Err(self.refusal(key, reason)))
    }

    fn refusal(&self, what: &str, reason: &str) -> String {
        format!("the Chain `{}` does not support `{what}` ({:.300})", self.name, reason.trim())
    }
}

pub(crate) fn check_roles(report: &mut Report, testnet: &Testnet) {
    let chain = testnet.capabilities();
    for (n, group) in testnet.nodes.iter().enumerate() {
        let role = group.role.as_str();
        if let Some(reason) = chain.unsupported.roles.get(role) {
            let refusal = chain.refusal(&format!("role: {role}"), reason);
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
            ("kill:", "kil:", "unknown fault `kil`, did you mean `kill`?"),
            ("full:", "validator:", "spec.unsupported.roles.validator"),
            ("it has no log", "' '", "write the reason"),
        ] {
            let problems = crate::parse(&SPEC.replace(right, wrong), "c.yaml").unwrap_err().to_string();
            assert!(problems.contains(said), "{problems}");
        }
    }
}
