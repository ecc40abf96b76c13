//! Tests outputs that are full or closed, and text that contains terminal control characters.

use std::fs::{self, File};

use crate::common::Folder;

/// Commands that print without a running testnet.
const PRINTING: [&str; 8] = [
    "examples",
    "--help",
    "schema",
    "completions bash",
    "list --json",
    "init --force",
    "run split-brain.yaml --dry-run",
    "down --all",
];

fn full() -> File {
    File::options().write(true).open("/dev/full").unwrap()
}

#[test]
fn a_full_output_is_reported_once_and_is_no_success() {
    let folder = Folder::new();
    for line in PRINTING {
        let ended = folder.netsplit(line.split(' ')).stdout(full()).output().unwrap();
        let said = String::from_utf8(ended.stderr).unwrap();
        assert_eq!(said.matches("cannot write to standard output: No space").count(), 1, "{line}: {said}");
        assert_eq!(ended.status.code(), Some(3), "{line}: {said}");
    }
}

#[test]
fn a_closed_output_ends_a_command_in_silence() {
    let folder = Folder::new();
    folder.ok(["init"]);
    for line in PRINTING {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let ended = folder.netsplit(line.split(' ')).stdout(writer).output().unwrap();
        assert_eq!(ended.status.code(), Some(141), "{line}: {ended:?}");
        assert!(!String::from_utf8_lossy(&ended.stderr).contains("error"), "{line}: {ended:?}");
    }
}

#[test]
fn an_error_keeps_its_exit_code_when_it_cannot_be_printed() {
    let folder = Folder::new();
    for line in ["status", "stat", "run missing.yaml"] {
        let ended = folder.netsplit(line.split(' ')).stderr(full()).output().unwrap();
        assert_eq!(ended.status.code(), Some(2), "{line}");
    }
}

#[test]
fn control_characters_never_reach_the_terminal() {
    const STEERING: &str = "seen\r\u{9b}2J\x1b]0;title\x07";
    let folder = Folder::new();
    let file = format!("{STEERING}.yaml");
    fs::write(folder.path().join(&file), "kind: Testnet").unwrap();
    let lines: [&[&str]; 5] = [
        &[STEERING],
        &["init", STEERING],
        &["run", &file],
        &["status", "-t", STEERING],
        &["load", "--for", STEERING],
    ];
    for line in lines {
        let ended = folder.netsplit(line).env("CLICOLOR_FORCE", "1").output().unwrap();
        let printed = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        assert!(printed.contains("seen"), "{line:?}: {printed:?}");
        assert!(!printed.contains(|one: char| one.is_control() && one != '\n'), "{line:?}: {printed:?}");
    }
}
