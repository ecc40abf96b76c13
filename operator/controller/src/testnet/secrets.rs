//! Keeps secrets out of what the operator writes. The spec that it compares, follows and stores in the status has
//! only references, also where an object has the value itself. Only the build gets the values.

use std::sync::Arc;

use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::{SecretStore, Trouble};
use netsplit_spec::{
    Declaration, Testnet,
    crd::{AcceptedSpec, SecretFields, SecretRef, SecretValues, with_references, with_values},
};

use super::{
    refusal::Refusal,
    setup::{CHECK_STALLED, Incomplete},
    validate::Valid,
};
use crate::context::Context;

/// Returns the copy that a testnet keeps of a Chain, and the values that were taken out of it.
pub fn copy_of_chain(
    chain: &Arc<Declaration>,
    testnet: &Testnet,
    uid: &str,
) -> serde_json::Result<(Arc<Declaration>, SecretValues)> {
    let mut with_chain = testnet.clone();
    with_chain.copy_chains(&[Arc::clone(chain)]);
    with_references(chain, &SecretFields::of(&with_chain), |value| {
        SecretRef::derived(&testnet.name, uid, value)
    })
}

impl Valid {
    /// Replaces the secrets in the spec and in its Chains by references. Chains come first, so that the result does
    /// not depend on whether they were read from their objects or from the status.
    pub fn hide_secrets(&mut self) -> serde_json::Result<()> {
        let mut copies = Vec::new();
        for chain in self.spec.chain_copies() {
            let (copy, values) = copy_of_chain(chain, &self.spec, &self.uid)?;
            copies.push(copy);
            self.written_secrets.extend(values);
        }
        self.spec.copy_chains(&copies);
        let refer = |value: &str| SecretRef::derived(&self.key.1, &self.uid, value);
        let (spec, values) = with_references(&self.spec, &SecretFields::of(&self.spec), refer)?;
        self.spec = spec;
        let accepted = Arc::make_mut(&mut self.accepted);
        accepted.chain = AcceptedSpec::chain_of(&self.spec)?;
        if !values.is_empty() {
            accepted.spec = netsplit_spec::spec_of(&self.spec)?.to_string();
        }
        self.written_secrets.extend(values);
        Ok(())
    }
}

/// Returns the spec from which the nodes are built, with the values of its references.
pub async fn resolve(context: &Context, valid: &Valid) -> Result<Testnet, Incomplete> {
    let invalid = |error: serde_json::Error| Refusal::invalid(vec![error.to_string()]);
    let wanted = SecretRef::all_in(&valid.spec).map_err(invalid)?;
    let store = SecretStore::new(&context.client, &valid.key.0);
    let values = match store.read_for(&valid.owner, &wanted, &valid.written_secrets).await {
        Err(BackendError::Refused(message)) => {
            return Err(Refusal::blocked(Trouble { reason: "SecretMissing", message }, CHECK_STALLED).into());
        }
        values => values?,
    };
    let mut spec = with_values(&valid.spec, &values).map_err(invalid)?;
    // The variables of the built-in node are part of its pod's spec, so the kubelet has to read them.
    if !spec.chain.is_declared() {
        for (group, written) in spec.nodes.iter_mut().zip(&valid.spec.nodes) {
            group.software.env.clone_from(&written.software.env);
        }
    }
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use netsplit_spec::crd;
    use serde_json::{Value, json};

    use super::{super::validate::validate, *};

    #[test]
    fn the_status_gets_no_secret_and_the_same_spec_from_the_object_and_from_the_status() {
        let files = json!({ "key": { "text": "hidden-1", "secret": true } });
        let chain = json!({
            "command": "node", "height": "1", "block": { "id": "1" }, "auth": "me:hidden-2", "files": files,
        });
        let chain = json!({ "metadata": { "name": "mine" }, "spec": chain });
        let chain = serde_json::from_value::<crd::Chain>(chain).unwrap().read().unwrap();
        let valid = |status: Value| {
            let nodes = json!([{ "name": "v", "env": { "API_TOKEN": "hidden-3" }, "files": files }]);
            let object = json!({
                "metadata": { "name": "net", "namespace": "ns", "uid": "1", "generation": 1 },
                "spec": { "chain": { "name": "mine" }, "blockTime": "1s", "nodes": nodes },
                "status": status,
            });
            validate(&serde_json::from_value(object).unwrap()).ok().unwrap()
        };
        let mut first = valid(json!({}));
        first.declare(&[Arc::clone(&chain)]).unwrap();
        assert!(!json!(*first.accepted).to_string().contains("hidden"), "{:?}", first.accepted);
        assert_eq!(first.written_secrets.len(), 3);

        let of_earlier_release = json!({ "generation": 1, "spec": "{}", "chain": json!(chain).to_string() });
        for accepted in [json!(*first.accepted), of_earlier_release] {
            let next = valid(json!({ "accepted": accepted }));
            assert_eq!((&next.spec, &next.accepted), (&first.spec, &first.accepted));
        }
        assert_eq!(Some(copy_of_chain(&chain, &first.spec, "1").unwrap().0), first.spec.declaration);
    }
}
