//! The programs under test.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The variable and value that make a `netsplit` with the feature `replaceable-host` assume that its host is
/// never under pressure.
pub(crate) const QUIET_HOST: (&str, &str) = ("NETSPLIT_TEST_HOST", "quiet");

/// Returns the folder of the programs under test. It is `$NETSPLIT_BIN` if that is set. Otherwise it is where
/// cargo puts them: this program's folder or, for a test, the folder above.
pub fn programs() -> PathBuf {
    let dir = env::var_os("NETSPLIT_BIN").filter(|dir| !dir.is_empty()).map_or_else(
        || {
            let own = env::current_exe().expect("a program knows its own path");
            let found = own.ancestors().skip(1).take(2).find(|dir| dir.join("netsplit").is_file());
            found.unwrap_or(Path::new(".")).to_owned()
        },
        |dir| std::path::absolute(dir).expect("NETSPLIT_BIN is a path"),
    );
    for program in ["netsplit", "netsplit-node"] {
        let path = dir.join(program);
        assert!(
            File::open(&path).is_ok(),
            "{} is missing: `cargo build --workspace --all-targets` first, or set NETSPLIT_BIN",
            path.display()
        );
    }
    dir
}

/// Returns the path of CometBFT, which is built on first use.
pub fn cometbft() -> PathBuf {
    built_by_script("cometbft")
}

/// Returns the path of geth, which is built on first use.
pub fn geth() -> PathBuf {
    built_by_script("geth")
}

/// Returns the variables that name Prysm's programs for the mainnet preset, with their values.
pub fn released_prysm() -> Option<[(&'static str, PathBuf); 2]> {
    let (_, folder) = given("NETSPLIT_RELEASED_PRYSM")?;
    Some([
        ("NETSPLIT_BEACON_CHAIN", folder.join("beacon-chain")),
        ("NETSPLIT_VALIDATOR", folder.join("validator")),
    ])
}

/// Returns the variables that name Prysm's programs for the minimal preset, with their values.
pub fn prysm() -> Option<[(&'static str, PathBuf); 2]> {
    Some([given("NETSPLIT_BEACON_CHAIN")?, given("NETSPLIT_VALIDATOR")?])
}

/// Returns the variable that names reth, with its value.
pub fn reth() -> Option<(&'static str, PathBuf)> {
    given("NETSPLIT_RETH")
}

/// Finds a program that no package registry has. Without the variable, this reports the scenario as skipped.
fn given(variable: &'static str) -> Option<(&'static str, PathBuf)> {
    let path = env::var_os(variable).filter(|path| !path.is_empty());
    if path.is_none() {
        netsplit_testkit::skipped(&format!("without {variable}"));
    }
    Some((variable, path?.into()))
}

/// Returns the path of wasmd, and builds it first if it is not cached. Its other builds are in the same
/// folder.
pub fn wasmd() -> PathBuf {
    built_by_script("wasmd")
}

/// Returns the path of btcd, which is built on first use.
pub fn btcd() -> PathBuf {
    built_by_script("btcd")
}

/// Returns the path of the `bitcoind` of Bitcoin Knots, which is downloaded on first use.
pub fn bitcoind() -> PathBuf {
    built_by_script("knots").with_file_name("bitcoind")
}

fn built_by_script(program: &str) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../scripts/{program}.sh"));
    let built = Command::new(&script)
        .stderr(Stdio::inherit())
        .output()
        .unwrap_or_else(|error| panic!("cannot run {}: {error}", script.display()));
    let folder = String::from_utf8_lossy(&built.stdout);
    assert!(built.status.success(), "\n*** WITHOUT {program} NOTHING WAS PROVEN ***\n{}", script.display());
    Path::new(folder.trim()).join(program)
}
