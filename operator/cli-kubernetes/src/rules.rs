//! What any cluster accepts.

use std::path::Path;

use netsplit_chain_api::Catalog;
use netsplit_cli_base::rules::{ChainLookup, FieldError, Rules};
use netsplit_controller::object_size;
use netsplit_plan::plan_testnet;
use netsplit_spec::{Runtime, Testnet, checks::Script};

use crate::applied_chains::AppliedChains;

/// The rules of `--on kubernetes`. They contact the cluster only for a Chain that is in no file.
#[derive(Debug)]
pub struct ClusterRules {
    /// `None` stands for the namespace of the kubeconfig's current context.
    pub(crate) namespace: Option<String>,
    catalog: Catalog,
    chains: AppliedChains,
}

impl ClusterRules {
    pub fn new(namespace: Option<String>, catalog: Catalog, is_dry_run: bool) -> Self {
        let chains = AppliedChains::new(namespace.clone(), catalog, is_dry_run);
        Self { namespace, catalog, chains }
    }
}

impl Rules for ClusterRules {
    fn catalog(&self) -> Catalog {
        self.catalog
    }

    fn stored_chain(&self, name: &str) -> Option<ChainLookup> {
        self.chains.find(name)
    }

    fn runtime(&self, _: &Testnet) -> Runtime {
        Runtime::Pods
    }

    fn refusal(&self, testnet: &Testnet) -> Option<String> {
        if testnet.name.starts_with(|first: char| first.is_ascii_digit()) {
            return Some(
                "metadata.name: on Kubernetes it names a Service, and must begin with a letter".to_owned(),
            );
        }
        if let Err(why) = object_size::check(testnet) {
            return Some(why);
        }
        (self.catalog)(&plan_testnet(testnet)).ok()?.pods().err()
    }

    fn script_error(&self, field: &str, script: &Script, _: Option<&Path>) -> Option<FieldError> {
        let message = "on Kubernetes the script runs in a pod, and needs an `image` that has its program";
        script.image.is_none().then(|| FieldError { field: field.to_owned(), message: message.to_owned() })
    }
}
