//! Between the first step and the second: the Chain that a testnet names. It is looked up once, and the testnet
//! keeps a copy, so that a later edit or deletion of that object changes no running testnet.

use std::time::Duration;

use kube::Api;
use netsplit_spec::{Chain, bundled, crd};

use super::{
    Error,
    refusal::Refusal,
    validate::{Valid, sentences},
};
use crate::context::Context;

/// How often a Chain is looked for that is missing or wrong: those objects are not watched.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// `before` is what this testnet was accepted as, if it was.
pub async fn resolve(
    context: &Context,
    mut valid: Valid,
    before: Option<&Valid>,
) -> Result<Result<Valid, Refusal>, Error> {
    let name = valid.spec.chain.as_str().to_owned();
    if before.is_some_and(|before| before.spec.chain.as_str() != name) {
        let why = "spec.chain: cannot be changed, since the nodes hold another chain: make another testnet";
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
                    return Ok(Err(until_mended(of_chain.collect())));
                }
                None => {
                    return Ok(Err(Refusal::for_now(
                        "NoChain",
                        format!("waits for the Chain `{name}`, which does not exist"),
                        LOOK_AGAIN,
                    )));
                }
            }
        };
    Ok(valid.declare(declaration).map(|()| valid).map_err(until_mended))
}

/// A refusal that an edit of the Chain may end.
pub fn until_mended(problems: Vec<String>) -> Refusal {
    let mut refusal = Refusal::invalid(problems);
    refusal.again = Some(LOOK_AGAIN);
    refusal
}
