//! `netsplit-saboteur PID` removes every cut in the network namespace of a process, without netsplit's
//! knowledge.
//!
//! It is a separate program because only a single-threaded process can enter the user namespace of a rootless
//! testnet.

use std::{env, fs::File, process::ExitCode};

use anyhow::{Context as _, Result};
use netsplit_links::{Family, PeerPorts, cuts::CutTable};
use nix::{
    sched::{CloneFlags, setns},
    unistd::geteuid,
};

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("netsplit-saboteur: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let pid = env::args().nth(1).context("the id of a process is missing")?;
    let enter = |kind: &str, flag| {
        let path = format!("/proc/{pid}/ns/{kind}");
        let namespace = File::open(&path).with_context(|| format!("cannot open {path}"))?;
        setns(namespace, flag).with_context(|| format!("cannot enter {path}"))
    };
    if !geteuid().is_root() {
        enter("user", CloneFlags::CLONE_NEWUSER)?;
    }
    enter("net", CloneFlags::CLONE_NEWNET)?;
    // The family does not matter for `clear`.
    CutTable::open(PeerPorts::default(), Family::V4, None)?.clear()?;
    Ok(())
}
