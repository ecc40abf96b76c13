//! Two final blocks at one height must be reported as a fork, and as nothing else.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use netsplit_e2e::{Experiment, Lab, PATIENCE, Testnet, exit};

const BYZANTINE: &str = "validator-2|validator-3";

/// Half of the validators sign for both sides of a partition, more than consensus tolerates. Each side
/// finalizes its own blocks, and the verdict names the height and the two honest nodes.
#[test]
fn a_fork_by_byzantine_validators_fails_and_is_named() {
    let lab = Lab::with_programs(with_byzantine_nodes);
    let mut experiment = Experiment { lasts: 20, ..Experiment::halves("betrayed") }.expect("agreement: {}");
    experiment.fault = "partition: [[validator-0], [validator-1]]\n      rest: bridge".to_owned();
    let file = lab.write("betrayed.yaml", &experiment.with(&Testnet::new("betrayed")));
    let mut run = lab.start(&["run", &file, "--json", "--keep"]);
    run.wait_for("fault-proven", PATIENCE);
    fs::write(lab.state().with_file_name("bin").join("betray"), "").unwrap();
    let (code, outcome) = run.verdict();
    let words = outcome.words();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::FAILED, "Failed"), "{words}");
    assert!(outcome.faults[0].proven, "the fault was real: {:?}", outcome.faults);
    let named = words.split("at height ").skip(1).any(|fork| {
        let fork = fork.trim_start_matches(|c: char| c.is_ascii_digit());
        [("validator-0", "validator-1"), ("validator-1", "validator-0")].into_iter().any(|(one, other)| {
            fork.starts_with(&format!(" {one} finalized "))
                && fork.contains(&format!(", and {other} finalized "))
        })
    });
    assert!(named, "no fork between the honest two is named: {words}");
    assert!(lab.ok(&["top"]).starts_with("FORKED"));
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

/// Installs the usual programs, except that `netsplit-node` is Byzantine on some nodes.
fn with_byzantine_nodes(from: &Path, own: &Path) {
    let byzantine = Path::new(env!("CARGO_BIN_EXE_netsplit-node-byzantine"));
    // This must be a copy rather than a link, because `netsplit` looks for the node's program next to its own
    // resolved path.
    fs::copy(from.join("netsplit"), own.join("netsplit")).expect("the lab's directory is writable");
    symlink(byzantine, own.join("netsplit-node-byzantine")).expect("the lab's directory is writable");
    let (own_text, honest) = (own.display(), from.join("netsplit-node"));
    let honest = honest.display();
    let script = format!(
        "#!/bin/sh\n\
         case \"$NETSPLIT_NODE\" in {BYZANTINE}) ;; *) exec '{honest}' \"$@\" ;; esac\n\
         export NETSPLIT_HONEST_NODE='{honest}' NETSPLIT_BETRAY='{own_text}/betray'\n\
         export NETSPLIT_SIDE_A=validator-0 NETSPLIT_SIDE_B=validator-1\n\
         exec '{own_text}/netsplit-node-byzantine' \"$@\"\n"
    );
    let wrapper = own.join("netsplit-node");
    fs::write(&wrapper, script).expect("the lab's directory is writable");
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))
        .expect("the lab's directory is writable");
}
