//! Tests the commands in the docs. Each page gets its own empty directory.
//!
//! Commands that need no testnet are run. An experiment gets a dry run, and the file of `up` is validated.
//! Any other command must be accepted by the parser, and the examples that it names must exist.
//!
//! Only indented code blocks are typed. The generated reference of the command line puts its usage lines and
//! examples into fenced blocks, and `src/cli/reference.rs` checks that the examples parse.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use crate::common::Folder;

/// The guides that continue with the files of the tutorial.
const SEQUELS: [&str; 2] = ["guides/write-an-experiment.md", "guides/read-a-verdict.md"];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn files(folder: &str, extensions: &[&str]) -> Vec<PathBuf> {
    let all = fs::read_dir(repository().join(folder)).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|file| extensions.iter().any(|wanted| file.extension().is_some_and(|own| own == *wanted)))
        .collect()
}

/// Returns the arguments of `netsplit` in a shell line. The command may follow a variable assignment, or be
/// inside `$(...)` or `<(...)`.
fn arguments(line: &str) -> Option<Vec<String>> {
    let (before, command) = line.split_once("netsplit ")?;
    let is_command = before.is_empty() || before.ends_with('(') || before.starts_with("NETSPLIT_");
    // In the examples, a remark is separated from the command only by two spaces.
    let end = ["  ", " #", " |", " >", " &&", ")"].iter().filter_map(|end| command.find(end)).min();
    let words = is_command.then(|| shlex::split(&command[..end.unwrap_or(command.len())]).unwrap())?;
    // A variable holds an id that an earlier command has printed.
    Some(words.into_iter().map(|word| if word.starts_with('$') { "0".repeat(64) } else { word }).collect())
}

/// Removes an option with its value.
fn take(words: &mut Vec<String>, option: &str) {
    if let Some(at) = words.iter().position(|word| word == option) {
        words.drain(at..at + 2);
    }
}

/// Tests one line of the docs, and returns whether it was a `netsplit` command.
fn type_in(folder: &Folder, line: &str) -> bool {
    if let Some(script) = line.strip_prefix("./").and_then(|rest| rest.split_once(".sh")) {
        let script = fs::metadata(folder.path().join(format!("{}.sh", script.0))).expect(line);
        assert_ne!(script.permissions().mode() & 0o100, 0, "{line}");
    }
    let Some(mut words) = arguments(line) else { return false };
    take(&mut words, "--on");
    take(&mut words, "--namespace");
    if ["init", "examples", "validate", "schema", "completions", "help", "--version"]
        .contains(&words[0].as_str())
        || words[0] == "chain" && words[1] != "check"
        || words.iter().any(|word| word == "--help" || word == "--dry-run")
    {
        folder.ok(&words);
        return true;
    }
    // The reports do not exist, and the command notices that only after its arguments have been parsed.
    if words[0] == "compare" {
        let parsed = folder.netsplit(&words).output().unwrap();
        assert!(String::from_utf8_lossy(&parsed.stderr).starts_with("error: cannot read "), "{line}");
        return true;
    }
    // `--namespace` without `--on kubernetes` is rejected after parsing, but before the command does
    // anything.
    let parsed = folder.netsplit(["--namespace", "docs"]).args(&words).output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&parsed.stderr),
        "error: --namespace is for --on kubernetes\n",
        "{line}"
    );
    // This file lists findings, and is no testnet.
    take(&mut words, "--known");
    for word in &words {
        match word.rsplit_once('.') {
            Some((_, "yaml")) => drop(folder.ok(["validate", word])),
            Some((_, "wasm")) => assert!(folder.path().join(word).exists(), "{line}"),
            _ => {}
        }
    }
    if words[0] == "run" {
        take(&mut words, "--report");
        words.retain(|word| word != "--keep");
        words.push("--dry-run".to_owned());
        folder.ok(&words);
    }
    true
}

fn yaml_blocks(page: &str) -> impl Iterator<Item = &str> {
    page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next())
}

/// Writes the files that the reader is told to save: the YAML blocks that begin with `# NAME.yaml`.
fn save_files(folder: &Folder, page: &str) {
    for block in yaml_blocks(page) {
        let comment = block.lines().next().and_then(|line| line.strip_prefix("# "));
        if let Some(name) = comment.filter(|name| name.strip_suffix(".yaml").is_some() && !name.contains(' '))
        {
            fs::write(folder.path().join(name), block).unwrap();
        }
    }
}

#[test]
fn the_commands_of_each_page_work_in_an_empty_folder() {
    let mut typed = 0;
    let parts = ["getting-started", "guides", "reference", "built-in-chain", "internals"];
    let pages = parts.map(|part| files(&format!("docs/{part}"), &["md"]));
    for page in
        pages.into_iter().flatten().chain(files("docs", &["md"])).chain([repository().join("README.md")])
    {
        println!("{}", page.display());
        let folder = Folder::new();
        let text = fs::read_to_string(&page).unwrap();
        if SEQUELS.iter().any(|sequel| page.ends_with(sequel)) {
            let tutorial = repository().join("docs/getting-started/first-experiment.md");
            save_files(&folder, &fs::read_to_string(tutorial).unwrap());
        }
        save_files(&folder, &text);
        typed += text
            .lines()
            .filter_map(|line| line.strip_prefix("    "))
            .filter(|line| type_in(&folder, line))
            .count();
    }
    assert!(typed > 80, "only {typed} commands were found");
}

#[test]
fn the_examples_of_expectations_work_on_the_testnet_of_their_page() {
    const HEADER: &str = "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: excerpt}\n";
    let folder = Folder::new();
    let page = fs::read_to_string(repository().join("docs/reference/expectations.md")).unwrap();
    save_files(&folder, &page);
    let excerpts: Vec<&str> = yaml_blocks(&page).filter_map(|block| block.strip_prefix("spec:\n")).collect();
    assert!(excerpts.len() > 10, "only {} excerpts were found", excerpts.len());
    for fields in excerpts {
        println!("{fields}");
        let experiment = format!("{HEADER}spec:\n  testnet: lab\n{fields}");
        fs::write(folder.path().join("excerpt.yaml"), experiment).unwrap();
        folder.ok(["run", "excerpt.yaml", "--dry-run"]);
    }
}

mod extended {
    use super::*;

    #[test]
    fn each_example_is_listed_by_the_program_and_works_alone() {
        let list = Folder::new().ok(["examples"]);
        for source in
            files("examples", &["yaml", "sh", "py"]).into_iter().chain(files("contracts/wasm", &["wasm"]))
        {
            let name = source.file_name().unwrap().to_str().unwrap();
            assert!(list.contains(&format!("\n{name} ")), "`netsplit examples` does not list {name}");
            let folder = Folder::new();
            folder.ok(["examples", name]);
            if source.extension().is_some_and(|extension| extension == "yaml") {
                folder.ok(["validate", name]);
                let text = fs::read_to_string(folder.path().join(name)).unwrap();
                let commands = text.lines().filter_map(|line| line.strip_prefix("#   "));
                for line in commands.filter(|line| line.contains(name)) {
                    assert!(type_in(&folder, line), "{name}: {line}");
                }
            } else {
                assert!(
                    fs::read(folder.path().join(name)).unwrap() == fs::read(&source).unwrap(),
                    "{name} differs"
                );
            }
        }
    }
}
