//! Tests that a start script cannot hide a crash during the shutdown, for example by redirecting output.

use super::*;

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
