//! Scenarios with machines that are busy or are missing something, and with unprivileged users.

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

use netsplit_e2e::{Busy, BusyLoops, Experiment, Lab, Testnet, busy_run, exit};

/// This is the only scenario in which netsplit measures the real host. It must notice the overload, and must
/// not blame the chain for a limit that is missed because of it. `make soak` has fifty runs.
#[test]
fn a_busy_machine_is_noticed_and_is_never_a_failing_chain() {
    let lab = Lab::on_the_real_host();
    let file = lab.write("busy.yaml", &Testnet::new("busy").yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    let file = lab.write("experiment.yaml", &Experiment::halves("busy").expect_all_within("5s").yaml());
    // With three loops for each processor, some task waits on each of them all the time.
    let loops = BusyLoops::of(3 * std::thread::available_parallelism().unwrap().get());
    let result = busy_run(&lab, &file);
    drop(loops);
    assert!(!matches!(result, Busy::Wrong(_)), "{result:?}");
    // A kernel without pressure stall information leaves only the scheduling lag, which busy loops hardly
    // raise.
    if fs::read("/proc/pressure/cpu").is_ok() {
        let report = lab.report("report.json");
        assert!(report.contains("host overloaded"), "{report}");
    }
}

/// A user whose only privilege is to create user namespaces can run everything.
#[test]
fn an_ordinary_user_gets_the_same_verdict() {
    let lab = Lab::unprivileged();
    let testnet = Testnet { full: 1, ..Testnet::new("rootless") };
    let mut experiment = Experiment::halves("rootless").expect_all();
    experiment.fault =
        "partition: [[validator-0, validator-1, full-0], [validator-2, validator-3]]".to_owned();
    // The working directory belongs to the user, and the file only has to be readable.
    let file = lab.write("rootless.yaml", &experiment.with(&testnet));
    let outcome = lab.passes(&file);
    assert!(outcome.faults[0].proven && outcome.faults[0].links == 12, "{:?}", outcome.faults);
    lab.assert_nothing_left();
}

/// The limits of a user namespace also apply to its root user, who also cannot use capabilities that were
/// dropped.
#[test]
fn a_restricted_container_gets_a_message_with_what_it_lacks() {
    let lab = Lab::new();
    let file = lab.write("none.yaml", &Testnet::new("none").yaml());
    for (limit, run, said) in [
        (
            "max_user_namespaces",
            "setpriv --bounding-set=-sys_admin,-net_admin",
            ["is missing CAP_SYS_ADMIN and CAP_NET_ADMIN", "--cap-add SYS_ADMIN --cap-add NET_ADMIN"],
        ),
        (
            "max_user_namespaces",
            "setpriv --bounding-set=-net_admin",
            ["is missing CAP_NET_ADMIN", "add: [NET_ADMIN]"],
        ),
        ("max_net_namespaces", "", ["user.max_net_namespaces is 0", "on the host"]),
    ] {
        for arguments in [&["doctor"][..], &["up", "-f", &file, "--detach"]] {
            let netsplit = lab.netsplit(arguments);
            let variables = netsplit.get_envs().filter_map(|(name, value)| Some((name, value?)));
            let script = format!("echo 0 >/proc/sys/user/{limit} && exec {run} \"$@\"");
            let ended = Command::new("unshare")
                .args(["--user", "--map-root-user", "sh", "-c", &script, "sh"])
                .arg(netsplit.get_program())
                .args(netsplit.get_args())
                .envs(variables)
                .current_dir(lab.work())
                .output()
                .expect("unshare can be started");
            let output = [ended.stdout, ended.stderr].concat();
            let output = String::from_utf8_lossy(&output);
            assert_eq!(ended.status.code(), Some(exit::USAGE), "{arguments:?}: {output}");
            let advice = format!("sysctl -w user.{limit}=15000");
            for word in said.into_iter().chain([&*advice]) {
                assert!(output.contains(word), "{arguments:?}, {word}: {output}");
            }
        }
    }
    lab.ok(&["down", "--all"]);
    lab.assert_nothing_left();
}

/// Here `go` and `micromamba` fail, so neither the test cluster nor CometBFT can be built.
#[test]
fn tests_run_without_programs_that_cannot_be_built() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let program = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("the directory is writable");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("the file is ours");
        path
    };
    program("go", "exit 1");
    program("micromamba", "exit 1");
    // Otherwise make would install a browser's driver and Grafana's packages again, and keep the disk busy
    // for other tests.
    program("flock", "exit 1");
    let path = std::env::var("PATH").expect("a path to programs");
    let make = Command::new("make")
        // The test run has done these steps already.
        .arg("--old-file=setup")
        .arg(format!("--old-file={}/netsplit/tools/bin/cargo-nextest", folder.path().display()))
        .args(["test-all", "STAGES=programs tests"])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .env("PATH", format!("{}:{path}", folder.path().display()))
        .env("CARGO", program("cargo", r#"echo "cargo $*""#))
        .env("XDG_CACHE_HOME", folder.path())
        // This keeps make from starting a second cluster.
        .env("NETSPLIT_KUBECONFIG", "none")
        .env_remove("MAKEFLAGS")
        .output()
        .expect("make can be started");
    let (said, warned) = (String::from_utf8_lossy(&make.stdout), String::from_utf8_lossy(&make.stderr));
    assert!(said.contains("\ncargo nextest run "), "{said}\n{warned}");
    for part in ["setup-cluster", "setup-observe", "cometbft"] {
        assert!(warned.contains(&format!("*** make {part} FAILED")), "{warned}");
    }
}

#[test]
fn a_missing_prometheus_or_a_taken_port_is_named_before_anything_starts() {
    let mut lab = Lab::new();
    let file = lab.write("net.yaml", &Testnet::new("net").yaml());
    lab.set("PATH", Path::new("/nowhere"));
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let on_taken = format!("--metrics-port={}", taken.local_addr().unwrap().port());
    for (option, why) in [
        ("--observe", "apt-get install prometheus"),
        (&on_taken, "address in use"),
        ("--metrics-port=65534", "ports end at 65535"),
    ] {
        let ended = lab.run(&["up", "-f", &file, "--detach", option]);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(why), "{ended:#?}");
    }
    lab.assert_nothing_left();
}
