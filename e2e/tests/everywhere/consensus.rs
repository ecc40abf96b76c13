//! Scenarios that run the examples with miners and with elected validators.

use netsplit_e2e::{Edit as _, exit, until, with_generous_limits};
use serde_json::Value;

use super::{Place, peers::passes_and_stays_up};

/// `then` is called after the verdict, while the testnet is still running.
pub fn a_split_forks_a_mined_chain_and_one_side_loses(place: &impl Place, then: impl FnOnce()) {
    let lab = place.lab();
    // The sides must reconnect before either has mined `finalDepth` blocks, and reconnecting takes longer on
    // a busy machine. A lower load leaves the miners more processor time for each other's blocks.
    let example = include_str!("../../../examples/mining.yaml")
        .edited("finalDepth: 50", "finalDepth: 100")
        .edited("transfersPerSecond: 50", "transfersPerSecond: 10");
    passes_and_stays_up(lab, &format!("{example}    - forks: {{deepest: 100}}\n"));
    let report = lab.report("report.html");
    let forks = report.matches(" transfers undone").count();
    assert!(forks > report.matches(" 0 transfers undone").count(), "no fork has undone a transfer");
    assert!(lab.report("repeat/spec.yaml").contains("finalDepth: 100"));
    then();
    lab.ok(&["down"]);
    place.nothing_left();
}

pub fn miners_that_withhold_blocks_fail_the_run(place: &impl Place) {
    let lab = place.lab();
    let documents: Vec<_> = include_str!("../../../examples/mining-attacks.yaml").split("---").collect();
    for attack in documents.chunks(2) {
        let file = lab.write("attack.yaml", &attack.join("---"));
        lab.ok(&["up", "-f", &file, "--detach"]);
        let (code, outcome) = lab.experiment(&file);
        assert_eq!(code, exit::FAILED, "{}", outcome.words());
        assert!(outcome.words().contains("blocks have lost"), "{}", outcome.words());
        lab.ok(&["down"]);
    }
    // As a control, the same miners meet both limits when all of them are honest.
    let honest = documents[2..]
        .join("---")
        .edited(", byzantine: selfish", "")
        .edited("settle: 12s", "settle: 5s")
        .edited("{stale: 12%}", "{stale: 12%, deepest: 3}");
    passes_and_stays_up(lab, &honest);
}

pub fn stake_elects_validators_and_a_double_signer_loses_some(place: &impl Place) {
    let lab = place.lab();
    // The traitor may lose its seat before the baseline, so its attack counts only if the run starts the
    // testnet.
    let file = lab.write("stake.yaml", &with_generous_limits(include_str!("../../../examples/stake.yaml")));
    let (code, outcome) = lab.start(&["run", &file, "--json", "--report", "report", "--keep"]).verdict();
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::PASSED, "Passed"), "{}", outcome.words());
    let candidate = |node: &str| {
        let printed = lab.json(&["stake"]);
        let mut all = printed["candidates"].as_array().into_iter().flatten();
        all.find(|one| one["node"] == node).cloned().unwrap_or(Value::Null)
    };
    assert_eq!(candidate("traitor-0")["standing"], "slashed");
    assert_eq!(lab.run(&["stake", "bond", "traitor-0", "500"]).code, Some(exit::USAGE));

    lab.ok(&["stake", "--delegator", "bond", "hopeful-0", "1100000"]);
    until("hopeful-0 has the seat of spare-0", place.limit(), || {
        candidate("hopeful-0")["power"].as_u64() > Some(1_100_000) && candidate("spare-0")["power"] == 0
    });
    lab.ok(&["stake", "--delegator", "unbond", "hopeful-0", "1000"]);
    assert_eq!(lab.run(&["stake", "--delegator", "withdraw", "hopeful-0"]).code, Some(exit::USAGE));
    lab.above("stake", lab.status("stake").top(), place.limit());
    lab.ok(&["down"]);
    place.nothing_left();
}
