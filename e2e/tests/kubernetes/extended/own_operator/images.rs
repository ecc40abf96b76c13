//! Scenarios in which the operator is configured with other images for its nodes.

use std::time::{Duration, Instant};

use netsplit_e2e::{Cluster, Edit as _, until};

use crate::{
    extended::blocked::is_reported,
    installed::{Installed, PATIENCE, testnet},
};

#[test]
fn a_missing_image_is_reported_until_it_is_loaded() {
    if !Cluster::is_ours_or("it loads an image into its node") {
        return;
    }
    let here = Installed::own("image", &[]);
    let images = here.cluster.images();
    let late = format!("localhost/netsplit-node:late-{}", std::process::id());
    let operator = here.namespace.ok(&["get", "deployment/netsplit", "--output=json"]);
    here.namespace.apply(&operator.edited(&images.node, &late));
    here.namespace.ok(&["rollout", "status", "deployment/netsplit", "--timeout=60s"]);
    // The earlier operator leads until it exits, and would give the node the image that exists.
    until("the earlier operator is gone", PATIENCE, || {
        let pods = ["get", "pods", "--selector=app.kubernetes.io/name=netsplit", "--output=name"];
        here.namespace.ok(&pods).lines().count() == 1
    });
    here.namespace.apply(&testnet("net", 1, ""));
    is_reported(
        &here,
        "net",
        "ImageMissing",
        &[&late, "load it into the cluster's nodes", "image.pullPolicy=IfNotPresent"],
    );
    here.cluster.tag(&images.node, &late);
    here.wait_for("testnet/net", "condition=Ready");
}

/// Pods are replaced one at a time, even across two groups of validators, because the chain needs three of
/// the four.
#[test]
fn finality_goes_on_while_the_image_is_upgraded() {
    if !Cluster::is_ours_or("it loads an image into its node") {
        return;
    }
    let here = Installed::own("upgraded", &[]);
    let _volumes = here.cluster.volumes(&here.namespace.name, "net", &["a-0", "a-1", "b-0", "b-1"]);
    let groups = "{name: a, role: validator, count: 2}, {name: b, role: validator, count: 2}";
    here.namespace.apply(
        &testnet("net", 1, "  storage: 64Mi\n")
            .edited("{name: validator, role: validator, count: 1}", groups),
    );
    here.wait_for("testnet/net", "condition=Ready");
    let images = here.cluster.images();
    let next = format!("next-{}", std::process::id());
    let renamed = |image: &str| {
        let (name, _) = image.rsplit_once(':').expect("name:tag");
        let renamed = format!("{name}:{next}");
        here.cluster.tag(image, &renamed);
        renamed
    };
    let [node, _] = [&images.node, &images.netsplit].map(|image| renamed(image));

    here.helm("upgrade", &[&format!("image.tag={next}")]);
    let look = || {
        let pod = "{.spec.containers[0].image} {.status.conditions[?(@.type==\"Ready\")].status}";
        let output = format!("--output=jsonpath={{range .items[*]}}{pod}{{\"\\n\"}}{{end}}");
        here.namespace.ok(&["get", "pods", "--selector=netsplit.dev/testnet=net", &output])
    };
    let mut height = 0;
    let mut since = Instant::now();
    let mut longest = Duration::ZERO;
    until("every pod has the other image", PATIENCE, || {
        let pods = look();
        let ready = pods.lines().filter(|pod| pod.ends_with("True")).count();
        assert!(ready >= 3, "more than one pod is not ready:\n{pods}");
        let seen =
            here.heights(&["net-a-0", "net-a-1", "net-b-0", "net-b-1"]).into_iter().max().unwrap_or_default();
        if seen > height {
            longest = longest.max(since.elapsed());
            height = seen;
            since = Instant::now();
        }
        ready == 4 && pods.lines().all(|pod| pod.starts_with(&node))
    });
    assert!(longest < Duration::from_secs(15), "no block was final for {longest:?}");
    here.wait_for("testnet/net", "condition=Ready");
}
