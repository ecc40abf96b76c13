//! Tests a sidecar with a shim of its own. As in a pod, that shim does not descend from the node's.

use std::{
    fs,
    process::{Child, Command},
};

use netsplit_container::kernel;
use netsplit_shim_protocol::{
    ProcessFault, Request, State,
    exits::{self, Cause, Exit},
    launch::{CONTAINERS_VARIABLE, Launch, SIDECAR_FLAG, Sidecar},
    processes,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{Fixture, LONG, graceful, until, waiting};

const SHIM: &str = env!("CARGO_BIN_EXE_netsplit-keeper");
const STARTED: &str = "init in app\nstart\nstart\n";

struct Pod {
    node: Fixture,
    container: Child,
}

impl Pod {
    /// Starts the node before the sidecar's container, and waits for both processes.
    fn new(script: &str) -> Self {
        let shell = |script: &str| ["sh", "-c", script].map(str::to_owned).to_vec();
        let sidecar = Sidecar {
            name: "app".to_owned(),
            command: shell(script),
            image: Some("app".to_owned()),
            init: vec![shell("echo init in $IMAGE >> log")],
            ..Sidecar::default()
        };
        let launch = Launch { command: shell(&graceful()), sidecars: vec![sidecar], ..Launch::default() };
        let node = Fixture::program(SHIM, &["--launch", "launch"]);
        fs::write(node.folder.path().join("launch"), launch.encode()).unwrap();
        node.send(Request::Free);
        let mut container = Command::new(SHIM);
        container.args([SIDECAR_FLAG, "app"]).current_dir(&node.folder).env("IMAGE", "app");
        let container =
            container.env(CONTAINERS_VARIABLE, node.folder.path().join("sidecars")).spawn().unwrap();
        let pod = Self { node, container };
        pod.node.until_logged(STARTED);
        pod
    }

    fn sidecar(&self) -> Pid {
        let launcher = self.node.send(Request::Status).pid;
        until("the sidecar is reported", || {
            let text = processes::read_states(self.node.folder.path()).unwrap();
            Some(Pid::from_raw(processes::decode_states(&text, launcher).first()?.pid?.cast_signed()))
        })
    }

    fn exit(&self, is_wanted: impl Fn(&Exit) -> bool) -> Exit {
        until("the exit is recorded", || {
            exits::decode(&exits::read(self.node.folder.path()).unwrap())?.into_iter().find(&is_wanted)
        })
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        self.container.kill().unwrap();
        self.container.wait().unwrap();
    }
}

#[test]
fn a_pause_and_a_kill_of_the_node_are_reported_only_if_they_have_reached_the_sidecar() {
    let pod = Pod::new(&graceful());
    let sidecar = pod.sidecar();
    assert_eq!(kernel::parent_of(sidecar), Some(Pid::from_raw(pod.container.id().cast_signed())));
    pod.node.suspend(ProcessFault::Paused, LONG);
    pod.node.until("both are paused", |status| status.paused && kernel::is_stopped(sidecar));
    kill(sidecar, Signal::SIGCONT).unwrap();
    pod.node.until("the pause is broken", |status| !status.paused);

    pod.node.suspend(ProcessFault::Killed, LONG);
    pod.node.until("the node is killed", |status| status.state == State::Killed(9));
    assert_eq!(kernel::resident_bytes(sidecar), None);
    assert_eq!(pod.exit(|exit| exit.process == "app").cause, Cause::Killed);
    pod.node.send(Request::Free);
    pod.node.until_logged(&format!("{STARTED}start\nstart\n"));
}

#[test]
fn a_paused_sidecar_shuts_down_after_the_node_and_the_crash_of_its_child_is_seen() {
    let child = waiting("echo app >> log; echo last words; kill -ABRT $$");
    let pod = Pod::new(&format!("cat >child <<'END'\n{child}\nEND\nulimit -c 0; sh child & wait"));
    pod.node.suspend(ProcessFault::Paused, LONG);
    pod.node.until("the node is paused", |status| status.paused);
    pod.node.suspend(ProcessFault::Ended, LONG);
    let crash = pod.exit(Exit::is_crash);
    assert_eq!(crash.child_of.as_deref(), Some("app"));
    assert!(crash.lines.contains(&"last words".to_owned()), "{crash:?}");
    assert_eq!(pod.node.log(), format!("{STARTED}term\napp\n"));
}

#[test]
fn the_end_of_either_container_ends_the_processes_in_the_other() {
    let mut pod = Pod::new(&graceful());
    pod.sidecar();
    pod.container.kill().unwrap();
    assert_eq!(pod.exit(|exit| exit.process == "app").cause, Cause::ByItself);
    assert_eq!(pod.exit(|exit| exit.process == "node").cause, Cause::Shutdown);

    let pod = Pod::new(&graceful());
    let sidecar = pod.sidecar();
    pod.node.signal(Signal::SIGKILL);
    until("the sidecar is gone", || kernel::parent_of(sidecar).is_none().then_some(()));
}
