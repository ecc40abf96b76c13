//! Finds the commit of a release: in `NETSPLIT_COMMIT`, in the file that `git archive` fills in, or by git.

use std::{env, fs, path::Path, process::Command};

/// So many digits of a commit are shown.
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

/// In a checkout the file holds a placeholder (`export-subst` in .gitattributes).
fn archived() -> Option<String> {
    println!("cargo::rerun-if-changed=commit");
    let text = fs::read_to_string("commit").ok()?;
    is_hash(text.trim()).then(|| text.trim().to_owned())
}

fn checked_out() -> Option<String> {
    // Sources that were copied into another project's repository do not have its commit.
    if !Path::new("../.git").exists() {
        return None;
    }
    for name in ["HEAD", "refs/heads", "packed-refs", "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // For cargo, a missing file has always changed.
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
