//! Tests the launcher with real programs: how it shuts them down, and which exits it records.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod hidden_crashes;
mod single_processes;

use std::{
    fs,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{Child, Command, ExitStatus},
    time::Duration,
};

use netsplit_launcher::control;
use netsplit_shim_protocol::{
    exits::{self, Cause, Exit},
    launch::{Launch, Sidecar},
    node_log, processes,
};
use netsplit_testkit::until_some;
use nix::{
    libc::{SIGKILL, SIGSEGV, SIGTERM},
    sys::stat::Mode,
    unistd::{Pid, mkfifo},
};
use tempfile::TempDir;

/// The time limit for a single step, far above what it takes on an idle machine.
const LIMIT: Duration = Duration::from_secs(10);

/// Returns a script that logs `NAME runs`, waits without a child process, and runs `on_term` at SIGTERM.
fn waiting(name: &str, on_term: &str) -> String {
    format!(
        "ulimit -c 0; trap '{on_term}' TERM; exec 3<>still; echo {name} runs; while :; do read x <&3; done"
    )
}

fn shell(script: &str) -> Vec<String> {
    ["sh", "-c", script].map(str::to_owned).to_vec()
}

fn launch(node: &str, sidecars: &[(&str, &str)]) -> Launch {
    let sidecar = |&(name, script): &(&str, &str)| Sidecar {
        name: name.to_owned(),
        command: shell(script),
        ..Sidecar::default()
    };
    Launch { command: shell(node), sidecars: sidecars.iter().map(sidecar).collect(), ..Launch::default() }
}

struct Node {
    folder: TempDir,
    launcher: Child,
}

impl Node {
    /// Starts a launcher, and waits until each of `names` has logged that it runs.
    fn start(launch: &Launch, names: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        // Reading from it blocks for ever.
        mkfifo(&folder.path().join("still"), Mode::S_IRWXU).unwrap();
        fs::write(folder.path().join("launch"), launch.encode()).unwrap();
        let launcher = Self::spawn_launcher(&folder);
        let node = Self { folder, launcher };
        for name in names {
            node.until_logged(&format!("{name} runs"));
        }
        node
    }

    /// Starts a launcher with an empty log.
    fn spawn_launcher(folder: &TempDir) -> Child {
        let mut command = Command::new(env!("CARGO_BIN_EXE_netsplit-keeper"));
        command.args(["--launch", "launch"]).current_dir(folder).process_group(0);
        command.env(processes::FOLDER_VARIABLE, folder.path());
        command.stdout(fs::File::create(folder.path().join("log")).unwrap()).spawn().unwrap()
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.launcher.id().cast_signed())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    fn until_logged(&self, text: &str) {
        until_some(text, LIMIT, || self.log().contains(text).then_some(()));
    }

    fn ended(&mut self) -> (ExitStatus, Vec<Exit>) {
        let status = until_some("the launcher exits", LIMIT, || self.launcher.try_wait().unwrap());
        exits::account_for_launcher(self.folder.path()).unwrap();
        (status, exits::decode(&exits::read(self.folder.path()).unwrap()).unwrap())
    }

    fn stop(&mut self) -> (ExitStatus, Vec<Exit>) {
        control::stop(self.pid()).unwrap();
        self.ended()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It has usually exited already.
        self.launcher.kill().ok();
        self.launcher.wait().unwrap();
    }
}

#[test]
fn the_node_is_stopped_before_its_sidecars_and_each_gets_one_sigterm() {
    let node =
        waiting("node", "echo node stops; until [ -e go ]; do sleep 0.01; done; echo node stopped; exit 3");
    // A second SIGTERM would end it at once.
    let app = waiting("app", "trap - TERM; echo app stops; sleep 0.05; exit 0");
    let first = waiting("first", "echo first stops; exit 0");
    let mut node = Node::start(
        &launch(&node, &[("first", first.as_str()), ("app", app.as_str())]),
        &["first", "app", "node"],
    );
    control::stop(node.pid()).unwrap();
    node.until_logged("node stops");
    control::stop(node.pid()).unwrap();
    fs::write(node.folder.path().join("go"), "").unwrap();
    let (status, exits) = node.ended();
    assert!(
        node.log().ends_with(
            "runs\nnode stops\nnode stopped\n[sidecar app] app stops\n[sidecar first] first stops\n"
        ),
        "{}",
        node.log()
    );
    let codes: Vec<_> = exits.iter().map(|exit| (exit.process.as_str(), exit.status.code())).collect();
    assert_eq!(codes, [("node", Some(3)), ("app", Some(0)), ("first", Some(0))]);
    assert_eq!(status.code(), Some(3));
    assert!(exits.iter().all(|exit| exit.cause == Cause::Shutdown && !exit.is_crash()), "{exits:?}");
}

#[test]
fn a_sidecar_that_exits_is_recorded_with_its_own_last_line() {
    let signer = "until [ -e go ]; do sleep 0.01; done; echo cannot lock >&2; exit 7";
    let mut node = Node::start(&launch(&waiting("node", "seq 40; exit 0"), &[("signer", signer)]), &["node"]);
    fs::write(node.folder.path().join("go"), "").unwrap();
    let (status, exits) = node.ended();
    assert_eq!(
        (status.code(), exits[0].process.as_str(), exits[0].cause),
        (Some(7), "signer", Cause::ByItself)
    );
    assert_eq!(exits[0].lines, ["cannot lock"]);
    assert_eq!((exits[1].cause, exits[1].lines.last().map(String::as_str)), (Cause::Shutdown, Some("40")));
}

#[test]
fn a_crash_below_a_start_script_is_seen_whichever_process_exits_first() {
    // The first script dies of the SIGTERM. The second one outlives its child, and discards the child's
    // status.
    for (script, own_signal) in
        [("sh -c \"$CHILD\"; :", Some(SIGTERM)), ("trap : TERM; sh -c \"$CHILD\"; :", None)]
    {
        let environment = vec![("CHILD".to_owned(), waiting("child", "kill -SEGV $$"))];
        let (status, exits) = Node::start(&Launch { environment, ..launch(script, &[]) }, &["child"]).stop();
        let of = |parent| exits.iter().find(|exit| exit.child_of.as_deref() == parent).unwrap();
        assert_eq!((of(None).status.signal(), status.signal()), (own_signal, Some(SIGSEGV)), "{exits:?}");
        assert!(of(Some("node")).is_crash() && !of(None).is_crash(), "{exits:?}");
    }
}

#[test]
fn a_sidecar_that_panics_after_the_node_has_stopped_is_a_crash() {
    let app = waiting("app", "echo panic: closed channel >&2; seq 40; exit 2");
    let (status, exits) =
        Node::start(&launch(&waiting("node", "exit 1"), &[("app", app.as_str())]), &["app", "node"]).stop();
    assert_eq!(exits.iter().map(Exit::is_crash).collect::<Vec<_>>(), [false, true]);
    assert_eq!((status.code(), exits[1].panic.as_deref()), (Some(2), Some("panic: closed channel")));
}

#[test]
fn a_killed_node_gets_no_sigterm_and_its_exit_is_recorded() {
    let mut node = Node::start(&launch(&waiting("node", "echo node stops"), &[]), &["node"]);
    assert_ne!(control::node_pid(node.pid(), node.folder.path()), node.pid());
    control::kill(node.pid(), node.folder.path()).unwrap();
    let (status, exits) = node.ended();
    assert_eq!((status.signal(), exits[0].cause), (Some(SIGKILL), Cause::Killed));
    assert_eq!(exits[0].lines, ["node runs"]);
}

#[test]
fn a_process_that_ignores_sigterm_is_killed_and_the_next_one_has_its_own_grace_period() {
    let app = waiting("app", "exit 0");
    let grace = Some(Duration::from_millis(500));
    let launch = Launch { grace, ..launch(&waiting("node", ""), &[("app", app.as_str())]) };
    let began = std::time::Instant::now();
    let (status, exits) = Node::start(&launch, &["app", "node"]).stop();
    assert!(began.elapsed() < Duration::from_secs(5), "it has waited for the default");
    assert_eq!(
        exits.iter().map(|exit| exit.cause).collect::<Vec<_>>(),
        [Cause::GraceExpired, Cause::Shutdown]
    );
    assert_eq!((status.signal(), exits[1].status.code()), (Some(SIGKILL), Some(0)));
}

const SERVER: &str = "python3 -c 'import socket, signal; s = socket.create_server((\"127.0.0.1\", 0)); \
                      open(\"listens\", \"w\"); signal.pause()'";

#[test]
fn the_log_announces_a_restart_of_tail_before_the_old_lines() {
    let script = format!("echo node runs >>own; tail -f own & exec {SERVER}");
    let mut node = Node::start(&launch(&script, &[]), &["node"]);
    node.until_logged(node_log::REPEATING_LOG);
    node.stop();
    assert!(!node.log().contains(node_log::TAIL_RESTARTS), "{}", node.log());

    node.launcher = Node::spawn_launcher(&node.folder);
    node.until_logged("node runs");
    node.stop();
    assert!(node.log().lines().next().unwrap().ends_with(node_log::TAIL_RESTARTS), "{}", node.log());
}

#[test]
fn the_log_says_if_the_output_of_a_server_does_not_reach_it() {
    let start = |script: &str| {
        let node = Node::start(&launch(&script.replace("SERVER", SERVER), &[]), &[]);
        until_some("the server listens", LIMIT, || node.folder.path().join("listens").exists().then_some(()));
        node
    };
    let complete = [
        "SERVER 2>&1 | tee own | sed -u s/^/n/",
        ": >own; tail -f own & exec SERVER >>own 2>&1",
        "sleep 60 >own & tail -f /dev/null & exec SERVER",
    ];
    let complete = complete.map(start);
    // These nodes start later. By the time that they have their notices, any notice for the first group would
    // have been written too.
    let incomplete = [
        "SERVER & sleep 1; exec SERVER >own",
        "SERVER 2>/dev/null; :",
        "echo a >own; tail -f own & until grep -q repeat log; do sleep 0.1; done; mv own old; exec SERVER",
        "SERVER 2>&1 | cat >own",
        "SERVER 2>&1 | sed s/^/n/",
    ]
    .map(start);
    for mut node in incomplete {
        node.until_logged(node_log::INCOMPLETE_LOG);
        node.stop();
    }
    complete[1].until_logged(node_log::REPEATING_LOG);
    assert!(!complete[2].log().contains(node_log::REPEATING_LOG), "{}", complete[2].log());
    for mut node in complete {
        node.stop();
        assert!(!node.log().contains(node_log::INCOMPLETE_LOG), "{}", node.log());
    }
}
