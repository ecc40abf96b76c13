//! Tests the launcher with real programs: how it shuts them down, and which exits it records.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{
    fs,
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{Child, Command, ExitStatus},
    time::Duration,
};

use netsplit_node_shim::{
    control,
    exits::{self, Cause, Exit},
    launch::{Launch, Sidecar},
    processes, redirection,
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
        port: None,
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
        let mut command = Command::new(env!("CARGO_BIN_EXE_netsplit-keeper"));
        command.args(["--launch", "launch"]).current_dir(&folder).process_group(0);
        command.env(processes::FOLDER_VARIABLE, folder.path());
        let launcher = command.stdout(fs::File::create(folder.path().join("log")).unwrap()).spawn().unwrap();
        let node = Self { folder, launcher };
        for name in names {
            node.until_logged(&format!("{name} runs"));
        }
        node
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
        node.log().ends_with("runs\nnode stops\nnode stopped\napp stops\nfirst stops\n"),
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

#[test]
fn a_panic_in_the_shutdown_gets_through_a_relay() {
    let program = waiting("app", "sleep 0.1; echo panic: closed channel; exit 2");
    for script in [
        format!("({program}) | cat"),
        format!("mkfifo relayed; cat relayed & ({program}) >relayed"),
        format!("touch relayed; tail -F relayed & ({program}) >>relayed"),
    ] {
        let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
        let crashes: Vec<Option<i32>> =
            exits.iter().filter(|exit| exit.is_crash()).map(|exit| exit.status.code()).collect();
        assert_eq!(crashes, [Some(2)], "{script}: {exits:?}");
    }
}

#[test]
fn a_slow_relay_is_not_ended_while_it_still_writes() {
    let program = waiting("app", "seq 40; echo panic: closed channel; exit 2");
    let script = format!("({program}) | while read -r line; do echo $line; sleep 0.03; done");
    let launch = Launch { grace: Some(Duration::from_mins(1)), ..launch(&script, &[]) };
    let (_, exits) = Node::start(&launch, &["app"]).stop();
    assert!(exits.iter().any(Exit::is_crash), "{exits:?}");
}

#[test]
fn a_failing_exit_may_be_a_crash_if_its_relay_is_killed_before_the_end_of_the_output() {
    let stop = |code: i32| {
        let program = waiting("app", &format!("echo panic: closed channel; exit {code}"));
        // It relays one line, and never reads another.
        let script = format!("({program}) 2>&1 | (read -r line; echo $line; exec sleep 600)");
        let launch = Launch { grace: Some(Duration::from_secs(1)), ..launch(&script, &[]) };
        Node::start(&launch, &["app"]).stop().1
    };
    let doubts = |exits: Vec<Exit>| -> Vec<Option<i32>> {
        exits.iter().filter(|exit| exit.may_be_crash()).map(|exit| exit.status.code()).collect()
    };
    assert_eq!([2, 0].map(stop).map(doubts), [vec![Some(2)], vec![]]);
}

#[test]
fn a_relay_that_buffers_outlives_a_process_that_panics_and_then_hangs() {
    let program = waiting("app", "echo panic: closed channel");
    let script = format!("({program}) | (read -r line; echo $line; exec tac)");
    let launch = Launch { grace: Some(Duration::from_secs(2)), ..launch(&script, &[]) };
    let (_, exits) = Node::start(&launch, &["app"]).stop();
    assert!(exits.iter().any(Exit::is_crash), "{exits:?}");
}

#[test]
fn a_panic_is_found_in_a_file_and_suspected_where_the_standard_error_is_lost() {
    let stop = |(redirection, code): (&str, i32)| {
        let program = waiting("node", &format!("echo panic: closed channel >&2; exit {code}"));
        let (_, exits) =
            Node::start(&launch(&format!("exec {redirection}; {program}"), &[]), &["node"]).stop();
        (exits[0].is_crash(), exits[0].may_be_crash())
    };
    assert_eq!([("2>errors", 2), ("2>errors", 143)].map(stop), [(true, false), (false, true)]);
    let discarded = [("2>/dev/null", 2), ("2>/dev/null", 1), ("2>/dev/null", 143)].map(stop);
    assert_eq!(discarded, [(false, true), (false, true), (false, false)]);
}

#[test]
fn a_panic_hook_may_have_written_to_a_standard_output_that_is_lost() {
    let may_be_crash = |(file, code): (&str, i32)| {
        let script = format!(
            "trap 'exit {code}' TERM; exec >{file}; echo node runs >&2; while :; do sleep 0.01; done"
        );
        let (_, exits) = Node::start(&launch(&script, &[]), &["node"]).stop();
        exits.iter().any(Exit::may_be_crash)
    };
    assert_eq!([("/dev/null", 1), ("/dev/null", 143), ("output", 1)].map(may_be_crash), [true, false, false]);
}

#[test]
fn a_panic_behind_a_relay_that_keeps_it_from_the_launcher_is_found_or_suspected() {
    let stop = |relay: &str| {
        let program = waiting("app", "echo panic: closed channel >&2; exit 2");
        let script =
            format!("({program}) 2>&1 | (read -r line; exec 4>&1 {relay}; echo $line >&4; exec cat)");
        let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
        (exits.iter().any(Exit::is_crash), exits.iter().any(Exit::may_be_crash))
    };
    assert_eq!([">errors", ">/dev/null"].map(stop), [(true, false), (false, true)]);
}

#[test]
fn a_panic_is_suspected_in_any_file_of_any_relay_and_however_much_follows_it() {
    let program = waiting("app", "echo panic: closed channel >&2; seq 90000 >&2; exit 1");
    let first_line = "read -r line; exec 4>&1 >/dev/null 5>errors; echo $line >&4";
    for script in [
        format!("({program}) 2>&1 | ({first_line}; exec cat >&5)"),
        format!("({program}) 2>&1 | cat | ({first_line}; exec tee /dev/fd/5)"),
    ] {
        let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
        assert!(exits.iter().any(Exit::may_be_crash), "{script}: {exits:?}");
    }
}

#[test]
fn a_panic_from_before_the_shutdown_is_no_crash_if_a_script_prints_it_again() {
    let is_crash = |on_term: &str| {
        let program = waiting("app", &format!("{on_term}; exit 1"));
        let script = format!(
            "echo panic: closed channel >errors; trap : TERM; ({program}) 2>>errors; cat errors; exit 1"
        );
        let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
        exits.iter().any(Exit::is_crash)
    };
    assert_eq!(["echo bye >&2", "echo panic: closed channel >&2"].map(is_crash), [false, true]);
}

#[test]
fn a_sidecar_that_panics_into_a_file_before_its_turn_is_a_crash() {
    let app = "exec 2>errors; echo app runs; until [ -e stopping ]; do sleep 0.01; done; echo panic: gone >&2; exit 2";
    let node = waiting("node", "touch stopping; until [ -s errors ]; do sleep 0.01; done; sleep 0.2; exit 0");
    let (_, exits) = Node::start(&launch(&node, &[("app", app)]), &["app", "node"]).stop();
    assert!(exits.iter().any(|exit| exit.process == "app" && exit.is_crash()), "{exits:?}");
}

#[test]
fn a_step_that_a_script_begins_in_the_shutdown_cannot_hide_its_panic() {
    let stop = |file: &str| {
        let program = waiting("app", "exit 0");
        let script = format!("trap : TERM; ({program}) 2>>errors; echo panic: flush >>{file}; exit 2");
        let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
        (exits.iter().any(Exit::is_crash), exits.iter().any(Exit::may_be_crash))
    };
    assert_eq!(["errors", "other"].map(stop), [(true, false), (false, true)]);
}

#[test]
fn a_panic_is_found_in_a_log_that_the_shutdown_has_emptied_or_rotated() {
    for change in [": >errors", "mv errors old; exec 2>errors"] {
        let program = waiting("node", &format!("{change}; echo panic: closed channel >&2; exit 2"));
        let script = format!("echo short >errors; exec 2>>errors; {program}");
        let (_, exits) = Node::start(&launch(&script, &[]), &["node"]).stop();
        assert!(exits[0].is_crash(), "{change}: {exits:?}");
    }
}

#[test]
fn an_error_code_is_harmless_only_behind_a_relay_that_changes_nothing() {
    let may_be_crash = |relay: &str| {
        let program = waiting("app", "exit 1");
        let (_, exits) = Node::start(&launch(&format!("({program}) 2>&1 | {relay}"), &[]), &["app"]).stop();
        exits.iter().any(Exit::may_be_crash)
    };
    assert_eq!(["tee log", "grep --line-buffered runs"].map(may_be_crash), [false, true]);
}

#[test]
fn a_process_that_hangs_may_have_panicked_if_its_standard_error_is_discarded() {
    let may_be_crash = |file: &str| {
        let script = format!("exec 2>{file}; {}", waiting("node", ":"));
        let launch = Launch { grace: Some(Duration::from_millis(200)), ..launch(&script, &[]) };
        let (_, exits) = Node::start(&launch, &["node"]).stop();
        assert_eq!(exits[0].cause, Cause::GraceExpired);
        exits[0].may_be_crash()
    };
    assert_eq!(["errors", "/dev/null"].map(may_be_crash), [false, true]);
}

#[test]
fn a_panic_is_found_in_a_file_that_takes_only_the_standard_output() {
    let stop = |line: &str| {
        let program = waiting("node", &format!("echo {line}; exit 101")).replace("runs;", "runs >&2;");
        let (_, exits) = Node::start(&launch(&format!("exec >out; {program}"), &[]), &["node"]).stop();
        (exits[0].is_crash(), exits[0].may_be_crash())
    };
    assert_eq!(["panicked at src/db.rs:7", "bye"].map(stop), [(true, false), (false, true)]);
}

#[test]
fn the_code_of_a_panic_is_harmless_if_a_script_has_it_from_a_child_that_did_not_panic() {
    let may_be_crash = |code: i32| {
        let script = format!("trap : TERM; ({}); exit 2", waiting("app", &format!("exit {code}")));
        Node::start(&launch(&script, &[]), &["app"]).stop().1.iter().any(Exit::may_be_crash)
    };
    assert_eq!([2, 0].map(may_be_crash), [false, true]);
}

#[test]
fn a_failing_exit_may_be_a_crash_if_the_shutdown_has_emptied_its_log() {
    let program = waiting("node", "echo panic: closed channel >&2; : >errors; exit 1");
    for before in ["echo earlier >errors", "touch -d yesterday errors"] {
        let script = format!("{before}; exec 2>>errors; {program}");
        let (_, exits) = Node::start(&launch(&script, &[]), &["node"]).stop();
        assert!(exits[0].may_be_crash(), "{before}: {exits:?}");
    }
}

#[test]
fn a_process_that_redirects_its_output_during_the_shutdown_cannot_hide_its_panic() {
    // It waits until the launcher, its parent, has opened the new file.
    let program = waiting(
        "node",
        "exec 2>new; until ls -l /proc/$PPID/fd | grep -q /new$; do sleep 0.01; done; echo panic: closed >&2; exit 2",
    );
    let (_, exits) = Node::start(&launch(&program, &[]), &["node"]).stop();
    assert!(exits[0].is_crash(), "{exits:?}");
}

#[test]
fn only_a_lasting_redirection_during_the_shutdown_raises_a_doubt() {
    let may_be_crash = |on_term: &str| {
        let wait = "until ls -l /proc/$PPID/fd | grep -q /new$; do sleep 0.01; done";
        let program = waiting("node", &format!("{}; exit 1", on_term.replace("WAIT", wait)));
        Node::start(&launch(&program, &[]), &["node"]).stop().1[0].may_be_crash()
    };
    assert_eq!(["exec 2>new; WAIT", "WAIT 2>new"].map(may_be_crash), [true, false]);
}

#[test]
fn a_kill_during_a_shutdown_does_not_hide_a_redirected_panic() {
    let may_be_crash = |(file, line): (&str, &str)| {
        let program = waiting("node", &format!("echo {line} >&2; echo node hangs"));
        let launch = Launch { grace: Some(LIMIT), ..launch(&format!("exec 2>{file}; {program}"), &[]) };
        let mut node = Node::start(&launch, &["node"]);
        control::stop(node.pid()).unwrap();
        node.until_logged("node hangs");
        control::kill(node.pid(), node.folder.path()).unwrap();
        let (_, exits) = node.ended();
        assert_eq!(exits[0].cause, Cause::Killed);
        exits[0].may_be_crash()
    };
    let cases = [("errors", "panic: closed"), ("errors", "bye"), ("/dev/null", "bye")];
    assert_eq!(cases.map(may_be_crash), [true, false, true]);
}

#[test]
fn a_kill_without_a_shutdown_raises_no_doubt_wherever_the_output_leads() {
    let silent = |name: &str| format!("exec 2>/dev/null; {}", waiting(name, ":"));
    let mut node = Node::start(&launch(&silent("node"), &[("app", &silent("app"))]), &["app", "node"]);
    control::kill(node.pid(), node.folder.path()).unwrap();
    let (_, exits) = node.ended();
    assert_eq!(exits.iter().map(Exit::may_be_crash).collect::<Vec<_>>(), [false, false]);
}

#[test]
fn a_script_that_kills_its_child_after_a_panic_does_not_hide_it() {
    let program = waiting("app", "echo panic: closed >&2; : >hangs");
    let script = format!(
        "trap : TERM; ({program}) 2>errors & until [ -e hangs ]; do sleep 0.01; done; kill -9 $!; wait; exit 0"
    );
    let (_, exits) = Node::start(&launch(&script, &[]), &["app"]).stop();
    assert!(exits.iter().any(Exit::may_be_crash), "{exits:?}");
}

#[test]
fn a_script_may_hide_a_crash_if_its_child_cannot_be_traced() {
    // A process has at most one tracer, and this child makes its own parent the tracer.
    let child = "python3 -c 'import ctypes, signal; ctypes.CDLL(None).ptrace(0, 0, 0, 0); \
                 signal.pthread_sigmask(signal.SIG_BLOCK, [15, 18]); print(\"app runs\", flush=True); signal.sigwait([15])'";
    let (_, exits) = Node::start(&launch(&format!("trap : TERM; {child}; exit 0"), &[]), &["app"]).stop();
    assert!(exits.iter().any(|exit| exit.child_of.is_none() && exit.may_be_crash()), "{exits:?}");
}

#[test]
fn a_second_sigterm_does_not_hide_a_panic() {
    let may_be_crash = |(redirection, line): (&str, &str)| {
        let program = waiting("node", &format!("echo {line} >&2; trap - TERM; kill $$"));
        let (_, exits) =
            Node::start(&launch(&format!("exec {redirection}; {program}"), &[]), &["node"]).stop();
        assert_eq!(exits[0].status.signal(), Some(SIGTERM));
        exits[0].may_be_crash()
    };
    let cases = [
        ("2>&1", "panic: closed"),
        ("2>errors", "panic: closed"),
        ("2>/dev/null", "bye"),
        ("2>errors", "bye"),
    ];
    assert_eq!(cases.map(may_be_crash), [true, true, true, false]);
}

#[test]
fn a_script_that_kills_its_whole_process_group_may_hide_a_crash() {
    let (status, exits) = Node::start(&launch(&waiting("node", "kill -9 0"), &[]), &["node"]).stop();
    assert_eq!(status.signal(), Some(SIGKILL));
    assert!(exits.last().unwrap().may_be_crash(), "{exits:?}");
}

#[test]
fn a_failing_exit_may_be_a_crash_if_its_output_is_compressed() {
    let may_be_crash = |relay: &str| {
        let program = waiting("node", "seq 1000; exit 143");
        let script = format!(
            "mkfifo pipe; {relay} <pipe >kept & exec 4>&1 >pipe; {}",
            program.replace("runs;", "runs >&4;")
        );
        let (_, exits) = Node::start(&launch(&script, &[]), &["node"]).stop();
        exits.iter().any(Exit::may_be_crash)
    };
    assert_eq!(["gzip", "cat"].map(may_be_crash), [true, false]);
}

#[test]
fn the_log_says_if_the_output_of_a_server_does_not_reach_it() {
    let server = "python3 -c 'import socket, signal; s = socket.create_server((\"127.0.0.1\", 0)); \
                  open(\"listens\", \"w\"); signal.pause()'";
    let start = |script: &str| {
        let node = Node::start(&launch(&script.replace("SERVER", server), &[]), &[]);
        until_some("the server listens", LIMIT, || node.folder.path().join("listens").exists().then_some(()));
        node
    };
    let complete = [
        "SERVER 2>&1 | tee own | sed -u s/^/n/",
        ": >own; tail -f own & exec SERVER >>own 2>&1",
        "sleep 60 >own & exec SERVER",
    ];
    let complete = complete.map(start);
    // These nodes start later. By the time that they have their notices, any notice for the first group would
    // have been written too.
    let incomplete = [
        "SERVER & sleep 1; exec SERVER >own",
        "SERVER 2>/dev/null; :",
        "SERVER 2>&1 | cat >own",
        "SERVER 2>&1 | sed s/^/n/",
    ]
    .map(start);
    for mut node in incomplete {
        node.until_logged(redirection::INCOMPLETE_LOG);
        node.stop();
    }
    complete[1].until_logged(redirection::REPEATING_LOG);
    for mut node in complete {
        node.stop();
        assert!(!node.log().contains(redirection::INCOMPLETE_LOG), "{}", node.log());
    }
}
