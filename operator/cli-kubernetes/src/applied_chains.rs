//! Reads the Chains that users have applied to a namespace, for testnets whose Chain is in no file.

use std::{collections::HashMap, time::Duration};

use anyhow::{Context as _, Result};
use kube::ResourceExt as _;
use netsplit_chain_api::Catalog;
use netsplit_cli_base::rules::ChainLookup;
use netsplit_controller::plain::MADE_BY;
use netsplit_spec::bundled;
use parking_lot::Mutex;

use super::api::Cluster;

const READ_LIMIT: Duration = Duration::from_secs(30);

/// The Chains of one namespace. The cluster is not contacted until one of them is needed.
#[derive(Debug)]
pub struct AppliedChains {
    namespace: Option<String>,
    catalog: Catalog,
    is_dry_run: bool,
    /// Each Chain is read once, so that all runs of a command use the same version.
    known: Mutex<HashMap<String, ChainLookup>>,
}

impl AppliedChains {
    pub fn new(namespace: Option<String>, catalog: Catalog, is_dry_run: bool) -> Self {
        Self { namespace, catalog, is_dry_run, known: Mutex::default() }
    }

    /// Looks for a Chain, and blocks until the cluster answers. Returns `None` if the name needs no lookup.
    pub fn find(&self, name: &str) -> Option<ChainLookup> {
        // The name has not been validated yet, and becomes part of a URL.
        let is_name = !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
        let is_built_in = name == netsplit_spec::Chain::Netsplit.as_str();
        if !is_name || is_built_in || (self.is_dry_run && bundled::find(name).is_some()) {
            return None;
        }
        let read = || {
            // Files are parsed synchronously, often inside the command's runtime, where no other one can start.
            let read = std::thread::scope(|scope| scope.spawn(|| self.read(name)).join());
            read.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).unwrap_or_else(|error| {
                ChainLookup::Unavailable(format!("cannot look for it in the cluster: {error:#}"))
            })
        };
        Some(self.known.lock().entry(name.to_owned()).or_insert_with(read).clone())
    }

    fn read(&self, name: &str) -> Result<ChainLookup> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let cluster = Cluster::connect(self.namespace.clone(), self.catalog).await?;
            let found = tokio::time::timeout(READ_LIMIT, look_up(&cluster, name)).await;
            found.context("the API server does not answer")?
        })
    }
}

async fn look_up(cluster: &Cluster, name: &str) -> Result<ChainLookup> {
    let namespace = &cluster.namespace;
    let found = cluster.chains().get_opt(name).await;
    Ok(match found.map_err(|error| cluster.explain(error, "cannot read the Chain"))? {
        None => ChainLookup::Unavailable(format!("namespace {namespace} has no such Chain either")),
        // Its command may replace or delete it at any time.
        Some(object) if object.labels().contains_key(MADE_BY) => ChainLookup::Unavailable(format!(
            "the Chain in namespace {namespace} is another netsplit command's temporary copy: to keep and \
             use it, run `kubectl -n {namespace} label chains.netsplit.dev/{name} {MADE_BY}-`"
        )),
        Some(object) => match object.read() {
            Ok(declaration) => ChainLookup::Found(declaration),
            Err(problems) => ChainLookup::Invalid(format!(
                "the Chain `{name}` in namespace {namespace} has errors; correct them with `kubectl -n \
                 {namespace} edit chains.netsplit.dev/{name}`:\n{problems}"
            )),
        },
    })
}
