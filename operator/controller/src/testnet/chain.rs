//! Resolves the Chain that a testnet names, after validation and before the build. The Chain is looked up
//! once and the testnet keeps a copy, so that editing or deleting the Chain later does not affect a running
//! testnet.

use std::time::Duration;

use kube::Api;
use netsplit_spec::{Chain, bundled, crd};

use super::{
    Error,
    refusal::Refusal,
    validate::{Valid, sentences},
};
use crate::context::Context;

/// The interval at which a missing or invalid Chain is read again. The watch of Chains is not used,
/// because it may lag behind, and the testnet would then keep an outdated copy.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// Adds the declaration of its Chain to the testnet, or returns a refusal. `before` is the testnet with the
/// spec that was accepted earlier, if there is one.
pub async fn resolve(
    context: &Context,
    mut valid: Valid,
    before: Option<&Valid>,
) -> Result<Result<Valid, Refusal>, Error> {
    let name = valid.spec.chain.as_str().to_owned();
    if before.is_some_and(|before| before.spec.chain.as_str() != name) {
        let why = "spec.chain: cannot be changed, since the nodes store the data of another chain: \
                   make another testnet";
        return Ok(Err(Refusal::invalid(vec![why.to_owned()])));
    }
    if let Some(before) = before
        && let Some(chain) = before.spec.declared()
        && chain.parameters_for(&before.spec.chain) != chain.parameters_for(&valid.spec.chain)
    {
        let why = "spec.chain.parameters: cannot be changed, since the chain's genesis may depend on them: \
                   make another testnet";
        return Ok(Err(Refusal::invalid(vec![why.to_owned()])));
    }
    if valid.spec.chain == Chain::default() || valid.spec.declaration.is_some() {
        return Ok(Ok(valid));
    }
    let followed = context.fleet.testnet(&valid.key).filter(|followed| followed.uid == valid.uid);
    let declaration =
        if let Some(kept) = followed.and_then(|followed| followed.session.spec.declaration.clone()) {
            kept
        } else {
            let chains = Api::<crd::Chain>::namespaced(context.client.clone(), &valid.key.0);
            let read = chains.get_opt(&name).await.map_err(Error::Chain)?.map(|object| object.read());
            match read.or_else(|| Some(Ok(bundled::find(&name)?.declaration()))) {
                Some(Ok(declaration)) => declaration,
                Some(Err(problems)) => {
                    let of_chain =
                        sentences(&problems).into_iter().map(|problem| format!("Chain/{name}: {problem}"));
                    return Ok(Err(until_chain_is_fixed(of_chain.collect())));
                }
                None => {
                    return Ok(Err(Refusal::temporary(
                        "NoChain",
                        format!("waits for the Chain `{name}`, which does not exist in this namespace"),
                        LOOK_AGAIN,
                    )));
                }
            }
        };
    Ok(valid.declare(declaration).map(|()| valid).map_err(until_chain_is_fixed))
}

/// Returns a refusal that is checked again periodically, because an edit of the Chain may fix the problems.
pub fn until_chain_is_fixed(problems: Vec<String>) -> Refusal {
    let mut refusal = Refusal::invalid(problems);
    refusal.again = Some(LOOK_AGAIN);
    refusal
}
