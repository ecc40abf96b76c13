//! Runs several experiments with one command.

use std::fs;

use netsplit_e2e::{Experiment, Lab, PATIENCE, Testnet, exit};
use nix::sys::signal::Signal;
use serde_json::Value;

#[test]
fn a_suite_goes_on_after_a_failure_and_passes_nothing_that_ctrl_c_kept_from_running() {
    let lab = Lab::new();
    fs::create_dir(lab.work().join("suite")).unwrap();
    lab.write("suite/shared.yaml", &Testnet::new("shared").yaml());
    // Without `--set`, none of them would end within the limit.
    let halves = || Experiment { lasts: 600, ..Experiment::halves("shared") };
    // The other validators continue without the paused one, so `stall` is missed.
    let one_paused = Experiment { fault: "pause: [validator-0]".to_owned(), ..halves() };
    lab.write("suite/a.yaml", &one_paused.expect("stall: {within: 1s}").yaml());
    for file in ["b", "c", "d"] {
        lab.write(&format!("suite/{file}.yaml"), &halves().expect("agreement: {}").yaml());
    }
    let mut run =
        lab.start(&["run", "suite", "--set", "spec.faults[split].for=6s", "--json", "--report", "report"]);
    run.wait_for("[3/4]", 2 * PATIENCE);
    run.signal(Signal::SIGINT);
    let ended = run.wait(PATIENCE);
    let suite: Value =
        serde_json::from_str(&ended.stdout).unwrap_or_else(|error| panic!("{error}: {ended:#?}"));
    let experiments = suite["experiments"].as_array().unwrap();
    let phases: Vec<&Value> = experiments.iter().map(|one| &one["runs"][0]["phase"]).collect();
    assert_eq!(phases, ["Failed", "Passed", "Aborted", "NotRun"], "{suite:#}");
    assert_eq!(ended.code, Some(exit::FAILED));
    lab.assert_nothing_left();

    let junit = lab.report("junit.xml");
    assert_eq!(junit.matches("<testsuite ").count(), 4, "{junit}");
    assert!(junit.contains("<error message=\"not run: the suite was ended by Ctrl-C\""), "{junit}");
    assert!(lab.report("index.html").contains("href=\"runs/halves@b.yaml/1/report.html\""));
    assert!(lab.report("runs/halves@b.yaml/1/repeat/spec.yaml").contains("for: 6s"));

    let compared = lab.json(&["compare", "report", "report"]);
    let memory = &compared["experiments"][1]["figures"][0];
    assert!(memory["kind"] == "memory" && memory["new"]["median"].as_f64() > Some(4e6), "{compared:#}");
    assert_eq!(lab.run(&["compare", "report", "report", "--gate", "10%"]).code, Some(exit::INVALID));
}
