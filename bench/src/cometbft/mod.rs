//! Builds CometBFT and runs its validators with the `kvstore` application, which checks no signatures and
//! executes nothing. Both [`baseline`] and [`crate::comparison`] start CometBFT through this module.

pub mod baseline;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::harness::{Harness, Testnet};

const BUILD: &str = "scripts/cometbft.sh";
const BUNDLED: &str = include_str!("../../../operator/spec/chains/cometbft.yaml");

/// A text in the bundled Chain, and its replacement.
pub type Change = [&'static str; 2];

/// The changes that every measurement makes.
const COMMON_CHANGES: [Change; 3] = [
    ["{name: cometbft}", "{name: tuned}"],
    ["\"persistent_kvstore\"", "\"kvstore\"\n      log_level = \"error\""],
    // The observer would make each node encode the results of all transactions.
    ["state: rpc(", "# state: rpc("],
];

/// CometBFT's programs, and the Chain that configures them for one measurement.
#[derive(Debug)]
pub struct CometBft {
    programs: PathBuf,
    chain: String,
}

impl CometBft {
    /// Builds CometBFT unless it is cached, and applies `changes` to the bundled Chain.
    pub fn build(changes: &[Change]) -> Result<Self> {
        let chain = changed_chain(changes)?;
        let folder = stdout_of(&mut Command::new(BUILD))?;
        Ok(Self { programs: PathBuf::from(folder.trim()), chain })
    }

    /// Returns the path of one of CometBFT's programs.
    fn program(&self, name: &str) -> PathBuf {
        self.programs.join(name)
    }

    /// Starts a testnet whose nodes are named `validator-0`, `validator-1` and so on.
    pub fn start<'a>(&self, harness: &'a Harness, consensus: &str, validators: usize) -> Result<Testnet<'a>> {
        let program = serde_json::to_string(&self.program("cometbft"))?;
        let group = format!("{{name: validator, role: validator, count: {validators}, program: {program}}}");
        harness.launch(consensus, &group, &format!("chain: {{name: tuned}}\n---\n{}", self.chain))
    }
}

fn changed_chain(changes: &[Change]) -> Result<String> {
    let mut chain = BUNDLED.to_owned();
    for &[text, replacement] in COMMON_CHANGES.iter().chain(changes) {
        ensure!(chain.contains(text), "the bundled Chain does not contain {text}");
        chain = chain.replace(text, replacement);
    }
    Ok(chain)
}

/// Runs a command that must succeed, and returns its standard output. Its standard error is shown to the
/// user.
pub fn stdout_of(command: &mut Command) -> Result<String> {
    let program = Path::new(command.get_program()).display().to_string();
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} ended with {}", output.status);
    String::from_utf8(output.stdout).with_context(|| format!("the output of {program} is not UTF-8"))
}
