//! Tests this crate by building it with a small program in a temporary git repository.
#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{fs, path::Path, process::Command};

const WORKSPACE: &str = r#"
[workspace]
[package]
name = "program"
edition = "2024"
[dependencies]
netsplit-version = { path = "version" }
"#;
const CRATE: &str = "[package]\nname = 'netsplit-version'\nversion = '1.2.3'\nedition = '2024'\n";
const COMMIT: &str = "git -c user.name=test -c user.email=test@example.org commit -qm text --allow-empty";

/// Runs a shell command that must succeed, and returns everything that it printed.
fn sh(folder: &Path, line: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("exec 2>&1; {line}")]).current_dir(folder);
    shell.env("CARGO", env!("CARGO")).env("CARGO_TERM_COLOR", "never").env("GIT_CONFIG_GLOBAL", "/dev/null");
    // A git hook sets the last three variables, which would then point to this project's repository.
    for variable in ["CARGO_TARGET_DIR", "NETSPLIT_COMMIT", "GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        shell.env_remove(variable);
    }
    let ended = shell.output().unwrap();
    let printed = String::from_utf8_lossy(&ended.stdout).trim().to_owned();
    assert!(ended.status.success(), "{line}: {printed}");
    printed
}

fn repository() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("Cargo.toml", WORKSPACE),
        (".gitattributes", include_str!("../../.gitattributes")),
        ("src/main.rs", "fn main() { println!(\"{}\", netsplit_version::TEXT) }"),
        ("version/Cargo.toml", CRATE),
        ("version/build.rs", include_str!("../build.rs")),
        ("version/commit", "$Format:%H$\n"),
        ("version/src/lib.rs", include_str!("../src/lib.rs")),
    ] {
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    sh(folder.path(), &format!("git init -q; git add .; {COMMIT}"));
    folder
}

fn head(folder: &Path) -> String {
    format!("1.2.3 (commit {})", &sh(folder, "git rev-parse HEAD")[..12])
}

#[test]
fn a_release_names_its_commit_wherever_it_comes_from() {
    let repository = repository();
    let folder = repository.path();
    let run = r#""$CARGO" run -q --release"#;
    assert_eq!(sh(folder, run), head(folder));
    sh(folder, COMMIT);
    assert_eq!(sh(folder, run), head(folder));
    assert_eq!(sh(folder, &format!("NETSPLIT_COMMIT=abc-modified {run}")), "1.2.3 (commit abc-modified)");

    let archived = head(folder);
    sh(folder, &format!("mkdir archive; git archive HEAD | tar -x -C archive; {COMMIT}"));
    assert_eq!(sh(&folder.join("archive"), run), archived);

    // This plain copy is inside a repository, but that repository is not its own.
    let printed = sh(folder, &format!("cp version/commit archive/version; cd archive; {run}"));
    assert!(printed.ends_with("1.2.3 (commit unknown)"), "{printed}");
}

#[test]
fn a_new_commit_compiles_no_development_build_again() {
    let repository = repository();
    let printed = sh(repository.path(), r#""$CARGO" run"#);
    assert!(printed.contains("Compiling") && printed.ends_with("1.2.3 (development build)"), "{printed}");
    let printed = sh(repository.path(), &format!(r#"{COMMIT}; "$CARGO" run"#));
    assert!(!printed.contains("Compiling"), "{printed}");
}
