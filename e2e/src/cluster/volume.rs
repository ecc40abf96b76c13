//! Persistent volumes on the test cluster, which has no provisioner.

use super::Cluster;

impl Cluster {
    /// Makes a volume on our own cluster's node, for one claim only.
    pub fn volume(&self, claim: &Claim<'_>) -> Volume<'_> {
        assert!(self.slot.is_some(), "a user's own cluster has volumes of its own");
        let Claim { namespace, name, class, size } = claim;
        let volume = format!("{namespace}-{name}");
        // All files of our own cluster are next to its kubeconfig, and its node sees them at the same path.
        let folder = self.kubeconfig.with_file_name("volumes").join(&volume);
        std::fs::create_dir_all(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        self.apply(&format!(
            "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: {volume}}}\nspec:\n  capacity: {{storage: {size}}}\n  \
             accessModes: [ReadWriteOnce]\n  persistentVolumeReclaimPolicy: Retain\n  storageClassName: {class:?}\n  \
             claimRef: {{namespace: {namespace}, name: {name}}}\n  local: {{path: {}}}\n  nodeAffinity:\n    required:\n      \
             nodeSelectorTerms: [{{matchExpressions: [{{key: kubernetes.io/os, operator: Exists}}]}}]\n",
            folder.display()
        ));
        Volume { cluster: self, name: volume }
    }

    /// Makes the volumes of a testnet with `storage: 64Mi`, because only root can write to those that our own cluster
    /// provisions. A user's cluster needs none.
    pub fn volumes(&self, namespace: &str, testnet: &str, nodes: &[&str]) -> Vec<Volume<'_>> {
        let of_node = |node| {
            let name = format!("data-{testnet}-{node}");
            self.volume(&Claim { namespace, name: &name, class: "standard", size: "64Mi" })
        };
        nodes.iter().filter(|_| self.slot.is_some()).map(of_node).collect()
    }
}

/// The claim for which a volume is created.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    /// The claim's storage class, or an empty string for none.
    pub class: &'a str,
    pub size: &'a str,
}

/// A volume of our own cluster. It is deleted when this is dropped.
#[derive(Debug)]
pub struct Volume<'a> {
    cluster: &'a Cluster,
    name: String,
}

impl Drop for Volume<'_> {
    fn drop(&mut self) {
        self.cluster.discard("persistentvolume", &self.name);
    }
}
