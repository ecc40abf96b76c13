//! Declared chains in pods, from images that hold their program and nothing else, not even a shell.

use std::path::Path;

use netsplit_e2e::{cometbft, exit};

use crate::{command_line::Namespaced, everywhere::Place as _};

/// A bundled chain with an image, as a user would copy and edit it.
fn with_image(place: &Namespaced<'_>, chain: &str, program: &Path, user: &str) -> String {
    let image = place.here.cluster.image_of(program, user);
    place.lab().ok(&["chain", "show", chain]).replace("\nspec:\n", &format!("\nspec:\n  image: {image}\n"))
}

#[test]
fn a_split_forks_litecoin_and_the_report_draws_it() {
    let Some(place) = Namespaced::new("litecoin") else { return };
    let lab = place.lab();
    let example = lab.write("litecoin.yaml", include_str!("../../../examples/litecoin.yaml"));
    let refused = lab.run(&["run", &example]);
    assert!(
        refused.code == Some(exit::USAGE) && refused.stderr.contains("pods need `image`"),
        "{refused:#?}"
    );

    // Debian has a script of that name on the PATH.
    let program = Path::new("/usr/lib/litecoin/litecoind");
    lab.write("chain.yaml", &with_image(&place, "litecoin", program, "1234:1234"));
    let (code, outcome) = lab.decided(&example);
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    assert!(lab.report("report.html").contains("a fork after block"));
    place.nothing_left();
    assert_eq!(place.here.namespace.ok(&["get", "chains.netsplit.dev", "--output=name"]), "");
}

#[test]
fn a_testnet_waits_for_its_chain_and_keeps_it() {
    let Some(place) = Namespaced::new("cometbft") else { return };
    let here = &place.here;
    let example = include_str!("../../../examples/cometbft.yaml").replace("cometbft: {}", "name: mine");
    let (testnet, experiment) = example.split_once("---\n").unwrap();
    here.namespace.apply(testnet);
    here.wait_for("testnet/cometbft", "condition=Ready=false");
    assert!(here.message("testnet/cometbft", "Ready").contains("waits for the Chain `mine`"));

    let chain = with_image(&place, "cometbft", &cometbft(), "");
    here.namespace.apply(&chain.replace("{name: cometbft}", "{name: mine}"));
    here.wait_for("testnet/cometbft", "condition=Ready");
    here.namespace.ok(&["delete", "chains.netsplit.dev/mine"]);
    here.replace_operator();

    let lab = place.lab();
    // A cut in a cluster ends later, and so does TCP's wait.
    let (code, outcome) =
        lab.decided(&lab.write("split.yaml", &experiment.replace("within: 15s", "within: 30s")));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    assert!(lab.status("cometbft").nodes.iter().all(|node| node.final_height > 0 && node.peers > 0));
}
