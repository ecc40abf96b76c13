//! Scenarios in which an experiment shifts the wall clocks of nodes on this machine.

use netsplit_e2e::{PATIENCE, exit, kill};
use nix::sys::signal::Signal;

use crate::{
    everywhere::{Place as _, clocks, node_faults::experiment},
    here::Here,
};

#[test]
fn a_clock_offset_is_proven_and_blocks_from_the_future_are_refused() {
    clocks::a_clock_offset_is_proven_and_blocks_from_the_future_are_refused(&Here::new());
}

mod extended {
    use super::*;

    #[test]
    fn a_clock_that_is_reset_from_outside_makes_the_run_invalid() {
        clocks::a_clock_that_is_reset_from_outside_makes_the_run_invalid(&Here::new());
    }

    /// The node may have lost its offset while it did not answer. Its next process is sent the offset again, so
    /// that process proves nothing about the gap.
    #[test]
    fn a_silent_node_that_is_killed_leaves_its_clock_unproven() {
        let here = Here::new();
        let faults = ["{name: skew, at: 2s, for: 30s, clock: [validator-0], offset: -2s}"];
        let file = here.lab().write("mute.yaml", &experiment("mute", &faults, &["agreement: {}"]));
        let mut run = here.lab().start(&["run", &file, "--json"]);
        run.wait_for("skew proven", PATIENCE);
        kill(here.process("mute", "validator-0"), Signal::SIGSTOP);
        // The testnet may be taken down before this command has ended.
        let _restart = here.lab().start(&["restart", "validator-0", "--kill"]);
        let (code, outcome) = run.verdict();
        assert_eq!(code, exit::INVALID, "{}", outcome.words());
        assert!(
            outcome.words().contains("validator-0 did not report its setting within"),
            "{}",
            outcome.words()
        );
    }
}
