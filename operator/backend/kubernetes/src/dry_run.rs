//! Dry runs that check whether the API server would accept a pod and its volume claims.

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, Volume},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, Client, ResourceExt as _, api::PostParams};

/// Fails if the API server would refuse the pod, or does not answer.
pub async fn would_take(client: &Client, set: &StatefulSet, pod: &str) -> kube::Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace(set));
    match pods.create(&dry_run(), &pod_of(set, pod)).await {
        // The pod exists, so it was accepted.
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        answer => answer.map(drop),
    }
}

/// Fails if the API server would refuse the pod's volume claims, which the set's controller creates before
/// the pod.
pub(super) async fn would_take_claims(client: &Client, set: &StatefulSet, pod: &str) -> kube::Result<()> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace(set));
    for (_, claim) in claims(set, pod) {
        // The API server checks quotas before names: a full quota would refuse even an existing claim.
        if api.get_metadata_opt(&claim.name_any()).await?.is_some() {
            continue;
        }
        match api.create(&dry_run(), &claim).await {
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            answer => drop(answer?),
        }
    }
    Ok(())
}

fn dry_run() -> PostParams {
    PostParams { dry_run: true, ..PostParams::default() }
}

fn namespace(set: &StatefulSet) -> &str {
    set.metadata.namespace.as_deref().unwrap_or_default()
}

/// Builds the pod as the set's controller would create it.
fn pod_of(set: &StatefulSet, name: &str) -> Pod {
    let template = set.spec.template.clone();
    let mut spec = template.spec;
    if let Some(spec) = &mut spec {
        // Without its volumes the pod would be refused as invalid before anything else is checked.
        let volumes = claims(set, name).into_iter().map(|(volume, claim)| Volume {
            name: volume,
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim.name_any(),
                read_only: None,
            }),
            ..Volume::default()
        });
        spec.volumes.get_or_insert_default().extend(volumes);
    }
    Pod {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: set.metadata.namespace.clone(),
            ..template.metadata.unwrap_or_default()
        },
        spec,
        status: None,
    }
}

/// Returns the claims of a pod, each with the volume name that the pod's containers mount.
fn claims(set: &StatefulSet, pod: &str) -> Vec<(String, PersistentVolumeClaim)> {
    let claim = |template: &PersistentVolumeClaim| {
        let volume = template.name_any();
        let mut claim = template.clone();
        claim.metadata.name = Some(format!("{volume}-{pod}"));
        claim.metadata.namespace.clone_from(&set.metadata.namespace);
        (volume, claim)
    };
    set.spec.volume_claim_templates.iter().flatten().map(claim).collect()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use kube::client::Body;
    use tonic::codegen::http::{Method, Request, Response};

    use super::*;

    fn set() -> StatefulSet {
        let mount = serde_json::json!({ "name": "data", "mountPath": "/data" });
        serde_json::from_value(serde_json::json!({
            "metadata": { "name": "net-v", "namespace": "ns" },
            "spec": {
                "selector": {},
                "template": { "spec": { "containers": [{ "name": "node", "volumeMounts": [mount] }] } },
                "volumeClaimTemplates": [{ "metadata": { "name": "data" }, "spec": {} }],
            },
        }))
        .unwrap()
    }

    #[test]
    fn a_pod_has_the_volumes_that_its_set_claims() {
        let pod = pod_of(&set(), "net-v-3");
        let volumes = pod.spec.unwrap().volumes.unwrap();
        let [volume] = volumes.as_slice() else { panic!("{volumes:?}") };
        let claim = volume.persistent_volume_claim.as_ref().unwrap();
        assert_eq!((volume.name.as_str(), claim.claim_name.as_str()), ("data", "data-net-v-3"));
    }

    /// Returns a mock API server with a full quota, on which the claims of `net-v-0` exist.
    fn full() -> Client {
        let answer = |request: Request<Body>| async move {
            let is_there = request.method() == Method::GET && request.uri().path().ends_with("/data-net-v-0");
            let (code, body): (u16, serde_json::Value) = if is_there {
                let meta = serde_json::json!({ "name": "data-net-v-0", "namespace": "ns" });
                let kind = "PartialObjectMetadata";
                (200, serde_json::json!({ "kind": kind, "apiVersion": "meta.k8s.io/v1", "metadata": meta }))
            } else {
                let is_read = request.method() == Method::GET;
                let (code, reason) = if is_read { (404, "NotFound") } else { (403, "Forbidden") };
                let why = serde_json::json!({
                    "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": "exceeded quota: few",
                });
                (code, why)
            };
            let answer = Response::builder().status(code).body(Body::from(body.to_string().into_bytes()));
            Ok::<_, Infallible>(answer.expect("it is an answer"))
        };
        Client::new(tower::service_fn(answer), "ns")
    }

    #[tokio::test]
    async fn a_full_quota_refuses_new_claims_only() {
        would_take_claims(&full(), &set(), "net-v-0").await.unwrap();
        let refused = would_take_claims(&full(), &set(), "net-v-1").await.unwrap_err();
        assert!(matches!(&refused, kube::Error::Api(status) if status.code == 403), "{refused:?}");
    }
}
