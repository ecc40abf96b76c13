//! The first step of reconciling a testnet: reads and validates its spec.

use std::sync::Arc;

use k8s_openapi::{
    api::core::v1::ObjectReference,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Resource as _, ResourceExt as _};
use netsplit_engine::changes;
use netsplit_spec::{
    Declaration, Problems,
    crd::{AcceptedSpec, SecretValues, Testnet, TestnetStatus},
};

use super::{conditions, refusal::Refusal};
use crate::{
    by_hand::MARK,
    fleet::{Guarded, Key},
    object_size,
};

/// The annotation that pauses a testnet. While it is `true`, the operator changes none of the testnet's
/// objects.
pub const PAUSED: &str = "netsplit.dev/paused";

/// A testnet that can be built.
pub struct Valid {
    pub key: Key,
    pub uid: String,
    /// The generation of `spec`.
    pub generation: Option<i64>,
    /// The object's newest generation.
    pub newest_generation: Option<i64>,
    /// The reason why the spec of the newest generation is not applied.
    pub refused: Option<Refusal>,
    pub owner: OwnerReference,
    pub reference: ObjectReference,
    pub spec: netsplit_spec::Testnet,
    /// The secrets that were written in the objects themselves. `spec` and `accepted` have references instead.
    pub written_secrets: SecretValues,
    /// `spec` in the form in which the object contained it, unless that had secrets.
    pub accepted: Arc<AcceptedSpec>,
    /// Whether the testnet is paused, so that a user can edit its objects directly.
    pub is_paused: bool,
    /// The mark of a manual load, if there is one.
    pub mark: Option<String>,
    /// The stored size of the object's annotations.
    pub annotation_bytes: usize,
    /// The status that was written last.
    pub status: TestnetStatus,
}

impl Valid {
    /// Returns whether no operator has accepted this testnet with these Chains, this topology and its nodes. Only
    /// then is its chain validated strictly, so that a testnet of an earlier release keeps running.
    pub fn is_new_network(&self) -> bool {
        let Some(accepted) = &self.status.accepted else { return true };
        let spec = serde_json::from_str(&accepted.spec).ok();
        match spec.and_then(|spec| Testnet::new(&self.key.1, spec).read().ok()) {
            Some(before) => {
                changes::affects_topology(&before, &self.spec)
                    || before.chain_names() != self.spec.chain_names()
            }
            // The spec was too large for the status.
            None => self.spec.topology.is_some() && !self.was_accepted(),
        }
    }

    /// Returns whether the status shows that an operator has already accepted this generation.
    pub fn was_accepted(&self) -> bool {
        let accepted = self.status.accepted.as_ref().map(|accepted| accepted.generation);
        let accepted = accepted.or_else(|| conditions::applied_before(&self.status.conditions));
        accepted.is_some() && accepted == self.generation
    }

    /// Fails if the object has no room for its status. A testnet that an earlier release has accepted keeps
    /// running.
    pub fn check_size(&self) -> Result<(), String> {
        if self.was_accepted() {
            return Ok(());
        }
        let AcceptedSpec { spec, chain, .. } = &*self.accepted;
        object_size::check_json(spec, chain.as_deref(), self.annotation_bytes)
            .map_err(|why| format!("spec: {why}"))
    }

    /// Sets the testnet's rules, and records them in the accepted spec that is copied into the status. Fails
    /// if the rules are unknown.
    pub fn keep_rules(&mut self, rules: u32) -> Result<(), Vec<String>> {
        self.spec.rules = Some(rules);
        if rules != netsplit_spec::Testnet::FIRST_RULES {
            let unreadable = |error: serde_json::Error| vec![error.to_string()];
            let mut spec: serde_json::Value =
                serde_json::from_str(&self.accepted.spec).map_err(unreadable)?;
            spec["rules"] = rules.into();
            Arc::make_mut(&mut self.accepted).spec = spec.to_string();
        }
        netsplit_spec::validate_testnet(&self.spec).map_err(|problems| sentences(&problems))
    }

    /// Stores a copy of each Chain that the testnet names. Fails with a list of problems if the testnet does
    /// not fit them.
    pub fn declare(&mut self, known: &[Arc<Declaration>]) -> Result<(), Vec<String>> {
        self.spec.copy_chains(known);
        netsplit_spec::validate_testnet(&self.spec).map_err(|problems| sentences(&problems))?;
        self.hide_secrets().map_err(|error| vec![error.to_string()])
    }
}

pub fn sentences(problems: &Problems) -> Vec<String> {
    problems.iter().map(|problem| format!("{}: {}", problem.path, problem.message)).collect()
}

/// Validates the object. Fails with one sentence for each problem.
pub fn validate(object: &Guarded<Testnet>) -> Result<Valid, Vec<String>> {
    let testnet = object.0.as_ref().map_err(|error| vec![format!("the object cannot be read: {error}")])?;
    read(testnet)
}

/// Returns the testnet with a spec that it [had before](Testnet::earlier), if this release accepts that spec.
pub fn earlier(meta: &ObjectMeta, accepted: &AcceptedSpec, status: TestnetStatus) -> Option<Valid> {
    let status = TestnetStatus { accepted: Some(accepted.clone()), ..status };
    let testnet = Testnet { status: Some(status), ..Testnet::earlier(meta, accepted)? };
    let valid = read(&testnet).ok()?;
    Some(Valid {
        newest_generation: meta.generation,
        spec: valid.spec.or_rules(Some(accepted.rules())),
        ..valid
    })
}

fn read(testnet: &Testnet) -> Result<Valid, Vec<String>> {
    let spec = testnet.read().map_err(|problems| sentences(&problems))?;
    if spec.load_script.as_ref().is_some_and(|script| script.image.is_none()) {
        return Err(vec![
            "spec.loadScript: the script runs in a pod, so it needs an `image` that contains its program"
                .to_owned(),
        ]);
    }
    let unnamed = || vec!["the object has no namespace or UID".to_owned()];
    let accepted = AcceptedSpec {
        generation: testnet.metadata.generation.unwrap_or_default(),
        spec: serde_json::to_string(&testnet.spec).map_err(|error| vec![error.to_string()])?,
        chain: None,
    };
    let mut valid = Valid {
        key: (testnet.namespace().ok_or_else(unnamed)?, testnet.name_any()),
        uid: testnet.uid().ok_or_else(unnamed)?,
        generation: testnet.metadata.generation,
        newest_generation: testnet.metadata.generation,
        refused: None,
        owner: testnet.controller_owner_ref(&()).ok_or_else(unnamed)?,
        reference: testnet.object_ref(&()),
        spec,
        written_secrets: SecretValues::new(),
        accepted: Arc::new(accepted),
        is_paused: testnet.annotations().get(PAUSED).is_some_and(|value| value == "true"),
        mark: testnet.annotations().get(MARK).cloned(),
        annotation_bytes: object_size::of_annotations(testnet.annotations()),
        status: testnet.status.clone().unwrap_or_default(),
    };
    // The Chains say what is secret, too. If one is missing, `chain::resolve` declares them all.
    if valid.spec.chain_copies().count() == valid.spec.chain_names().len() {
        valid.hide_secrets().map_err(|error| vec![error.to_string()])?;
    }
    Ok(valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(spec: &serde_json::Value) -> Guarded<Testnet> {
        serde_json::from_value(serde_json::json!({
            "apiVersion": "netsplit.dev/v1alpha1",
            "kind": "Testnet",
            "metadata": { "name": "net", "namespace": "ns", "uid": "1", "generation": 3 },
            "spec": spec,
        }))
        .unwrap()
    }

    #[test]
    fn an_object_is_read_or_every_problem_is_reported() {
        let spec = serde_json::json!({
            "consensus": { "bft": { "blockTime": "1s" } },
            "nodes": [{ "name": "a", "role": "validator", "count": 4 }],
        });
        let valid = validate(&object(&spec)).ok().unwrap();
        assert_eq!((valid.key.0.as_str(), valid.generation), ("ns", Some(3)));
        let spec = serde_json::json!({
            "consensus": { "bft": { "blockTime": "1" } },
            "nodes": [{ "name": "a", "role": "full", "count": 4 }],
        });
        let problems = validate(&object(&spec)).err().unwrap();
        assert_eq!(problems.len(), 2, "{problems:?}");
        assert!(problems[0].starts_with("spec.consensus.bft.blockTime: `1` has no unit"), "{problems:?}");
    }

    #[test]
    fn only_the_spec_of_an_earlier_generation_stands_in_for_the_newest() {
        let spec = serde_json::json!({
            "consensus": { "bft": { "blockTime": "1s" } },
            "nodes": [{ "name": "a", "role": "validator", "count": 4 }],
        });
        let object = object(&spec);
        let mut third = validate(&object).ok().unwrap();
        third.keep_rules(2).unwrap();
        let at = |generation| {
            let meta = ObjectMeta { generation: Some(generation), ..object.meta().clone() };
            earlier(&meta, &third.accepted, TestnetStatus::default())
        };
        let fourth = at(4).unwrap();
        assert_eq!(
            (fourth.generation, fourth.newest_generation, &fourth.spec),
            (Some(3), Some(4), &third.spec)
        );
        assert!(at(3).is_none() && at(1).is_none());
    }

    #[test]
    fn a_network_is_new_until_it_is_accepted_and_again_when_its_topology_changes() {
        let valid = |topology: &str, count: u32| {
            let nodes = serde_json::json!([{ "name": "a", "count": count }]);
            let spec = serde_json::json!({ "blockTime": "1s", "topology": topology, "nodes": nodes });
            validate(&object(&spec)).ok().unwrap()
        };
        let first = valid("ring", 4);
        assert!(first.is_new_network());
        let status = TestnetStatus { accepted: Some((*first.accepted).clone()), ..TestnetStatus::default() };
        assert!(!Valid { status: status.clone(), ..valid("ring", 4) }.is_new_network());
        assert!(Valid { status: status.clone(), ..valid("ring", 5) }.is_new_network());
        assert!(Valid { status, ..valid("star", 4) }.is_new_network());
    }

    #[test]
    fn an_object_of_another_schema_is_refused() {
        let problems = validate(&object(&serde_json::json!({ "nodes": 3 }))).err().unwrap();
        assert!(problems[1].starts_with("spec.nodes: expected a list"), "{problems:?}");
    }
}
