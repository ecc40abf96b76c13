//! A Chain that is an object of the cluster.

use netsplit_e2e::{Edit as _, cometbft, with_generous_limits};

use crate::{everywhere::Place as _, extended::declared::with_image, namespaced::Namespaced};

#[test]
fn a_testnet_waits_for_its_chain_and_keeps_it() {
    let Some(place) = Namespaced::with_own_operator("cometbft", &[]) else { return };
    let here = &place.here;
    // With the example's load, CometBFT in pods needs most of two cores.
    let example = include_str!("../../../../../examples/cometbft.yaml")
        .edited("    name: cometbft", "    name: mine")
        .edited("50/s", "5/s");
    let (testnet, experiment) = example.split_once("---\n").unwrap();
    here.namespace.apply(testnet);
    here.wait_for("testnet/cometbft", "condition=Ready=false");
    assert!(here.message("testnet/cometbft", "Ready").contains("waits for the Chain `mine`"));

    let chain = with_image(&place, "cometbft", &cometbft(), "");
    here.namespace.apply(&chain.edited("{name: cometbft}", "{name: mine}"));
    here.wait_for("testnet/cometbft", "condition=Ready");
    here.wait_for("chain/mine", "condition=Ready");
    here.wait_for("testnet/cometbft", "condition=ChainUpToDate");
    let reserved_port = r#"--patch={"spec":{"ports":{"api":26603}}}"#;
    here.namespace.ok(&["patch", "chain/mine", "--type=merge", reserved_port]);
    here.wait_for("chain/mine", "condition=Stalled");
    let table = here.namespace.ok(&["get", "chain/mine"]);
    assert!(table.contains(" false ") && table.contains("spec.ports.api"), "{table}");
    here.wait_for("testnet/cometbft", "condition=ChainUpToDate=false");
    here.namespace.ok(&["delete", "chains.netsplit.dev/mine"]);
    here.replace_operator();

    let lab = place.lab();
    lab.passes(&lab.write("split.yaml", &with_generous_limits(experiment)));
    assert!(lab.status("cometbft").nodes.iter().all(|node| node.final_height > 0 && node.peers > 0));
}
