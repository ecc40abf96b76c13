//! Snapshot tests of what commands print. To update the snapshots, run
//! `INSTA_UPDATE=always cargo test --workspace --test integration output::`.

mod stopped;

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use crate::common::Folder;

/// A transcript of commands that run in a directory with the examples and the files of `tests/output`.
struct Session {
    folder: Folder,
    printed: String,
}

impl Session {
    fn new() -> Self {
        let folder = Folder::new();
        for file in examples().into_iter().chain(yaml_files("tests/output")) {
            fs::copy(&file, folder.path().join(file.file_name().unwrap())).unwrap();
        }
        Self { folder, printed: String::new() }
    }

    /// Runs `VARIABLE=value netsplit ARGUMENT...`; returns its output.
    fn run(&mut self, line: &str) -> String {
        let (variables, arguments) = line.split_once("netsplit").unwrap();
        let ended = self
            .folder
            .netsplit(arguments.split_whitespace())
            .envs(variables.split_whitespace().filter_map(|variable| variable.split_once('=')))
            .output()
            .unwrap();
        let [stdout, stderr] = [ended.stdout, ended.stderr].map(|text| String::from_utf8(text).unwrap());
        write!(self.printed, "$ {line}\n{stdout}").unwrap();
        if !stderr.is_empty() {
            write!(self.printed, "--- stderr\n{stderr}").unwrap();
        }
        writeln!(self.printed, "--- exit code {}\n", ended.status.code().unwrap()).unwrap();
        stdout
    }

    fn compare(&self, name: &str) {
        let mut settings = insta::Settings::clone_current();
        settings.set_snapshot_path("../output");
        settings.set_prepend_module_to_snapshot(false);
        settings.set_omit_expression(true);
        settings.add_filter(r"/\S*/netsplit-output-\w+", "[FOLDER]");
        settings.add_filter(r"(netsplit(-node)?[ :])\d+\.\d+\.\d+( \((dev|commit).*?\))?", "${1}[VERSION]");
        settings.bind(|| insta::assert_snapshot!(name, self.printed));
    }
}

fn examples() -> Vec<PathBuf> {
    yaml_files("../../examples")
}

fn yaml_files(folder: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
    let files = entries.map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|extension| extension == "yaml")).collect()
}

#[test]
fn help() {
    let mut session = Session::new();
    session.run("netsplit --version");
    session.run("netsplit up -h");
    let help = session.run("netsplit help");
    let commands = help.lines().take_while(|line| *line != "Options:");
    // The continuation of a wrapped description is indented further, and so yields an empty name.
    for command in commands.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()) {
        if !command.is_empty() {
            session.run(&format!("netsplit help {command}"));
        }
    }
    session.compare("help");
}

#[test]
fn dry_run_of_every_example() {
    for file in examples().into_iter().chain([PathBuf::from("every-fault.yaml")]) {
        let mut session = Session::new();
        let name = file.file_name().unwrap().to_str().unwrap();
        session.run(&format!("netsplit run {name} --dry-run"));
        session.run(&format!("netsplit run {name} --dry-run --json"));
        session.compare(&format!("dry-run-{}", name.trim_end_matches(".yaml")));
    }
}

#[test]
fn init() {
    let mut session = Session::new();
    for line in [
        "netsplit init new",
        "netsplit init new",
        "netsplit init new --force",
        "netsplit init quickstart.yaml",
    ] {
        session.run(line);
    }
    session.compare("init");
    session.folder.ok(["run", "new/split-brain.yaml", "--dry-run"]);
}

#[test]
fn init_writes_a_contract_but_not_over_an_edit() {
    let mut session = Session::new();
    for line in [
        "netsplit init --contract tip-jar",
        "netsplit init --contract tip-jar",
        "netsplit init --contract tip-jar --force",
        "netsplit init --contract 2nd.try",
    ] {
        session.run(line);
    }
    session.compare("init-contract");
    let library = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../contracts/src");
    for source in fs::read_dir(library).unwrap() {
        let name = source.unwrap().file_name();
        assert!(
            session.folder.path().join("tip-jar/netsplit-contract/src").join(&name).exists(),
            "{}",
            name.display()
        );
    }
}

#[test]
fn examples_are_listed_and_written_but_not_over_an_edit() {
    let mut session = Session { folder: Folder::new(), printed: String::new() };
    for line in [
        "netsplit examples",
        "netsplit run crashes.yaml",
        "netsplit examples crash",
        "netsplit examples --force",
        "netsplit examples quickstart swap counter.wasm",
        "netsplit examples quickstart",
    ] {
        session.run(line);
    }
    let edited = session.folder.path().join("quickstart.yaml");
    fs::write(&edited, "# mine").unwrap();
    session.run("netsplit examples --all");
    session.run("netsplit examples split-brain --force");
    assert_eq!(fs::read_to_string(&edited).unwrap(), "# mine");
    session.run("netsplit examples quickstart --force");
    session.compare("examples");
}

#[test]
fn an_edit_to_the_testnet_of_init_counts() {
    let mut session = Session { folder: Folder::new(), printed: String::new() };
    session.folder.ok(["init"]);
    let file = |name: &str| session.folder.path().join(name);
    let [quickstart, experiment, copy] = ["quickstart.yaml", "split-brain.yaml", "a-copy.yaml"].map(file);
    let testnet = fs::read_to_string(&quickstart).unwrap();
    fs::write(&copy, format!("{testnet}---\n{}", fs::read_to_string(experiment).unwrap())).unwrap();

    fs::write(&quickstart, testnet.replace("latency: 20ms", "latency: 83ms")).unwrap();
    assert!(session.run("netsplit run split-brain.yaml --dry-run").contains("83ms"));
    session.run("netsplit run a-copy.yaml --dry-run");
    assert!(session.printed.contains("`-f ./quickstart.yaml` selects the other one"), "{}", session.printed);

    fs::write(&quickstart, testnet.replace("latency: 20ms", "latenzy: 83ms")).unwrap();
    assert_eq!(session.run("netsplit run split-brain.yaml --dry-run"), "");
    assert!(session.printed.contains("did you mean `latency`?"), "{}", session.printed);
}

#[test]
fn wrong_command_lines() {
    let mut session = Session::new();
    for line in [
        "netsplit",
        "netsplit stat",
        "netsplit help stat",
        "netsplit status --jso",
        "netsplit --on moon status",
        "netsplit --on kubernetes status",
        "netsplit --namespace lab status",
        "netsplit run",
        "netsplit run crashes.yaml --dry-run --keep",
        "netsplit start left -t left",
        "netsplit up crashes.yaml -f world.yaml",
        "netsplit down left --all",
        "netsplit split validator-0",
        "netsplit split validator-0 validator-1 --for 20",
        "netsplit pause validator-0 --for 0",
        "netsplit load --rate 0",
        "netsplit cut validator-0",
        "netsplit link validator-0 validator-1",
        "netsplit link validator-0 validator-1 --loss 200%",
        "netsplit link validator-0 validator-1 --rate 5M",
        "netsplit heal --one-way",
        "netsplit heal validator-0",
        "netsplit heal validator-0 validator-1 validator-2 --one-way",
        "netsplit load --rate fast",
        "netsplit exec validator-0",
        "netsplit logs validator-0 -n few",
        "NETSPLIT_FAULT_LEASE=soon netsplit status",
    ] {
        session.run(line);
    }
    session.compare("wrong-command-lines");
}

#[test]
fn wrong_files() {
    let mut session = Session::new();
    for line in [
        "netsplit up -f missing.yaml",
        "netsplit up -f several.yaml",
        "netsplit up several.yaml",
        "netsplit up -f several.yaml -t lef",
        "netsplit up -f wrong-nodes.yaml",
        "netsplit up -f no-yaml.yaml",
        "netsplit run missing.yaml --json",
        "netsplit run -",
        "netsplit run no-yaml.yaml",
        "netsplit run mistakes.yaml --json",
        "netsplit run wrong-nodes.yaml --dry-run",
        "netsplit run several.yaml",
        "netsplit run several.yaml --name cras",
        "netsplit run several.yaml --name nowhere --dry-run",
        "netsplit run several.yaml --name nowhere -f quickstart.yaml --dry-run",
        // The program is missing, so neither command starts a testnet.
        "NETSPLIT_COMETBFT=missing netsplit up -f cometbft.yaml",
        "NETSPLIT_COMETBFT=missing netsplit run cometbft.yaml --report quickstart.yaml/report",
    ] {
        session.run(line);
    }
    session.compare("wrong-files");
}

#[test]
fn validate() {
    let mut session = Session::new();
    for line in [
        "netsplit validate split-brain.yaml every-fault.yaml spies.yaml",
        "netsplit validate mistakes.yaml",
        "netsplit validate wrong-nodes.yaml several.yaml missing.yaml crashes.yaml",
        "netsplit validate crashes.yaml no-yaml.yaml --json",
        "netsplit --on kubernetes validate quickstart.yaml cometbft.yaml",
    ] {
        session.run(line);
    }
    session.compare("validate");
}

impl Session {
    /// Writes a file, and creates its parent directories.
    fn write(&self, path: &str, text: &str) {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

fn testnet(name: &str, further: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {name}}}\n\
         spec: {{consensus: {{bft: {{blockTime: 1s}}}}, nodes: [{{name: v, role: validator, count: 4}}], {further}}}\n"
    )
}

fn experiment(testnet: &str, killed: &str) -> String {
    format!(
        "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: crash}}\n\
         spec: {{testnet: {testnet}, faults: [{{at: 5s, for: 5s, kill: [{killed}]}}]}}\n"
    )
}

#[test]
fn suites_are_checked_whole_before_they_start() {
    let mut session = Session::new();
    fs::create_dir(session.folder.path().join("empty")).unwrap();
    session.write("nets/net.yaml", &testnet("net", ""));
    session.write("others/net.yaml", &testnet("net", "seed: 2"));
    session.write("alone/a.yaml", &experiment("net", "v-0"));
    session.write("fine/net.yaml", &testnet("net", ""));
    session.write("fine/a.yaml", &experiment("net", "v-0"));
    session.write("fine/b.yml", &experiment("net", "v-1"));
    session.write("fine/compose.yaml", "services: {}\n");
    session.write("fine/verdict.json", "{\"experiment\": ");
    session.write("fine/.#a.yaml", "[");
    session.write("fine/later/c.yaml", &experiment("net", "v-9"));
    session.write("wrong/a.yaml", &experiment("comet", "v-9"));
    session.write("wrong/b.yaml", &experiment("broken", "v-0"));
    session.write("wrong/broken.yaml", &testnet("broken", "seeed: 1"));
    session.write("wrong/c.yaml", "kind: [Experiment\n");
    session.write("wrong/comet.yaml", &testnet("comet", "chain: {name: cometbft}"));
    session.write("wrong/d.yaml", &experiment("comet", "v-0").replace("Experiment", "experiment"));
    for line in [
        "netsplit run empty",
        "netsplit run nets",
        "netsplit run fine --name crush",
        "netsplit run fine --repeat 0",
        "netsplit run fine fine/a.yaml --dry-run",
        "netsplit run alone nets --dry-run",
        "netsplit run alone nets others --dry-run",
        "netsplit validate fine",
        "NETSPLIT_COMETBFT=missing netsplit run wrong missing.yaml --report out",
        "NETSPLIT_COMETBFT=missing netsplit run cometbft.yaml --repeat 2 --keep",
    ] {
        session.run(line);
    }
    session.compare("suites");
    assert!(!session.folder.path().join("out").exists());
    let planned = session.folder.ok(["run", "fine", "--dry-run", "--json"]);
    let planned: serde_json::Value = serde_json::from_str(&planned).unwrap();
    assert_eq!(planned["experiments"].as_array().unwrap().len(), 2);
}

#[test]
fn fields_are_set_from_the_command_line() {
    let mut session = Session::new();
    session.write("two/a.yaml", &format!("{}---\n{}", testnet("a", ""), experiment("a", "v-0")));
    session.write(
        "two/b.yaml",
        &format!("{}---\n{}", testnet("b", ""), experiment("b", "v-0"))
            .replace("v,", "w,")
            .replace("v-0", "w-0"),
    );
    for line in [
        "netsplit run split-brain.yaml --dry-run --set spec.links.latency=83ms --set spec.faults[split].for=30s",
        "netsplit run two --dry-run --set spec.nodes[w].count=7",
        "netsplit validate split-brain.yaml --set spec.links.latency=83ms",
        "netsplit run split-brain.yaml --set spec.links.latenzy=83ms",
        "netsplit run split-brain.yaml --set spec.links.latency=83",
        "netsplit run split-brain.yaml --set spec.links.latency=83ms,spec.seed=1",
        "netsplit run two --set spec.nodes[new].count=2 --dry-run",
        "netsplit run split-brain.yaml --set spec.faults[1].for=30s",
        "netsplit validate crashes.yaml --json --set spec.baseline=soon",
        "netsplit validate etcd.yaml --set spec.metricsPath=/other",
        "netsplit up crashes.yaml --set spec.baseline=5s",
    ] {
        session.run(line);
    }
    session.compare("set");
}

#[test]
fn compare() {
    let mut session = Session::new();
    for (side, slowed) in [("old", 0), ("new", 60)] {
        for run in 1..=3 {
            let report = serde_json::json!({
                "experiment": "split-brain",
                "verdict": {"phase": "Passed", "expectations": [
                    {"text": "recover within 5s of the heal of `split`", "measuredMs": 300 + 90 * run},
                ]},
                "load": {
                    "committed": 900, "committedPerSecond": 99 + run,
                    "latency": {"p50Ms": 200 + run + slowed, "p99Ms": 400 + run},
                },
                // An earlier release measured no memory.
                "nodes": [{"peakMemoryBytes": (side == "new").then_some((40 + run) << 20)}],
            });
            session.write(&format!("{side}/{run}/report.json"), &report.to_string());
        }
    }
    fs::create_dir(session.folder.path().join("empty")).unwrap();
    for line in [
        "netsplit compare old new",
        "netsplit compare old new --gate 10%",
        "netsplit compare old new --gate 50% --markdown",
        "netsplit compare new old --gate 50%",
        "netsplit compare old/1 new/1 --gate 10%",
        "netsplit compare old/1 new/1/report.json --json",
        "netsplit compare empty missing",
        "netsplit compare old new --gate latncy=10%",
    ] {
        session.run(line);
    }
    session.compare("compare");
}

#[test]
fn validate_takes_the_testnet_that_run_would_take() {
    let folder = Folder::new();
    folder.ok(["init", "large"]);
    folder.ok(["init", "small"]);
    let file = folder.path().join("small/quickstart.yaml");
    let large = fs::read_to_string(&file).unwrap();
    fs::write(&file, large.replace("count: 4", "count: 1")).unwrap();
    fs::write(file.with_extension("json"), large).unwrap();
    folder.ok(["validate", "small/quickstart.yaml", "large/split-brain.yaml"]);
    let ended = folder.netsplit(["validate", "large/quickstart.yaml", "small/split-brain.yaml"]).output();
    assert_eq!(ended.unwrap().status.code(), Some(2));
}

#[test]
fn a_folder_among_the_testnets_that_is_none_is_left_alone() {
    let folder = Folder::new();
    let photo = folder.path().join("state/photos/a.jpg");
    fs::create_dir_all(photo.parent().unwrap()).unwrap();
    fs::write(&photo, "mine").unwrap();
    assert_eq!(folder.ok(["list"]), "");
    assert_eq!(folder.ok(["down", "--all"]), "nothing to take down\n");
    assert!(photo.exists());
}

#[test]
fn bash_completes_commands_and_options_but_nothing_hidden() {
    let folder = Folder::new();
    for shell in ["zsh", "fish", "bash"] {
        let script = folder.ok(["completions", shell]);
        assert!(script.contains("dry-run") && !script.contains("__supervisor"), "{shell}: {script}");
        fs::write(folder.path().join(shell), script).unwrap();
    }
    let complete = r#"source ./bash; COMP_WORDS=(netsplit "$@"); COMP_CWORD=$#
        _netsplit netsplit "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}""#;
    for (typed, offered) in [("val", "validate"), ("run --dr", "--dry-run"), ("status --on k", "kubernetes")]
    {
        let mut bash = std::process::Command::new("bash");
        let ended = bash.args(["-c", complete, "bash"]).args(typed.split(' ')).current_dir(folder.path());
        assert_eq!(String::from_utf8(ended.output().unwrap().stdout).unwrap().trim(), offered);
    }
}
