//! Determines the commit of a release build. It is taken from `NETSPLIT_COMMIT`, from the file that
//! `git archive` fills in, or from git, in this order.

use std::{env, fs, path::Path, process::Command};

/// The number of digits of a commit hash that are shown.
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed=NETSPLIT_COMMIT");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let origin = if !is_release {
        "development build".to_owned()
    } else if let Some(commit) = given().or_else(archived).or_else(checked_out) {
        format!("commit {}", shorten(&commit))
    } else {
        println!("cargo::warning=git cannot tell the commit, so `--version` names none: set NETSPLIT_COMMIT");
        "commit unknown".to_owned()
    };
    println!("cargo::rustc-env=NETSPLIT_ORIGIN={origin}");
}

fn given() -> Option<String> {
    let commit = env::var("NETSPLIT_COMMIT").ok()?;
    commit.split_whitespace().next().map(str::to_owned)
}

/// Returns the commit that `git archive` wrote into the file `commit`. In a checkout, that file contains only
/// a placeholder (see `export-subst` in `.gitattributes`).
fn archived() -> Option<String> {
    println!("cargo::rerun-if-changed=commit");
    let text = fs::read_to_string("commit").ok()?;
    is_hash(text.trim()).then(|| text.trim().to_owned())
}

fn checked_out() -> Option<String> {
    // If the sources were copied into another project's repository, that repository's commit is not ours.
    if !Path::new("../.git").exists() {
        return None;
    }
    for name in ["HEAD", "refs/heads", "packed-refs", "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Watch only paths that exist, because Cargo treats a missing file as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let ended = Command::new("git").args(arguments).output().ok()?;
    ended.status.success().then(|| String::from_utf8_lossy(&ended.stdout).trim().to_owned())
}

fn is_hash(text: &str) -> bool {
    text.len() >= DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn shorten(commit: &str) -> &str {
    if is_hash(commit) { &commit[..DIGITS] } else { commit }
}
