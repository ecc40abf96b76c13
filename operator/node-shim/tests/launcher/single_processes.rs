//! Shutdowns and upgrades of one process, while the node's other processes keep running.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use netsplit_container::kernel;
use netsplit_launcher::control;
use netsplit_shim_protocol::{
    ProcessFault,
    exits::Cause,
    files,
    launch::Launch,
    processes::{self, Process, Suspension},
    upgrade::{self, Upgrade},
};
use netsplit_testkit::until_some;
use nix::{sys::signal::Signal, unistd::Pid};

use super::{LIMIT, Node, launch, waiting};

fn with_app(script: &str) -> Launch {
    launch(&waiting("node", "exit 0"), &[("app", script)])
}

impl Node {
    fn suspend(&self, faults: &[(&str, ProcessFault)]) {
        let until = SystemTime::now() + 6 * LIMIT;
        let all: Vec<_> = faults
            .iter()
            .map(|&(name, fault)| Suspension { process: name.to_owned(), fault, until })
            .collect();
        processes::write_suspensions(self.folder.path(), &all).unwrap();
    }

    /// Waits for a condition on the states of `app` and the node's own process.
    fn until_states(&self, holds: impl Fn(&[Process; 2]) -> bool) -> [Process; 2] {
        until_some("the processes reach their states", LIMIT, || {
            let text = processes::read_states(self.folder.path()).unwrap();
            processes::decode_states(&text, Some(self.launcher.id())).try_into().ok().filter(&holds)
        })
    }

    fn shut_app_down(&self) {
        self.suspend(&[("app", ProcessFault::Ended)]);
        self.until_states(|[app, _]| !app.runs);
    }
}

#[test]
fn one_process_is_shut_down_and_starts_with_its_upgrade() {
    let app = format!("echo \"with $WORD $0\"; {}", waiting("app", "exit 3"));
    let mut node = Node::start(&with_app(&app), &["app", "node"]);
    node.shut_app_down();
    let environment = vec![("WORD".to_owned(), "new".to_owned())];
    let own = Upgrade { id: 7, args: vec!["flag".to_owned()], environment, ..Upgrade::default() };
    let all = Upgrade { processes: vec![("app".to_owned(), own)], ..Upgrade::default() };
    files::replace(node.folder.path(), upgrade::FILE, &all.encode()).unwrap();
    node.suspend(&[]);
    node.until_logged("[sidecar app] with new flag\n");
    let [app, main] = node.until_states(|[app, _]| app.runs && app.resident_bytes > 0);
    assert_eq!((app.restarts, app.started.upgrade, app.started.options.as_str()), (1, 7, "WORD=new flag"));
    assert_eq!((main.runs, main.restarts, main.started.upgrade), (true, 0, 0));
    let (_, exits) = node.stop();
    assert_eq!((exits[0].cause, exits[0].status.code()), (Cause::Shutdown, Some(3)));
}

#[test]
fn a_crash_in_that_shutdown_is_recorded_but_is_not_the_status_of_the_node() {
    for (on_term, cause) in [
        ("echo panic: closed; exit 2", Cause::Shutdown),
        ("kill -SEGV $$", Cause::Shutdown),
        ("echo panic: stuck", Cause::GraceExpired),
    ] {
        let environment = vec![("CHILD".to_owned(), waiting("child", on_term))];
        let grace = (cause == Cause::GraceExpired).then_some(Duration::from_secs(1));
        let launch = Launch { environment, grace, ..with_app("sh -c \"$CHILD\"; :") };
        let mut node = Node::start(&launch, &["child", "node"]);
        node.shut_app_down();
        let (status, exits) = node.stop();
        assert!(exits.iter().any(|exit| exit.is_crash() && exit.cause == cause), "{exits:?}");
        assert!(status.success(), "{status}");
    }
}

#[test]
fn other_faults_do_not_wait_for_that_shutdown() {
    let launch = Launch { grace: Some(6 * LIMIT), ..with_app(&waiting("app", "echo ignored")) };
    let mut node = Node::start(&launch, &["app", "node"]);
    node.suspend(&[("app", ProcessFault::Ended)]);
    node.until_logged("ignored");
    node.suspend(&[("app", ProcessFault::Ended), ("node", ProcessFault::Paused)]);
    node.until_states(|[app, main]| app.runs && main.is_stopped);
    node.suspend(&[("app", ProcessFault::Killed)]);
    node.until_states(|[app, _]| !app.runs);
    assert_eq!(node.stop().1[0].cause, Cause::Killed);
}

#[test]
fn a_process_that_depends_on_it_starts_again_with_it() {
    let main = "echo node runs; until [ -e gone ]; do sleep 0.01; done; exit 1";
    let mut node =
        Node::start(&launch(main, &[("app", &waiting("app", ": >gone; exit 0"))]), &["app", "node"]);
    node.shut_app_down();
    node.until_states(|[_, main]| !main.runs);
    fs::remove_file(node.folder.path().join("gone")).unwrap();
    node.suspend(&[]);
    node.until_states(|[app, main]| app.runs && main.runs);
    assert!(node.stop().1.iter().any(|exit| exit.process == "node" && exit.cause == Cause::Dependency));
}

#[test]
fn a_process_that_was_paused_meanwhile_may_depend_on_it_later() {
    let main = "echo node runs; until rm gone 2>/dev/null; do sleep 0.01; done; exit 1";
    let mut node =
        Node::start(&launch(main, &[("app", &waiting("app", ": >gone; exit 0"))]), &["app", "node"]);
    let pause = ("node", ProcessFault::Paused);
    node.suspend(&[pause]);
    node.until_states(|[_, main]| main.is_stopped);
    node.suspend(&[pause, ("app", ProcessFault::Ended)]);
    node.until_states(|[app, _]| !app.runs);
    node.suspend(&[pause]);
    node.until_states(|[app, _]| app.runs);
    node.suspend(&[]);
    node.until_states(|[_, main]| main.runs && main.restarts == 1);
    assert!(node.stop().1.iter().any(|exit| exit.process == "node" && exit.cause == Cause::Dependency));
}

#[test]
fn a_crash_whose_status_a_script_discards_is_not_put_down_to_it() {
    let main =
        "ulimit -c 0; echo node runs; until [ -e gone ]; do sleep 0.01; done; sh -c 'kill -SEGV $$'; :";
    let mut node =
        Node::start(&launch(main, &[("app", &waiting("app", ": >gone; exit 0"))]), &["app", "node"]);
    node.suspend(&[("app", ProcessFault::Ended)]);
    assert!(node.ended().1.iter().any(|exit| exit.process == "node" && exit.cause == Cause::ByItself));
}

#[test]
fn a_process_whose_new_program_is_missing_is_named_as_the_cause() {
    let mut node = Node::start(&with_app(&waiting("app", "exit 0")), &["app", "node"]);
    node.shut_app_down();
    let own = Upgrade { id: 7, program: Some("no-such-program".to_owned()), ..Upgrade::default() };
    let all = Upgrade { processes: vec![("app".to_owned(), own)], ..Upgrade::default() };
    files::replace(node.folder.path(), upgrade::FILE, &all.encode()).unwrap();
    node.suspend(&[]);
    let (status, exits) = node.ended();
    let cause = exits.iter().find(|exit| exit.cause == Cause::ByItself).unwrap();
    assert_eq!((cause.process.as_str(), cause.status), ("app", status));
    assert!(cause.lines[0].contains("no-such-program"), "{cause:?}");
}

#[test]
fn a_script_that_signals_its_group_spares_the_other_processes() {
    let mut node = Node::start(&with_app(&waiting("app", "trap - TERM; kill 0")), &["app", "node"]);
    node.shut_app_down();
    node.suspend(&[]);
    let [_, main] = node.until_states(|[app, _]| app.runs && app.restarts == 1);
    assert_eq!((main.runs, main.restarts), (true, 0));
    assert!(node.stop().0.success());
}

#[test]
fn faults_reach_an_orphan_in_another_session() {
    let worker = format!("echo $$ >worker; {}", waiting("worker", "exit 0"));
    let app = format!("(setsid sh -c \"$WORKER\" &); {}", waiting("app", "exit 0"));
    let launch = Launch { environment: vec![("WORKER".to_owned(), worker)], ..with_app(&app) };
    let mut node = Node::start(&launch, &["worker", "app", "node"]);
    let worker = fs::read_to_string(node.folder.path().join("worker")).unwrap();
    let worker = Pid::from_raw(worker.trim().parse().unwrap());
    let until_stopped = |wanted: bool| {
        until_some("the worker's state changes", LIMIT, || {
            (kernel::is_stopped(worker) == wanted).then_some(())
        });
    };
    for signal in [Signal::SIGSTOP, Signal::SIGCONT] {
        control::signal_all(node.pid(), signal).unwrap();
        until_stopped(signal == Signal::SIGSTOP);
    }
    node.suspend(&[("app", ProcessFault::Paused)]);
    until_stopped(true);
    node.suspend(&[("app", ProcessFault::Killed)]);
    until_some("the worker exits", LIMIT, || kernel::name_of_running(worker).is_none().then_some(()));
    node.stop();
}
