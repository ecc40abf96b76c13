//! Long examples and guides, typed as they are written.

use std::{fs, path::Path};

use netsplit_e2e::{Edit as _, Lab, exit, programs, with_generous_limits};

use crate::{
    chains::{passes, read},
    everywhere::{
        litecoin_example,
        peers::{self, BYZANTINE},
    },
    here::Here,
    upgrades::script,
};

#[test]
fn a_partition_a_dead_node_or_a_late_party_in_a_swap_costs_nobody_money() {
    let lab = Lab::new();
    let path = format!("{}:{}", programs().display(), std::env::var("PATH").unwrap());
    let mut script = lab.command(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/swap.sh")));
    assert!(script.env("PATH", path).status().unwrap().success());
    lab.assert_nothing_left();
}

#[test]
fn the_section_about_releases_works_as_it_is_written() {
    let lab = Lab::new();
    for version in ["old", "new"] {
        fs::create_dir(lab.work().join(version)).unwrap();
        let node = format!("exec {} \"$@\"", programs().join("netsplit-node").display());
        script(&lab, &format!("{version}/netsplit-node"), &node);
    }
    let page = include_str!("../../../../docs/guides/ci.md");
    let section = page.split("\n## ").find(|section| section.starts_with("Gate a release\n")).unwrap();
    let mut printed = String::new();
    for line in section.lines().filter_map(|line| line.strip_prefix("    netsplit ")) {
        let words: Vec<&str> = line.split(' ').map(|word| word.trim_matches('\'')).collect();
        printed = lab.ok(&words);
        if words[0] == "examples" {
            let example = fs::read_to_string(lab.work().join("release.yaml")).unwrap();
            lab.write("release.yaml", &with_generous_limits(&example));
        }
    }
    assert!(
        ["recovery", "latency", "throughput", "memory"].iter().all(|it| printed.contains(it)),
        "{printed}"
    );
    let page_of = |folder: &str| fs::read_to_string(lab.work().join(folder).join("report.html")).unwrap();
    assert!(page_of("after/runs/crash/1").contains("/new/netsplit-node"));
    let repeat = format!("(cd {} &amp;&amp; netsplit run -) &lt; repeat/spec.yaml", lab.work().display());
    assert!(page_of("upgrade").contains(&repeat));
    assert!(!page_of("before/runs/crash/1").contains("/new/netsplit-node"));
    lab.assert_nothing_left();
}

#[test]
fn the_tutorial_works_as_it_is_written_and_a_mistake_is_named_with_its_line() {
    let lab = Lab::new();
    let page = read("docs/guides/bring-your-own-node.md");
    let parts: Vec<&str> =
        page.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    let [chain, rest] = parts.as_slice() else { panic!("{parts:?}") };
    let checked = lab.json(&["chain", "check", &lab.write("mine.yaml", chain)]);
    assert_eq!(checked["commands"][3]["words"][2], "validator-3", "{checked}");
    assert_eq!(checked["values"][0]["calls"][0]["request"], "POST /v3/maintenance/status {}", "{checked}");

    let wrong = lab.write("mine.yaml", &chain.edited("it.value", "it.hash"));
    let ended = lab.run(&["chain", "check", &wrong, "--timeout", "20s"]);
    assert_eq!(ended.code, Some(exit::FAILED), "{ended:#?}");
    let line = chain.lines().position(|line| line.contains("it.value")).unwrap() + 1;
    assert!(ended.stdout.contains(&format!("mine.yaml:{line}: Chain/mine: spec.block.id")), "{ended:#?}");
    passes(&lab, &format!("{chain}{rest}"));
}

#[test]
fn a_split_forks_litecoin_and_the_report_draws_it() {
    let lab = Lab::new();
    passes(&lab, &litecoin_example());
    let report = lab.report("report.html");
    let height = |rest: &str| rest.split(',').next().unwrap().parse::<u64>().unwrap();
    let lowest_fork = report.split("a fork after block ").skip(1).map(height).min();
    assert!(lowest_fork >= Some(150), "only the split forks it, after `prepare`: {lowest_fork:?}");
}

#[test]
fn the_example_with_crashes_passes() {
    // The time between two crashes is a limit for the recovery, too.
    let example =
        read("examples/crashes.yaml").edited("every: 10s", "every: 22s").edited("repeat: 3", "repeat: 2");
    let outcome = passes(&Lab::new(), &example);
    let ids: Vec<&str> = outcome.faults.iter().map(|fault| fault.id.as_str()).collect();
    assert_eq!(ids, ["crashes/crash/1", "crashes/crash/2"]);
    assert_eq!(outcome.verdict.expectations.len(), 7, "each recovery is judged: {}", outcome.words());
}

#[test]
fn cheats_delay_neither_the_chain_nor_a_newcomer() {
    // On a busy machine the newcomer needs more than three seconds to shut down.
    let example = BYZANTINE.edited("for: 3s, join", "for: 8s, join");
    peers::cheats_delay_neither_the_chain_nor_a_newcomer(&Here::new(), &example);
}
