//! Scenarios that run the examples in which nodes join, leave and cheat.

use netsplit_e2e::{Edit as _, Lab, exit, with_generous_limits};

use super::Place;

pub const BYZANTINE: &str = include_str!("../../../examples/byzantine.yaml");
pub const ECLIPSE: &str = include_str!("../../../examples/eclipse.yaml");
const CHURN: &str = include_str!("../../../examples/churn.yaml");

/// Runs an example with generous limits, and leaves its testnet running.
pub fn passes_and_stays_up(lab: &Lab, example: &str) {
    let file = lab.write("example.yaml", &with_generous_limits(example));
    lab.ok(&["up", "-f", &file, "--detach"]);
    lab.passes(&file);
}

fn has_logged(lab: &Lab, node: &str, text: &str) {
    let log = lab.ok(&["logs", node]);
    assert!(log.contains(text), "{node} has not logged {text:?}:\n{log}");
}

pub fn nodes_join_leave_and_are_scaled_while_the_others_run_on(place: &impl Place) {
    let lab = place.lab();
    passes_and_stays_up(lab, &CHURN.edited("transfersPerSecond: 50", "transfersPerSecond: 10"));
    has_logged(lab, "late-0", "made this node a newcomer");

    let processes = || ["validator-0", "full-0", "phone-0"].map(|node| place.process("churn", node));
    let (before, height) = (processes(), lab.above("churn", 110, place.limit()).top());
    let mut followed = lab.start(&["logs", "full", "-n", "1", "-f"]);
    followed.wait_for("full-0 | ", place.limit());
    lab.ok(&["scale", "full=3", "late=0"]);
    followed.wait_for("full-2 | ", place.limit());
    drop(followed);
    let status = lab.status("churn");
    assert!(status.node("full-2").final_height >= height && status.nodes.len() == 8, "{status:?}");
    has_logged(lab, "full-2", "snapshot restored");

    lab.ok(&["cut", "full-2", "validator"]);
    for refused in ["full=4", "validator=5", "fool=1"] {
        assert_eq!(lab.run(&["scale", refused]).code, Some(exit::USAGE), "{refused}");
    }
    assert_eq!(processes(), before);
    lab.ok(&["down"]);
    place.nothing_left();
}

pub fn cheats_delay_neither_the_chain_nor_a_newcomer(place: &impl Place, example: &str) {
    let lab = place.lab();
    passes_and_stays_up(lab, example);
    has_logged(lab, "validator-0", "a validator signed twice");
    lab.ok(&["down"]);
    place.nothing_left();
}
