//! Commands that end early: they leave nothing behind, and a run still gives a verdict and a report.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _},
    os::{
        fd::AsFd as _,
        unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    },
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use netsplit_e2e::{Experiment, Lab, PATIENCE, Testnet, exit, kill, until, until_some};
use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::signal::Signal,
    unistd::{geteuid, pipe2},
};
use serde_json::Value;

/// How long `docker stop` and many pipelines wait before SIGKILL.
pub const GRACE: Duration = Duration::from_secs(10);

fn report(lab: &Lab) -> Value {
    serde_json::from_str(&lab.report("report.json")).expect("the report is JSON")
}

/// Process 1 of a container only gets signals that it handles.
#[test]
fn a_run_that_is_ended_by_sigterm_in_a_container_has_a_report() {
    let lab = Lab::new();
    let experiment = Experiment { lasts: 60, ..Experiment::halves("ended") }.expect_all();
    let file = lab.write("ended.yaml", &experiment.with(&Testnet::new("ended")));
    let netsplit = lab.netsplit(&["run", &file, "--report", "report"]);
    let output = lab.work().join("output");
    let mut container = Command::new("unshare")
        .args(["--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .arg(netsplit.get_program())
        .args(netsplit.get_args())
        .envs(netsplit.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(lab.work())
        .stdin(Stdio::null())
        .stdout(File::create(&output).unwrap())
        .stderr(File::create(lab.work().join("errors")).unwrap())
        .spawn()
        .expect("unshare can be started");
    until("the fault is proven", PATIENCE, || fs::read_to_string(&output).unwrap().contains("fault-proven"));
    let is_first = |command: &str| command.contains("netsplit run ") && !command.starts_with("unshare");
    let first = lab.processes().into_iter().find(|process| is_first(&process.command)).expect("the run");
    let sent = Instant::now();
    kill(first.pid, Signal::SIGTERM);
    let status = until_some("the end of the run", GRACE, || container.try_wait().unwrap());
    assert!(sent.elapsed() < GRACE);
    let errors = fs::read_to_string(lab.work().join("errors")).unwrap();
    assert_eq!(status.code(), Some(exit::INVALID), "{errors}");

    let report = report(&lab);
    assert_eq!(report["verdict"]["phase"], "Aborted", "{report:#}");
    assert_eq!(report["verdict"]["reasons"][0], "ended by SIGTERM");
    assert_eq!(report["faults"][0]["proven"], true);
    let times: Vec<u64> =
        report["timeline"].as_array().unwrap().iter().filter_map(|event| event["atMs"].as_u64()).collect();
    assert!(times.len() > 5 && times.is_sorted(), "{times:?}");
    assert!(lab.report("junit.xml").contains("ended by SIGTERM"));
    assert!(lab.report("node-logs/validator-3.log").lines().count() > 3);
    lab.assert_nothing_left();
}

/// The command prints into a pipe that has room for only one write. When the signal arrives, it has therefore
/// said that the testnet is up, but is blocked before it can show the testnet's state.
#[test]
fn ctrl_c_between_two_phases_of_up_takes_the_testnet_down() {
    let lab = Lab::new();
    let file = lab.write("between.yaml", &Testnet::new("between").yaml());
    let (reader, writer) = pipe2(OFlag::O_DIRECT | OFlag::O_CLOEXEC).unwrap();
    fcntl(&writer, FcntlArg::F_SETPIPE_SZ(1)).unwrap();
    fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
    let mut up = lab.netsplit(&["up", "-f", &file]).stdin(Stdio::null()).stdout(writer).spawn().unwrap();
    until("the first line", PATIENCE, || {
        poll(&mut [PollFd::new(reader.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO).unwrap() > 0
    });
    kill(up.id().cast_signed(), Signal::SIGINT);
    until("the command has the signal", PATIENCE, || {
        let status = fs::read_to_string(format!("/proc/{}/status", up.id())).unwrap();
        status.contains("ShdPnd:\t0000000000000000")
    });
    let mut reader = File::from(reader);
    let mut printed = String::new();
    let status = until_some("the end of the command", PATIENCE, || {
        // A shorter buffer would lose the rest of a write.
        let mut write = [0; 4096];
        match reader.read(&mut write) {
            Ok(read) => printed.push_str(&String::from_utf8_lossy(&write[..read])),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        up.try_wait().unwrap()
    });
    assert!(printed.starts_with("between is up"), "{printed}");
    assert_eq!(status.code(), Some(exit::PASSED), "{printed}");
    lab.assert_nothing_left();
}

/// `up` shuts down gracefully only on Ctrl-C, even though its signal listener also has a handler for SIGTERM.
#[test]
fn a_signal_that_a_command_does_not_read_kills_it() {
    let lab = Lab::new();
    let file = lab.write("unread.yaml", &Testnet::new("unread").yaml());
    let mut up = lab.start(&["up", "-f", &file]);
    up.wait_for("is up", PATIENCE);
    up.signal(Signal::SIGTERM);
    assert_eq!(up.wait(GRACE).code, None);
    lab.wait_until_empty(PATIENCE);
}

/// The test takes the lock that a command needs to start a testnet. A run waits a minute for that lock.
#[test]
fn ctrl_c_aborts_a_run_that_waits_for_another_command() {
    let lab = Lab::new();
    let file =
        lab.write("waits.yaml", &Experiment::halves("waits").expect_all().with(&Testnet::new("waits")));
    let directory = File::open(lab.state()).unwrap();
    directory.lock().unwrap();
    let mut run = lab.start(&["run", &file, "--report", "report"]);
    run.wait_for("starting waits", PATIENCE);
    run.signal(Signal::SIGINT);
    let ended = run.wait(GRACE);
    assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
    let verdict = &report(&lab)["verdict"];
    assert_eq!(verdict["phase"], "Aborted", "{verdict:#}");
    assert_eq!(verdict["reasons"][0], "ended by Ctrl-C before the testnet was up");
    lab.assert_nothing_left();
}

/// The chain was never tested, so the run is not Failed.
#[test]
fn nodes_that_exit_at_once_make_the_run_invalid_and_their_logs_are_reported() {
    let lab = Lab::with_programs(|from, to| {
        fs::copy(from.join("netsplit"), to.join("netsplit")).unwrap();
        let node = to.join("netsplit-node");
        fs::write(&node, "#!/bin/sh\n[ \"$1\" = --version ] || { echo no licence found >&2; exit 5; }\n")
            .unwrap();
        fs::set_permissions(&node, fs::Permissions::from_mode(0o755)).unwrap();
    });
    let experiment = Experiment::halves("brief").expect_all();
    let file = lab.write("brief.yaml", &experiment.with(&Testnet::new("brief")));
    let (code, outcome) = lab.experiment(&file);
    assert_eq!((code, outcome.verdict.phase.as_str()), (exit::INVALID, "Invalid"), "{}", outcome.words());
    assert!(outcome.words().contains("exited (5) before it had a final block"), "{}", outcome.words());
    let report = report(&lab);
    let ended = report["logs"].as_array().unwrap().iter().filter(|log| log["lines"][0] == "no licence found");
    assert!(ended.count() > 0, "{:#}", report["logs"]);
    assert!(lab.report("report.html").contains("no licence found"));
    lab.assert_nothing_left();
}

/// `sudo` may keep a user's HOME: files that root makes there must not block the user's next run.
#[test]
fn files_that_root_makes_in_a_home_belong_to_its_owner() {
    const USER: u32 = 65_534;
    let lab = Lab::with_programs(|from, to| {
        fs::copy(from.join("netsplit"), to.join("netsplit")).unwrap();
    });
    let home = lab.work().join("home");
    fs::create_dir(&home).unwrap();
    if geteuid().is_root() {
        chown(&home, Some(USER), Some(USER)).unwrap();
    }
    let file = lab.write("home.yaml", &Experiment::halves("home").expect_all().with(&Testnet::new("home")));
    let mut run = lab.netsplit(&["run", &file]);
    run.env("HOME", &home)
        .env("PATH", "/usr/bin:/bin")
        .env_remove("NETSPLIT_STATE_DIR")
        .env_remove("XDG_STATE_HOME");
    let ended = run.output().expect("netsplit can be started");
    assert_eq!(ended.status.code(), Some(exit::USAGE), "there is no netsplit-node: {ended:?}");
    let made = home.join(".local/state/netsplit").metadata().expect("it was made");
    assert_eq!(made.uid(), home.metadata().unwrap().uid());
}

mod extended {
    use super::*;

    /// The run's output is closed, as by `| head -1`.
    #[test]
    fn a_run_outlives_the_reader_of_its_output() {
        let lab = Lab::new();
        let experiment = Experiment { lasts: 1, ..Experiment::halves("unread") };
        let file = lab.write("unread.yaml", &experiment.with(&Testnet::new("unread")));
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let ended = lab.netsplit(&["run", &file, "--report", "report"]).stdout(writer).output().unwrap();
        assert_eq!(ended.status.code(), Some(exit::PASSED), "{ended:?}");
        assert_eq!(report(&lab)["faults"][0]["proven"], true);
        lab.assert_nothing_left();
    }
}
