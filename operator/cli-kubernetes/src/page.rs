//! Finds the live page on Kubernetes, where the leading operator serves it on its pod's loopback interface.

use anyhow::{Result, bail};
use kube::Api;
use netsplit_cli_base::targets::Page;
use netsplit_controller::{PAGE_PORT, page_token};
use netsplit_web::TestnetId;

use super::{
    api::{Cluster, forwarded},
    operator::{self, State},
};

pub async fn find(cluster: &Cluster, name: &str) -> Result<Page> {
    let (holder, namespace) = match operator::state(cluster).await {
        State::Leading { holder, namespace } => (holder, namespace),
        other => bail!("{other}"),
    };
    // A leader's identity consists of its pod's name and its start time.
    let pod = holder.rsplit_once('-').map_or(holder.as_str(), |(pod, _)| pod);
    let token = match page_token(&cluster.client, &namespace).await {
        Ok(Some(token)) => Some(token.reveal().to_owned()),
        Ok(None) => {
            bail!("the operator in namespace {namespace} is from a release without the live page: upgrade it")
        }
        Err(kube::Error::Api(status)) if status.code == 403 => None,
        Err(error) => return Err(cluster.explain(error, "cannot read the token of the live page")),
    };
    let testnet = TestnetId { namespace: Some(cluster.namespace.clone()), name: name.to_owned() }.to_string();
    let connect = forwarded(Api::namespaced(cluster.client.clone(), &namespace), pod.to_owned(), PAGE_PORT);
    Ok(Page {
        forward: Some(format!("kubectl -n {namespace} port-forward pod/{pod} {PAGE_PORT}")),
        ..Page::new(format!("http://127.0.0.1:{PAGE_PORT}/?testnet={testnet}"), token, testnet, connect)
    })
}
