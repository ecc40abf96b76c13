//! Tests the ways in which users get started: the packages, the README, the GitHub action, and the build cache of CI.
#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod extended;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use netsplit_e2e::programs;

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a line of bash in the folder; `$CHECKOUT`, `$BIN` and `$VERSION` are set.
fn attempt(folder: &Path, line: &str) -> Output {
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", line]).current_dir(folder);
    shell.env("CHECKOUT", checkout()).env("BIN", programs()).env("VERSION", VERSION).output().unwrap()
}

/// Works like [`attempt`], but the line must succeed. Returns its output.
fn sh(folder: &Path, line: &str) -> String {
    let ended = attempt(folder, line);
    let said = String::from_utf8_lossy(&ended.stdout).into_owned();
    assert!(ended.status.success(), "{line}\n{said}\n{}", String::from_utf8_lossy(&ended.stderr));
    said
}

#[test]
fn a_folder_of_the_builder_is_found_in_what_is_packed() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let check = r#"CARGO_HOME=/home/builder/.cargo "$CHECKOUT/scripts/dist/paths.sh" dist"#;
    sh(folder, &format!("mkdir dist; echo cargo/registry/lib.rs | gzip >dist/clean.tar.gz; {check}"));
    sh(folder, r"printf '\0at/home/builder/.cargo/registry\0' | gzip >dist/other.tar.gz");
    let ended = attempt(folder, check);
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(said, "dist/other.tar.gz names folders of this machine: /home/builder/.cargo/\n");
    assert_eq!(ended.status.code(), Some(1));
}

#[test]
fn the_file_in_the_readme_is_an_experiment() {
    let readme = fs::read_to_string(checkout().join("README.md")).unwrap();
    let (_, rest) = readme.split_once("```yaml\n").unwrap();
    let (yaml, _) = rest.split_once("```").unwrap();
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("readme.yaml"), yaml).unwrap();
    sh(folder.path(), r#""$BIN/netsplit" run readme.yaml --dry-run"#);
}

#[test]
fn the_demo_says_what_to_do_without_linux_or_a_recent_cargo() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    sh(
        folder,
        r"mkdir mac; printf '#!/bin/sh\necho Darwin' >mac/uname; printf '#!/bin/sh\necho cargo 1.65.0' >old
          chmod +x mac/uname old",
    );
    for (variables, words) in [
        ("CARGO=absent", "`absent` is not in PATH.\nInstall rustup"),
        ("CARGO=absent SUDO_USER=dev", "Run make without sudo"),
        ("CARGO=$PWD/old", "has version 1.65.0.\nInstall rustup"),
        ("CARGO=absent PATH=$PWD/mac:$PATH", "only on Linux"),
    ] {
        let ended =
            attempt(folder, &format!(r#"MAKEFLAGS= SUDO_USER= {variables} make -C "$CHECKOUT" demo"#));
        assert!(
            !ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains(words),
            "{ended:?}"
        );
    }
}

#[test]
fn a_shared_build_folder_is_reused_unless_other_sources_were_built_in_it() {
    let temporary = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let times = r#"times() { "$CHECKOUT/scripts/build-times.py" "$1" ../target; }"#;
        let cargo = format!("cargo() {{ CARGO_TARGET_DIR=../target '{}' \"$@\" 2>&1; }}", env!("CARGO"));
        sh(temporary.path(), &format!("{times}; {cargo}; {line}"))
    };
    run("cargo new --vcs git a; cd a; cargo build; git add .
         git -c user.name=a -c user.email=a@example.com -c commit.gpgSign=false commit --message a; times save");
    let unchanged = run("git clone a b; cd b; times restore; cargo run; times save");
    assert!(!unchanged.contains("Compiling"), "{unchanged}");
    assert!(run("cd a; sed -i s/Hello/Broken/ src/main.rs; cargo run").contains("Broken"));
    let restored = run("cd b; times restore; cargo run");
    assert!(restored.contains("Hello"), "{restored}");
}

/// A fake `netsplit`. It exits with the code that its experiment file is named after, and writes a report
/// unless that code is 2. A suite always passes.
const NETSPLIT: &str = r#"#!/bin/bash
[ "$1" != --version ] || exec echo netsplit 1.2.3
[ "$2" != suite/ ] || { mkdir -p "${!#}"; echo '### PASSED' | tee "${!#}/index.html" >"${!#}/summary.md"; exit; }
[ "$2" = 2.yaml ] || { mkdir -p "${!#}"; echo "$*" >"${!#}/report.html"; }
exit "${2%.yaml}"
"#;

#[test]
fn a_refused_action_leaves_no_earlier_report_to_publish() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    sh(
        folder,
        "mkdir -p out/{1-run,2-suite,3-mine}; touch out/{1-run/report.json,2-suite/suite.json,3-mine/notes}",
    );
    let line =
        r#"GITHUB_OUTPUT=output RUNNER_TEMP=$PWD REPORTS=out EXPERIMENTS= "$CHECKOUT/scripts/action.sh""#;
    let ended = attempt(folder, line);
    assert_eq!(ended.status.code(), Some(2), "{ended:?}");
    assert_eq!(sh(folder, "ls out"), "3-mine\n");
    assert_eq!(sh(folder, "ls netsplit-earlier.*"), "1-run\n2-suite\n");
}

#[test]
fn the_action_runs_every_experiment_and_ends_with_the_worst_verdict() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let program = folder.join("top/bin/netsplit");
    fs::create_dir_all(program.parent().unwrap()).unwrap();
    fs::write(&program, NETSPLIT).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    sh(folder, "tar -czf netsplit.tar.gz top");

    // The refusals come first, because they move earlier reports away.
    for (archive, experiments, code, verdict) in [
        ("net*.tar.gz", " \n", 2, "Error"),
        ("missing.tar.gz", "0.yaml", 2, "Error"),
        ("top/bin/netsplit", "0.yaml", 2, "Error"),
        ("net*.tar.gz", "0.yaml\r\n\n# none\n0.yaml --name $(other)", 0, "Passed"),
        ("net*.tar.gz", "0.yaml\n137.yaml", 3, "Invalid"),
        ("net*.tar.gz", "3.yaml\n1.yaml\n2.yaml\n0.yaml\nsuite/", 1, "Failed"),
    ] {
        let line = format!(
            r#": >output; : >summary; export GITHUB_OUTPUT=output GITHUB_STEP_SUMMARY=summary GITHUB_PATH=path
               RUNNER_TEMP=$PWD ARCHIVE='{archive}' EXPERIMENTS='{experiments}' "$CHECKOUT/scripts/action.sh""#
        );
        let ended = attempt(folder, &line);
        assert_eq!(ended.status.code(), Some(code), "{experiments}: {ended:?}");
        assert_eq!(sh(folder, "cat output"), format!("verdict={verdict}\n"));
    }
    let summary = sh(folder, "cat summary");
    assert!(summary.contains("| `1.yaml` | Failed | 2-1 |\n| `2.yaml` | Error | none |\n"), "{summary}");
    assert!(summary.ends_with("| Passed | 5-suite |\n\n## 5-suite\n\n### PASSED\n"), "{summary}");
    let given = sh(folder, "cat netsplit-reports/2-0/report.html");
    assert_eq!(given, "run 0.yaml --name $(other) --report netsplit-reports/2-0\n");
}

#[test]
fn the_action_starts_each_search_anew_after_the_experiments() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    fs::write(folder.join("netsplit"), NETSPLIT).unwrap();
    sh(folder, "chmod +x netsplit; mkdir -p out/2-explore-1; touch out/2-explore-1/state.json");
    for (experiments, searches, code, rows) in [
        (
            "0.yaml",
            "1.yaml --for 10m",
            1,
            "| `0.yaml` | Passed | 1-0 |\n| `explore 1.yaml --for 10m` | Failed | 2-explore-1 |\n",
        ),
        ("0.yaml --set spec.auth=a:b", "", 0, "| `0.yaml --set spec.auth=<secret>` | Passed | 1-0 |\n"),
        ("", "0.yaml", 0, "|---|\n| `explore 0.yaml` | Passed | 1-explore-0 |\n"),
    ] {
        let line = format!(
            r#": >summary; export GITHUB_OUTPUT=output GITHUB_STEP_SUMMARY=summary RUNNER_TEMP=$PWD PATH=$PWD:$PATH
               REPORTS=out EXPERIMENTS='{experiments}' EXPLORE='{searches}' "$CHECKOUT/scripts/action.sh""#
        );
        let ended = attempt(folder, &line);
        assert_eq!(ended.status.code(), Some(code), "{ended:?}");
        let summary = sh(folder, "cat summary");
        assert!(summary.ends_with(rows), "{summary}");
    }
    assert_eq!(sh(folder, "cat out/2-explore-1/*"), "explore 1.yaml --for 10m --report out/2-explore-1\n");
    assert_eq!(sh(folder, "ls netsplit-earlier.*/2-explore-1"), "state.json\n");
    sh(folder, r#"grep -F 'EXPLORE: ${{ inputs.explore }}' "$CHECKOUT/action.yml""#);
}

/// A fake `netsplit` that cancels its own step as a runner would, and writes a report if it is signalled.
const CANCELLED_NETSPLIT: &str = r#"#!/bin/bash
[ "$1" != --version ] || exec echo netsplit 1.2.3
trap 'kill -TERM $PPID; mkdir -p "${!#}"; touch "${!#}/report.html"; exit 0' TERM
kill -TERM $PPID
while ((SECONDS < 20)); do sleep 0.05; done
"#;

#[test]
fn a_cancelled_action_waits_for_the_report_and_does_not_pass() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    fs::write(folder.join("netsplit"), CANCELLED_NETSPLIT).unwrap();
    let line = r#"chmod +x netsplit; mkdir -p out/2-b; touch out/2-b/report.html
        export GITHUB_OUTPUT=output GITHUB_STEP_SUMMARY=summary RUNNER_TEMP=$PWD PATH=$PWD:$PATH
        REPORTS=out EXPERIMENTS=$'a\nb' "$CHECKOUT/scripts/action.sh""#;
    let ended = attempt(folder, line);
    assert_eq!(ended.status.code(), Some(3), "{ended:?}");
    assert_eq!(sh(folder, "tail -n 2 summary"), "| `a` | Passed | 1-a |\n| `b` | Invalid | none |\n");
    sh(folder, r#"grep 'run: exec ' "$CHECKOUT/action.yml""#);
}

#[test]
fn the_install_command_for_loaded_images_lets_other_images_be_pulled() {
    let folder = tempfile::tempdir().unwrap();
    let line = r#"ln -s /bin/true kind; touch netsplit{,-node}.tar
        PATH=$PWD:$PATH "$CHECKOUT/scripts/deliver-images.sh" . kind"#;
    let said = sh(folder.path(), line);
    assert!(said.contains("image.registry=localhost") && !said.contains("Never"), "{said}");
}
