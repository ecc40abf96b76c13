//! Tests the shaping of real packets, both as root and rootless. Each scenario gets its own network
//! namespace.
//!
//! The tests that use IPv6 or that time packets have names that begin with `extended`. `make test` skips
//! them, and `make test-all` runs them.
//!
//! The tests fail on a machine without namespaces. `NETSPLIT_SKIP_NAMESPACES=1` skips them, and reports what
//! was not run.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking; clippy knows only libtest's")]

mod lab;
mod scenarios;

use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};

/// The modes in which each scenario runs: how its namespace is created, and which address family it uses.
const MODES: [(&str, &str); 3] = [("root", "IPv4"), ("rootless", "IPv4"), ("rootless", "IPv6")];

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().collect();
    let word = |index: usize| words.get(index).map_or("", String::as_str);
    match word(1) {
        "inside" => {
            lab::set_family(word(3));
            lab::enter(word(2));
            let scenario = scenarios::ALL.iter().find(|(name, _)| *name == word(4)).unwrap().1;
            scenario();
            return ExitCode::SUCCESS;
        }
        "agent" => {
            lab::set_family(word(2));
            lab::agent(word(3), word(4));
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    let mut arguments = Arguments::from_args();
    // The scenarios measure time, so they run one by one.
    arguments.test_threads = Some(1);
    let skipped = std::env::var_os("NETSPLIT_SKIP_NAMESPACES").is_some_and(|value| value == "1");
    let modes = if nix::unistd::geteuid().is_root() { &MODES[..] } else { &MODES[1..] };
    let all = scenarios::ALL.iter().flat_map(|(name, _)| modes.iter().map(move |mode| (name, mode)));
    let trials = all.map(|(name, (mode, family))| {
        let trial = move || {
            let program = std::env::current_exe()?;
            let status = Command::new(program).args(["inside", mode, family, name]).status()?;
            if status.success() { Ok(()) } else { Err(Failed::from(status)) }
        };
        let is_essential = *family == "IPv4" && scenarios::UNTIMED.contains(name);
        let tier = if is_essential { "" } else { "extended::" };
        Trial::test(format!("{tier}{mode}::{}::{name}", family.to_lowercase()), trial)
            .with_ignored_flag(skipped)
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
