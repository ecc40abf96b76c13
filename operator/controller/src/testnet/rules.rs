//! Between the first step and the second: the revision of the rules of a built-in chain. The genesis is built anew
//! from the spec each time, so a testnet must keep the rules that it was made with, under any operator.

use std::time::Duration;

use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::recorded_rules;
use netsplit_spec::{Feature, Testnet, crd::AcceptedSpec};

use super::{Error, refusal::Refusal, validate::Valid};
use crate::context::Context;

/// How soon objects that could not be listed are asked for again.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// Gives a testnet the rules that it has run with, else those that it names, else the newest.
pub async fn resolve(context: &Context, mut valid: Valid) -> Result<Result<Valid, Refusal>, Error> {
    if !valid.spec.capabilities().has(Feature::Rules) {
        return Ok(Ok(valid));
    }
    let followed = context.fleet.testnet(&valid.key).filter(|followed| followed.uid == valid.uid);
    let recorded = match followed {
        Some(followed) => followed.session.spec.rules,
        None => match recorded_rules(&context.client, &valid.key.0, &valid.owner).await {
            Ok(rules) => rules.or(valid.status.accepted.as_ref().map(AcceptedSpec::rules)),
            Err(BackendError::Refused(why)) => {
                return Ok(Err(Refusal::for_now("NotApplied", why, LOOK_AGAIN)));
            }
            Err(error) => return Err(error.into()),
        },
    };
    let rules = recorded.or(valid.spec.rules).unwrap_or(Testnet::NEWEST_RULES);
    if valid.spec.rules.is_some_and(|named| named != rules) {
        let why = format!(
            "spec.rules: cannot be changed, since the nodes hold a chain with rules {rules}: make another testnet"
        );
        return Ok(Err(Refusal::invalid(vec![why])));
    }
    Ok(valid.keep_rules(rules).map(|()| valid).map_err(Refusal::invalid))
}
