//! Resolves the revision of the built-in chain's rules, after validation and before the build. The genesis is
//! rebuilt from the spec each time, so a testnet must keep the rules that it was created with, under any
//! release of the operator.

use std::time::Duration;

use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::recorded_rules;
use netsplit_spec::{Feature, Testnet, crd::AcceptedSpec};

use super::{Error, refusal::Refusal, validate::Valid};
use crate::context::Context;

/// The delay before the testnet's objects are listed again after the API server refused the request.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// Sets the testnet's rules to those that it has already run with. A new testnet gets the rules that its spec
/// names, or else the newest ones.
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
                return Ok(Err(Refusal::temporary("NotApplied", why, LOOK_AGAIN)));
            }
            Err(error) => return Err(error.into()),
        },
    };
    let rules = recorded.or(valid.spec.rules).unwrap_or(Testnet::NEWEST_RULES);
    if valid.spec.rules.is_some_and(|named| named != rules) {
        let why = format!(
            "spec.rules: cannot be changed, since the nodes store a chain with rules {rules}: \
             make another testnet"
        );
        return Ok(Err(Refusal::invalid(vec![why])));
    }
    Ok(valid.keep_rules(rules).map(|()| valid).map_err(Refusal::invalid))
}
