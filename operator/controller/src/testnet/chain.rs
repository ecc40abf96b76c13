//! Resolves the Chain that a testnet names, after validation and before the build. The Chain is looked up
//! once and the testnet keeps a copy, so that editing or deleting the Chain later does not affect a running
//! testnet.

use std::time::Duration;

use kube::Api;
use netsplit_spec::{Chain, Testnet, bundled, crd};

use super::{
    Error,
    refusal::Refusal,
    validate::{Valid, sentences},
};
use crate::context::Context;

/// The interval at which a missing or invalid Chain is read again. The watch of Chains is not used,
/// because it may lag behind, and the testnet would then keep an outdated copy.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// Adds the declarations of its Chains to the testnet, or returns a refusal. `before` is the testnet with the
/// spec that was accepted earlier, if there is one.
pub async fn resolve(
    context: &Context,
    mut valid: Valid,
    before: Option<&Valid>,
) -> Result<Result<Valid, Refusal>, Error> {
    if let Some(why) = before.and_then(|before| forbidden_change(&before.spec, &valid.spec)) {
        return Ok(Err(Refusal::invalid(vec![why])));
    }
    let names = valid.spec.chain_names();
    let mut known: Vec<_> = valid.spec.chain_copies().cloned().collect();
    if known.len() == names.len() {
        return Ok(Ok(valid));
    }
    if let Some(followed) = context.fleet.testnet(&valid.key).filter(|followed| followed.uid == valid.uid) {
        known.extend(followed.session.spec.chain_copies().cloned());
    }
    let chains = Api::<crd::Chain>::namespaced(context.client.clone(), &valid.key.0);
    for name in names {
        if known.iter().any(|chain| chain.name == name) {
            continue;
        }
        let read = chains.get_opt(name).await.map_err(Error::Chain)?.map(|object| object.read());
        match read.or_else(|| Some(Ok(bundled::find(name)?.declaration()))) {
            Some(Ok(declaration)) => known.push(declaration),
            Some(Err(problems)) => {
                let of_chain =
                    sentences(&problems).into_iter().map(|problem| format!("Chain/{name}: {problem}"));
                return Ok(Err(until_chain_is_fixed(of_chain.collect())));
            }
            None => {
                let advice = bundled::removal(name).map_or_default(|removal| format!("; {removal}"));
                return Ok(Err(Refusal::temporary(
                    "NoChain",
                    format!("waits for the Chain `{name}`, which does not exist in this namespace{advice}"),
                    LOOK_AGAIN,
                )));
            }
        }
    }
    Ok(valid.declare(&known).map(|()| valid).map_err(until_chain_is_fixed))
}

/// Describes an edit that would give existing nodes another Chain, or other parameters.
fn forbidden_change(before: &Testnet, after: &Testnet) -> Option<String> {
    let compare = |owner: &str, old: &Chain, new: &Chain, parameters_differ: bool| {
        let (field, why) = if old.as_str() != new.as_str() {
            ("chain", "the nodes store the data of another chain")
        } else if parameters_differ {
            ("chain.parameters", "the chain's genesis may depend on them")
        } else {
            return None;
        };
        Some(format!("{owner}.{field}: cannot be changed, since {why}: make another testnet"))
    };
    let differ = before
        .declared()
        .is_some_and(|chain| chain.parameters_for(&before.chain) != chain.parameters_for(&after.chain));
    compare("spec", &before.chain, &after.chain, differ).or_else(|| {
        after.nodes.iter().enumerate().find_map(|(n, new)| {
            let old = before.nodes.iter().find(|old| old.name == new.name)?;
            // Only `before` has the copies of its Chains, and its own parameters are known to be the same.
            let differ = before.parameters_of(old) != before.parameters_of(new);
            compare(&format!("spec.nodes[{n}]"), before.chain_of(old), after.chain_of(new), differ)
        })
    })
}

/// Returns a refusal that is checked again periodically, because an edit of the Chain may fix the problems.
pub fn until_chain_is_fixed(problems: Vec<String>) -> Refusal {
    let mut refusal = Refusal::invalid(problems);
    refusal.again = Some(LOOK_AGAIN);
    refusal
}
