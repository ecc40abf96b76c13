//! Runs the bundled chains `bitcoin` and `btcd` with real programs.

use netsplit_e2e::{Lab, PATIENCE, bitcoind, btcd};

use super::local_commands;

#[test]
fn the_commands_of_the_guide_pass_and_btcd_stays_in_its_folder() {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_BITCOIND", &bitcoind());
    lab.set("NETSPLIT_BTCD", &btcd());
    for command in local_commands("docs/guides/implementations.md") {
        println!("{}", lab.ok(&command.split_whitespace().collect::<Vec<_>>()));
    }
    assert!(lab.report("report.html").contains("by-implementation"));

    lab.ok(&["up", "-f", "bitcoin.yaml", "--detach"]);
    lab.above("bitcoin", 150, PATIENCE);
    lab.ok(&["exec", "btcd-0", "--", "test", "-d", ".btcd"]);
    lab.ok(&["down", "bitcoin"]);
    lab.assert_nothing_left();
}
