//! Tests with real processes in real namespaces, as root or rootless. As root, the main scenario also runs
//! rootless.
//!
//! The tests fail on a machine that cannot run them. `NETSPLIT_SKIP_NAMESPACES=1` skips them, and lists them
//! as ignored.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking; clippy knows only libtest's")]

mod helper;
mod lab;
mod links;
mod one_agent;
mod pod_links;
mod pods;
mod processes;
mod scenarios;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};
use tokio::runtime::Runtime;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().collect();
    if let Some(code) = helper::run(&words) {
        return code;
    }
    let mut arguments = Arguments::from_args();
    // The address family is set for the whole process.
    arguments.test_threads = Some(1);
    let skipped = std::env::var_os("NETSPLIT_SKIP_NAMESPACES").is_some_and(|value| value == "1");
    // Tests whose names begin with `extended` run in `make test-all`, but not in `make test`.
    let [ipv4, ipv6] = scenarios::FAMILIES;
    let lists = [
        ("", ipv4, scenarios::ESSENTIAL),
        ("extended::", ipv4, scenarios::PRECISION),
        ("extended::", ipv6, scenarios::IPV6),
    ];
    let all = lists
        .into_iter()
        .flat_map(|(tier, family, list)| list.iter().map(move |(name, run)| (tier, family, name, run)));
    let trials = all.map(|(tier, family, name, scenario)| {
        let trial = move || {
            lab::set_family(family);
            Runtime::new().unwrap().block_on(scenario());
            Ok(())
        };
        Trial::test(format!("{tier}{}::{name}", family.to_string().to_lowercase()), trial)
            .with_ignored_flag(skipped)
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
