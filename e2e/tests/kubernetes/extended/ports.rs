//! Named ports in pods.

use std::path::Path;

use crate::{everywhere::ports, namespaced::Namespaced};

#[test]
fn a_named_port_is_called_and_listed_in_the_pod() {
    let Some(place) = Namespaced::new("named-ports") else { return };
    let image = place.here.cluster.image_of(Path::new("/usr/bin/perl"), "1234:1234");
    ports::calls_checks_and_scripts_know_a_named_port(&place, "/perl", &image);
    let of_pod = |path| place.here.get("pod/ports-v-0", path);
    assert_eq!(of_pod(".spec.containers[0].ports[?(@.containerPort==9596)].name"), "named-0");
    assert_eq!(of_pod(r".metadata.annotations.netsplit\.dev/named-0-metrics-path"), "/stats");
}
