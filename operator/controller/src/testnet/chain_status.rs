//! Reports in each Chain's status whether its spec is valid. Templates are not rendered, because their values
//! come from a testnet.
//!
//! Testnets do not depend on this controller, so they also work if the operator may not watch Chains.

use std::sync::Arc;

use kube::{
    Api, Client, ResourceExt as _,
    runtime::{Controller, controller::Action},
};
use netsplit_spec::crd::{Chain, ChainStatus, Progress, set_condition, set_progress};

use super::validate::sentences;
use crate::{
    context::{Written, condition, long_watch, write_status},
    fleet::Guarded,
    reconciler::{self, Shared},
    slim::shorten,
};

/// The maximum length of a message in the status, in bytes.
const MAX_MESSAGE: usize = 2_000;

/// Runs the chain controller until the future is dropped.
pub async fn controller(shared: Shared) {
    let controller = Controller::new(shared.context.watched::<Guarded<Chain>>(), long_watch());
    shared.context.fleet.watch_chains(controller.store());
    reconciler::run("chain", controller, shared, reconcile).await;
}

async fn reconcile(object: Arc<Guarded<Chain>>, shared: Arc<Shared>) -> kube::Result<Action> {
    match &object.0 {
        Ok(chain) => publish(&shared.context.client, chain).await,
        Err(error) => {
            tracing::warn!(chain = object.name_any(), %error, "cannot read the Chain");
            Ok(Action::await_change())
        }
    }
}

async fn publish(client: &Client, chain: &Chain) -> kube::Result<Action> {
    let status = status_of(chain);
    if chain.status.as_ref() == Some(&status) {
        return Ok(Action::await_change());
    }
    let api = Api::<Chain>::namespaced(client.clone(), &chain.namespace().unwrap_or_default());
    match write_status(&api, &chain.name_any(), &chain.uid().unwrap_or_default(), &status).await? {
        // If the object has changed in the meantime, the watch reports that.
        Written::Yes | Written::Gone | Written::Changed => Ok(Action::await_change()),
    }
}

fn status_of(chain: &Chain) -> ChainStatus {
    let generation = chain.metadata.generation;
    let problems = chain.read().err().as_ref().map_or_default(sentences);
    let short = |mut text: String| {
        shorten(&mut text, MAX_MESSAGE);
        text
    };
    let (progress, ready) = if problems.is_empty() {
        let message = "the spec is valid; its templates and expressions are checked when a Testnet uses it";
        (Progress::Current, condition("Ready", true, "Valid", message, generation))
    } else {
        (Progress::Stalled, condition("Ready", false, "Invalid", short(problems.join("\n")), generation))
    };
    let mut conditions = chain.status.clone().unwrap_or_default().conditions;
    set_progress(&mut conditions, progress, &ready);
    set_condition(&mut conditions, ready);
    ChainStatus {
        valid: Some(problems.is_empty()),
        problem: problems.into_iter().next().map(short),
        observed_generation: generation,
        conditions,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use netsplit_spec::bundled;

    use super::*;

    pub fn with_api_port(port: u16) -> Chain {
        let mut declaration = bundled::find("etcd").unwrap().declaration();
        Arc::make_mut(&mut declaration).ports.api = port;
        Chain::of(&declaration).unwrap()
    }

    #[test]
    fn the_status_names_an_error_until_it_is_fixed() {
        let invalid = status_of(&with_api_port(26_603));
        assert_eq!(invalid.valid, Some(false));
        assert!(invalid.problem.as_ref().unwrap().starts_with("spec.ports.api: "), "{invalid:?}");
        let fixed = status_of(&Chain { status: Some(invalid), ..with_api_port(80) });
        assert_eq!((fixed.valid, fixed.problem), (Some(true), None));
        assert!(fixed.conditions.iter().all(|one| one.status == (one.type_ == "Ready").into()));
    }

    #[tokio::test]
    async fn only_a_status_that_has_changed_is_written() {
        let refusing = |_: http::Request<kube::client::Body>| async {
            Err::<http::Response<kube::client::Body>, _>("refused")
        };
        let client = Client::new(tower::service_fn(refusing), "default");
        let mut chain = with_api_port(80);
        publish(&client, &chain).await.unwrap_err();
        chain.status = Some(status_of(&chain));
        assert_eq!(publish(&client, &chain).await.unwrap(), Action::await_change());
    }
}
