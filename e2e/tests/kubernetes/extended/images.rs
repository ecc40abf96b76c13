//! Checks that the images are small, and that they run under the strictest Pod Security level.

use std::fs;

use netsplit_e2e::{Cluster, programs};

use crate::alone;

/// The size limit of each uncompressed archive in MiB, with the tests' stripped programs. These are mostly
/// unoptimized, and so larger than those of a release. The limit ensures that growth is deliberate.
const LARGEST: [(&str, u64); 2] = [("netsplit.tar", 150), ("netsplit-node.tar", 52)];

/// The `restricted` level is the strictest. The pods run as a user other than root, without capabilities, and
/// with a read-only root file system.
#[test]
fn both_images_run_at_the_restricted_level() {
    let _alone = alone();
    let cluster = Cluster::shared();
    let namespace = cluster.namespace("images");
    let label = "pod-security.kubernetes.io/enforce=restricted";
    cluster.ok(cluster.kubectl(&["label", "namespace", &namespace.name, label]));
    let images = cluster.images();
    for (name, image) in [("netsplit", &images.netsplit), ("netsplit-node", &images.node)] {
        namespace.apply(&format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec:\n  restartPolicy: Never\n  containers:\n    \
             - name: it\n      image: {image}\n      imagePullPolicy: {policy}\n      args: [--version]\n      \
             securityContext:\n        runAsNonRoot: true\n        readOnlyRootFilesystem: true\n        \
             allowPrivilegeEscalation: false\n        capabilities: {{drop: [ALL]}}\n        \
             seccompProfile: {{type: RuntimeDefault}}\n",
            policy = images.pull_policy
        ));
        namespace.ok(&[
            "wait",
            "--for=jsonpath={.status.phase}=Succeeded",
            &format!("pod/{name}"),
            "--timeout=60s",
        ]);
        let said = namespace.ok(&["logs", name]);
        assert!(said.starts_with(&format!("{name} ")), "{name} --version says: {said}");
    }
}

#[test]
fn both_images_are_small() {
    if !Cluster::is_ours_or("the archives of its images are not here") {
        return;
    }
    // The archives are made for the cluster.
    Cluster::shared();
    for (archive, most) in LARGEST {
        let path = programs().join("images").join(archive);
        let size =
            fs::metadata(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display())).len() >> 20;
        assert!(size <= most, "{archive} has {size} MiB, and {most} are the most");
    }
}
