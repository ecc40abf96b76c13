//! Groups with their own images, upgrades, and sidecars in pods.

use std::path::Path;

use netsplit_e2e::{Claim, exit, programs, until};

use crate::{everywhere::Place as _, installed::experiment, namespaced::Namespaced};

#[test]
fn an_upgrade_keeps_pod_and_data_and_outlasts_both_operator_and_pod() {
    let Some(place) = Namespaced::with_own_operator("upgrade", &[]) else { return };
    let here = &place.here;
    let lab = place.lab();
    let image =
        here.cluster.image_with(&[&programs().join("netsplit-node"), Path::new("/usr/bin/sleep")], "");
    let volume = |name| {
        here.cluster.volume(&Claim { namespace: &here.namespace.name, name, class: "kept", size: "64Mi" })
    };
    let _volumes = ["data-quickstart-v-0", "data-quickstart-f-0"].map(volume);
    let testnet = format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: quickstart}}\n\
         spec:\n  consensus: {{bft: {{blockTime: 200ms}}}}\n  storage: 64Mi\n  storageClassName: kept\n  nodes:\n  \
         - {{name: v, role: validator}}\n  \
         - {{name: f, role: full, image: '{image}', sidecars: [{{name: helper, command: sleep 600}}]}}\n"
    );
    lab.ok(&["up", "-f", &lab.write("quickstart.yaml", &testnet), "--detach"]);
    let run = |name: &str, faults: &str, expect: &str| {
        let spec = format!("settle: 0\n  faults: [{faults}]\n  expect: [{expect}]");
        lab.experiment(&lab.write("e.yaml", &experiment(name, &spec)))
    };
    let pod = here.uid("quickstart-v-0");

    // The only validator has the only copy of what it has signed: the chain goes on only with its data.
    let faults = format!(
        "{{name: up, at: 0, upgrade: [v], to: {{image: '{image}'}}}}, {{at: 0, for: 2s, kill: [f], process: helper}}"
    );
    // The log is followed into the new container.
    let expect = "{recover: {within: 1m, after: up}}, agreement, {log: {never: panicked}}, \
                  {log: {seen: node starts, within: 1m, after: up, of: [v]}}";
    let (code, outcome) = run("up", &faults, expect);
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    assert!(
        outcome
            .faults
            .iter()
            .any(|fault| fault.evidence.contains(&format!("to netsplit-node in {image} (sha256:"))),
        "{:?}",
        outcome.faults
    );
    assert_eq!(here.uid("quickstart-v-0"), pod);

    let (code, outcome) =
        run("typo", "{at: 0, upgrade: [v], to: {image: 'localhost/absent:1'}}", "agreement");
    assert!(
        code == exit::INVALID && outcome.words().contains("v-0 cannot start with the upgrade"),
        "{}",
        outcome.words()
    );

    here.replace_operator();
    here.namespace.ok(&["delete", "pod", "quickstart-v-0"]);
    let height = lab.status("quickstart").top();
    until("the new pod runs the upgrade", place.limit(), || {
        let is_back = here.uid("quickstart-v-0").is_some_and(|uid| Some(uid) != pod);
        is_back
            && here.get("pod/quickstart-v-0", ".spec.containers[0].image") == image
            && lab.status("quickstart").floor() > height + 10
    });
    let status = lab.status("quickstart");
    assert_eq!((&status.node("v-0").image, &status.node("v-0").digest), (&image, &status.node("f-0").digest));
    lab.ok(&["down"]);
    place.nothing_left();
}
