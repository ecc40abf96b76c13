//! Restarts and upgrades of a sidecar in its own container.

use std::path::Path;

use netsplit_e2e::Claim;
use serde_json::json;

use crate::{everywhere::single_processes, namespaced::Namespaced};

#[test]
fn a_sidecar_gets_a_new_image_and_is_restarted_alone() {
    let Some(place) = Namespaced::new("alone") else { return };
    let cluster = &place.here.cluster;
    let perl = Path::new("/usr/bin/perl");
    let old = cluster.image_of(perl, "1234:1234");
    let new = cluster.image_with(&[perl, Path::new("/usr/bin/true")], "1234:1234");
    let namespace = &place.here.namespace.name;
    let _volume = cluster.volume(&Claim { namespace, name: "data-two-v-0", class: "kept", size: "64Mi" });
    let storage = json!({ "storage": "64Mi", "storageClassName": "kept" });
    single_processes::a_sidecar_is_upgraded_and_restarted_alone(&place, "/perl", [&old, &new], storage);
}
