//! Statistical claims about the built-in chain. They compare counts or speeds that depend on the processor
//! time that each node gets, so `make soak SOAK_ONLY=statistics` runs them one at a time.

use netsplit_e2e::{Lab, exit};

use crate::{
    everywhere::{consensus, files},
    here::Here,
};

#[test]
fn miners_that_withhold_blocks_fail_the_run() {
    consensus::miners_that_withhold_blocks_fail_the_run(&Here::new());
}

#[test]
fn leechers_get_little() {
    files::leechers_get_little(&Here::new());
}

#[test]
fn spies_guess_fewer_origins_with_dandelion() {
    let lab = Lab::new();
    let file = lab.write("spies.yaml", include_str!("../../../examples/spies.yaml"));
    for (name, expected) in [("hidden", exit::PASSED), ("exposed", exit::FAILED)] {
        let (code, outcome) = lab.start(&["run", &file, "--name", name, "--json"]).verdict();
        assert_eq!(code, expected, "{}", outcome.words());
        let [anonymity, throughput] = outcome.verdict.expectations.as_slice() else {
            panic!("{}", outcome.words())
        };
        assert_eq!(
            (&anonymity.outcome, throughput.outcome.as_str()),
            (&outcome.verdict.phase, "Passed"),
            "{}",
            outcome.words()
        );
    }
}
