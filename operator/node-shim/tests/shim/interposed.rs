//! Tests the shim below a seccomp listener, as in a pod.

use std::{
    fs,
    io::Read as _,
    path::Path,
    process::{Child, Command, Stdio},
};

use netsplit_interposer::{CauseKind, model::NameRules, protocol::Features};
use netsplit_shim_protocol::{
    ProcessFault, Request, State,
    interposition::{Evidence, FLAG, Interposition, STATE, client, read_evidence, socket},
    launch::Launch,
};
use nix::sys::signal::Signal;

use super::{Fixture, LONG, start_script, until};

const SHIM: &str = env!("CARGO_BIN_EXE_netsplit-keeper");
const POWER_OFF: ProcessFault = ProcessFault::PoweredOff { torn_seed: None };
const WRITER: &str = "echo start >>log; exec sleep 600";

struct Pod(Fixture);

impl Pod {
    fn new(script: &str) -> Self {
        let shell = |script: &str| ["sh", "-c", script].map(str::to_owned).to_vec();
        let launch =
            Launch { command: shell(script), init: vec![shell("echo init >log")], ..Launch::default() };
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("launch"), launch.encode()).unwrap();
        let pod = Self(Fixture { shim: start_container(folder.path()), folder });
        pod.0.send(Request::Free);
        pod
    }

    fn evidence(&self) -> Evidence {
        Evidence::decode(&read_evidence(self.0.folder.path()).unwrap()).unwrap()
    }

    fn restart_container(&mut self) {
        self.0.shim = start_container(self.0.folder.path());
        self.0.send(Request::Status);
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        if self.0.shim.try_wait().unwrap().is_none() {
            self.0.signal(Signal::SIGTERM);
            self.0.shim.wait().unwrap();
        }
    }
}

fn start_container(folder: &Path) -> Child {
    let wanted = Interposition {
        features: Features { disk: true, clock: false },
        names: NameRules::Journal,
        first_start: false,
    };
    let mut command = Command::new(SHIM);
    command.arg(FLAG).args(wanted.config(folder, "node", folder, folder.join(STATE)).to_args());
    command.args([SHIM, "--socket"]).arg(folder.join("socket")).args(["--", SHIM, "--launch", "launch"]);
    command.current_dir(folder).spawn().unwrap()
}

#[test]
fn a_power_loss_reaches_back_over_a_kill_and_ends_scripts() {
    let pod = Pod::new(WRITER);
    pod.0.until_logged("init\nstart\n");
    pod.0.suspend(ProcessFault::Killed, LONG);
    pod.0.send(Request::Free);
    pod.0.until_logged("init\nstart\nstart\n");
    let (mut script, _) = start_script(&pod.0);
    pod.0.suspend(POWER_OFF, LONG);
    pod.0.until("the node is down", |status| status.state == State::Killed(9));
    assert_eq!(pod.0.log(), "init\n");
    let mut events = Vec::new();
    script.read_to_end(&mut events).unwrap();
    assert!(String::from_utf8_lossy(&events).contains("lost power"));
    pod.0.suspend(POWER_OFF, LONG);
    assert_eq!(pod.0.send(Request::Free).state, State::Running);
    let evidence = pod.evidence();
    assert_eq!((evidence.power_losses, evidence.lost_files, evidence.loss_causes), (1, 2, Vec::new()));
}

#[test]
fn a_power_loss_completes_before_a_released_node_starts() {
    let pod = Pod::new(WRITER);
    pod.0.until_logged("init\nstart\n");
    // The shim does not kill this process, so the power loss has to wait for it.
    let mut command = Command::new("cat");
    client(socket(pod.0.folder.path(), "node")).attach_command(&mut command).unwrap();
    let mut survivor = command.stdin(Stdio::piped()).spawn().unwrap();
    let launcher = pod.0.suspend(POWER_OFF, LONG).pid;
    pod.0.send(Request::Free);
    until("the launcher is gone", || (!super::exists(launcher)).then_some(()));
    assert_eq!(pod.0.send(Request::Status).restarts, 0);
    drop(survivor.stdin.take());
    survivor.wait().unwrap();
    pod.0.until("the node runs again", |status| status.restarts == 1);
    assert_eq!(pod.evidence().lost_bytes, 6);
}

#[test]
fn the_evidence_continues_in_the_container_that_follows_a_crash() {
    let mut pod = Pod::new("echo start >>log; exit 3");
    assert_eq!(until("the container ends", || pod.0.shim.try_wait().unwrap()).code(), Some(3));
    let before = pod.evidence();
    pod.restart_container();
    let after = pod.evidence();
    assert!(before.is_closed && !after.is_closed);
    assert_eq!((after.instance, after.status.counts.writes), (before.instance, 1));
}

#[test]
fn the_node_is_killed_if_its_listener_dies() {
    let mut pod = Pod::new(WRITER);
    pod.0.until_logged("init\nstart\n");
    let mut connection = pod.0.connect();
    let launcher = pod.0.send(Request::Status).pid;
    pod.0.shim.kill().unwrap();
    pod.0.shim.wait().unwrap();
    connection.read_to_end(&mut Vec::new()).unwrap();
    assert!(!super::exists(launcher));
    let before = pod.evidence();
    assert_eq!(before.status.causes[0].kind, CauseKind::ListenerDied);
    pod.restart_container();
    assert_ne!(pod.evidence().instance, before.instance);
}

#[test]
fn a_node_that_may_exit_starts_again_at_its_release() {
    let fixture = Fixture::new("exit 3");
    fixture.suspend(ProcessFault::MayExit, LONG);
    fixture.until("the node has exited", |status| status.state == State::Exited(3));
    assert_eq!(fixture.suspend(ProcessFault::MayExit, LONG).restarts, 0);
    assert_eq!(fixture.send(Request::Free).restarts, 1);
}
