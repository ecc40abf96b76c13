//! Checks whether a namespace of a cluster can run testnets, and whether this user has the required
//! permissions.

mod definitions;
mod kernels;
mod machines;

use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::{
    Api,
    api::{ListParams, PostParams},
};
use netsplit_cli_base::targets::{Check, CheckStatus};

use super::{
    api::{Cluster, minor},
    operator::{self, Problem, State},
};

/// The oldest supported minor version of Kubernetes. It is the first with sidecar containers that start
/// before the node and stop after it.
const OLDEST_MINOR: u32 = 29;

/// The required permissions. Each entry has the API group, resource, subresource and verb, followed by the
/// commands that need the permission.
const RIGHTS: [(&str, &str, &str, &str, &str); 12] = [
    ("netsplit.dev", "testnets", "", "create", "`up`"),
    ("netsplit.dev", "testnets", "", "delete", "`down`"),
    ("netsplit.dev", "experiments", "", "create", "`run`, `split` and `cut`"),
    ("netsplit.dev", "experiments", "", "delete", "`heal`"),
    ("", "pods", "", "list", "`status`"),
    ("", "pods", "log", "get", "`logs`"),
    ("", "pods", "proxy", "get", "each node's height in `status`"),
    ("netsplit.dev", "testnets", "", "patch", "`load`"),
    // Streaming connections are opened with GET. Since Kubernetes 1.35, the API server also requires `create`
    // for them.
    ("", "pods", "portforward", "get", "`load` and `top`"),
    ("", "pods", "portforward", "create", "`load` and `top`"),
    ("", "pods", "exec", "get", "`exec`"),
    ("", "pods", "exec", "create", "`exec`"),
];

pub async fn examine(cluster: &Cluster) -> Vec<Check> {
    let version = version(cluster).await;
    if version.status == CheckStatus::Fail {
        return vec![version];
    }
    let kinds = kinds(cluster).await;
    // If the custom resources are not installed, there is no schema to compare.
    let is_installed = kinds.status == CheckStatus::Ok;
    let mut checks = vec![version, kinds];
    if is_installed {
        checks.push(definitions::examine(&cluster.client).await);
    }
    let operator = operator(cluster).await;
    // The pods of this check use the image of a running operator.
    let machines =
        if operator.status == CheckStatus::Ok { Some(machines::examine(cluster).await) } else { None };
    checks.push(operator);
    checks.extend(machines);
    checks.push(kernels::examine(cluster).await);
    checks.push(rights(cluster).await);
    checks
}

fn check(name: &str, status: CheckStatus, detail: String, fix: String) -> Check {
    Check { name: name.to_owned(), status, detail, fix }
}

async fn version(cluster: &Cluster) -> Check {
    let name = "API server";
    match cluster.client.apiserver_version().await {
        Err(error) => {
            let fix = "set KUBECONFIG, or choose a context: `kubectl config use-context NAME`".to_owned();
            check(name, CheckStatus::Fail, format!("it does not answer: {error}"), fix)
        }
        Ok(info) => {
            let is_old = minor(&info).is_some_and(|minor| minor < OLDEST_MINOR);
            let status = if is_old { CheckStatus::Fail } else { CheckStatus::Ok };
            let fix =
                if is_old { format!("1.{OLDEST_MINOR} is the oldest that works") } else { String::new() };
            check(name, status, format!("Kubernetes {}", info.git_version), fix)
        }
    }
}

async fn kinds(cluster: &Cluster) -> Check {
    let name = "netsplit";
    match cluster.testnets().list(&ListParams::default().limit(1)).await {
        Ok(_) => check(name, CheckStatus::Ok, "its custom resources are installed".to_owned(), String::new()),
        Err(kube::Error::Api(status)) if status.code == 404 => {
            let fix = format!("helm install netsplit charts/netsplit --namespace {}", cluster.namespace);
            check(name, CheckStatus::Fail, "it is not installed".to_owned(), fix)
        }
        Err(error) => check(name, CheckStatus::Fail, error.to_string(), "ask for the role `edit`".to_owned()),
    }
}

async fn operator(cluster: &Cluster) -> Check {
    let name = "operator";
    match operator::state(cluster).await {
        State::Leading { holder, .. } => {
            check(name, CheckStatus::Ok, format!("{holder} leads"), String::new())
        }
        starting @ State::Starting { .. } => {
            check(name, CheckStatus::Warn, starting.to_string(), String::new())
        }
        State::Missing(Problem { what, fix }) => check(name, CheckStatus::Fail, what, fix),
        State::Unseen(Problem { what, fix }) => check(name, CheckStatus::Warn, what, fix),
    }
}

async fn rights(cluster: &Cluster) -> Check {
    let name = "your rights";
    let reviews: Api<SelfSubjectAccessReview> = Api::all(cluster.client.clone());
    let mut denied = Vec::new();
    for (group, resource, subresource, verb, without) in RIGHTS {
        let attributes = ResourceAttributes {
            group: Some(group.to_owned()),
            resource: Some(resource.to_owned()),
            subresource: Some(subresource.to_owned()).filter(|name| !name.is_empty()),
            verb: Some(verb.to_owned()),
            namespace: Some(cluster.namespace.clone()),
            ..ResourceAttributes::default()
        };
        let spec = SelfSubjectAccessReviewSpec {
            resource_attributes: Some(attributes),
            ..SelfSubjectAccessReviewSpec::default()
        };
        let review = SelfSubjectAccessReview { spec, ..SelfSubjectAccessReview::default() };
        match reviews.create(&PostParams::default(), &review).await {
            Ok(answer) if answer.status.as_ref().is_some_and(|status| status.allowed) => {}
            Ok(_) if denied.contains(&without) => {}
            Ok(_) => denied.push(without),
            Err(error) => {
                let detail = format!("they cannot be checked: {error}");
                return check(name, CheckStatus::Warn, detail, String::new());
            }
        }
    }
    if denied.is_empty() {
        return check(name, CheckStatus::Ok, "every command works".to_owned(), String::new());
    }
    let fix = format!("ask for the role `edit` in namespace {}", cluster.namespace);
    check(name, CheckStatus::Fail, format!("they do not allow {}", denied.join(", ")), fix)
}
