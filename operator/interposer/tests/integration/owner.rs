//! The listener's lifetime, below and above its owner.

use std::process::{Command, Stdio};

use netsplit_interposer::{Client, Config};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::lab::{Guest, LISTENER, Lab, PATIENCE, memory_folder, until};

#[test]
fn without_its_parent_the_listener_serves_the_node_until_that_exits() {
    let folder = memory_folder();
    let config = Config {
        data: Some(folder.path().into()),
        ..Config::new(folder.path().join("socket"), folder.path().join("state"))
    };
    let mut listener = Command::new(LISTENER).args(config.to_args()).stdin(Stdio::piped()).spawn().unwrap();
    let client = Client { socket: config.socket, timeout: PATIENCE };
    until(|| client.check().is_ok());
    let mut guest = Guest::start(Command::new("sh"), Some(&client));
    drop(listener.stdin.take());
    assert_eq!([guest.ask("echo 1"), guest.ask("echo 2")], [1, 2]);
    drop(guest);
    until(|| listener.try_wait().unwrap().is_some());
    assert!(listener.wait().unwrap().success());
}

#[test]
fn above_its_owner_the_listener_passes_on_signals_and_the_exit_code() {
    let folder = memory_folder();
    let config = Config {
        owner: vec!["sh".into()],
        ..Config::new(folder.path().join("socket"), folder.path().join("state"))
    };
    let mut command = Command::new(LISTENER);
    command.args(config.to_args());
    let mut listener = Guest::start(command, None);
    assert_eq!(listener.ask("echo $PPID"), i64::from(listener.process.id()));
    Client { socket: config.socket, timeout: PATIENCE }.check().unwrap();
    kill(Pid::from_raw(listener.process.id() as i32), Signal::SIGTERM).unwrap();
    until(|| listener.process.try_wait().unwrap().is_some());
    assert_eq!(listener.process.wait().unwrap().code(), Some(143));
}

#[test]
fn the_socket_may_have_a_long_path() {
    let lab = Lab::with(|config| config.socket = config.data.as_ref().unwrap().join("s".repeat(85)));
    assert_eq!(lab.start("sh", &[]).ask("echo 1"), 1);
}

#[test]
fn a_state_folder_on_another_mount_is_refused() {
    let folder = memory_folder();
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let config = Config {
        data: Some(data.path().into()),
        owner: vec!["true".into()],
        ..Config::new(folder.path().join("socket"), folder.path().join("state"))
    };
    let output = Command::new(LISTENER).args(config.to_args()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("on the same mount"), "{output:?}");
}

#[test]
fn a_container_that_is_stopped_with_unsynced_changes_invalidates_the_next_power_loss() {
    let lab = Lab::new();
    let config = Config {
        name: "sidecar".into(),
        socket: lab.path("other"),
        owner: vec!["sh".into()],
        ..lab.config.clone()
    };
    let client = Client { socket: config.socket.clone(), timeout: PATIENCE };
    let stop = "kill $PPID";
    for (writes, end, causes) in [("echo >a", stop, 1), ("echo >b; sync b", stop, 0), ("echo >c", "exit", 0)]
    {
        let mut command = Command::new(LISTENER);
        command.args(config.to_args());
        let mut container = Guest::start(command, None);
        until(|| client.check().is_ok());
        let mut shell = Command::new("sh");
        shell.current_dir(&lab.data);
        assert_eq!(Guest::start(shell, Some(&client)).ask(&format!("{writes}; echo $?")), 0);
        container.send(end);
        until(|| container.process.try_wait().unwrap().is_some());
        assert_eq!(lab.power_off(None, || Ok(())).causes.len(), causes, "{writes}");
    }
}
