//! Counting and holding the calls of crash points.

use std::{fs, time::Duration};

use netsplit_interposer::{
    points::{CallKind, FILE, Orders, Phase, Point, PointReport, Stage, Survey, Tally},
    protocol::Request,
};

use crate::lab::{Guest, LEASE, Lab, unprivileged, until};

fn point(call: CallKind, pattern: &str, count: u64) -> Point {
    let pattern = pattern.to_owned();
    Point { id: 1, phase: Phase::Running, call, pattern, count, process: None, is_closed: false }
}

impl Lab {
    fn order(&self, orders: &Orders, lease: Duration) {
        fs::write(self.config.socket.with_file_name(FILE), orders.leased(lease).unwrap()).unwrap();
        self.status();
    }

    fn arm(&self, point: &Point) {
        self.order(&Orders { points: vec![point.clone()], survey: None }, LEASE);
    }

    fn report(&self) -> PointReport {
        self.status().crash.points.remove(0)
    }

    fn reaches(&self, stage: Stage) -> PointReport {
        until(|| self.report().stage == stage);
        self.report()
    }

    fn process(&self, name: &str) -> Guest {
        let mut command = unprivileged(self.compile("files", &[]));
        command.current_dir(&self.data);
        Guest::named(name, command, Some(&self.listener.client))
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.data).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

impl Guest {
    /// Sends a command, and waits until the guest is blocked in a call with this number.
    fn blocks_in(&mut self, command: &str, number: i64) {
        self.send(command);
        let file = format!("/proc/{}/syscall", self.process.id());
        until(|| fs::read_to_string(&file).unwrap().starts_with(&format!("{number} ")));
    }
}

fn shown(Tally { call, count }: &Tally) -> String {
    format!("{} {} {count}", format!("{:?}", call.kind).to_lowercase(), call.path)
}

#[test]
fn the_call_never_happens_and_no_other_process_changes_the_folder_or_logs() {
    let lab = Lab::new();
    let (mut node, mut sidecar) = (lab.process("node"), lab.process("app"));
    let mut logger = lab.process("logger");
    // A guest that is still starting would be held while it maps the clock's page.
    sidecar.run("has-space");
    logger.run("has-space");
    lab.arm(&point(CallKind::Rename, "db/*.sst", 2));
    node.run("mkdir db, put a, write, rename a db/1.sst, put b");
    node.send("rename b db/2.sst");
    let report = lab.reaches(Stage::Held);
    let held = report.held.unwrap();
    assert_eq!(
        (held.process.as_str(), held.path.as_str(), held.to.as_deref()),
        ("node", "b", Some("db/2.sst"))
    );
    let earlier: Vec<String> = report.earlier.iter().map(shown).collect();
    assert_eq!(earlier, ["create a 1", "write a 2", "rename a 1", "create b 1", "write b 1"]);

    sidecar.blocks_in("mkdir late", nix::libc::SYS_mkdir);
    logger.blocks_in("chmod 644", nix::libc::SYS_write);
    logger.kill().unwrap();
    node.kill().unwrap();
    until(|| lab.status().attached == 1);
    assert_eq!(lab.report().stage, Stage::Held);
    sidecar.kill().unwrap();
    lab.reaches(Stage::Crashed);
    assert_eq!(lab.names(), ["b", "db"]);
    lab.script("rename b db/2.sst");
}

#[test]
fn a_point_of_one_process_neither_counts_nor_holds_the_others() {
    let lab = Lab::new();
    let (mut node, mut sidecar) = (lab.process("node"), lab.process("app"));
    lab.arm(&Point { process: Some("app".to_owned()), ..point(CallKind::Create, "*", 1) });
    node.run("open a");
    sidecar.send("open b");
    lab.reaches(Stage::Held);
    node.run("open c");
    sidecar.kill().unwrap();
    lab.reaches(Stage::Crashed);
    assert_eq!(lab.names(), ["a", "c"]);
}

#[test]
fn the_listeners_of_two_containers_count_and_hold_together() {
    let first = Lab::with(|config| config.is_container = true);
    let second = Lab::with(|config| {
        let socket = first.config.socket.with_file_name("other");
        *config = netsplit_interposer::Config { socket, name: "app".to_owned(), ..first.config.clone() };
    });
    let (mut node, mut sidecar) = (first.process("node"), second.process("app"));
    first.arm(&point(CallKind::Mkdir, "*", 2));
    second.status();
    node.run("mkdir a");
    sidecar.send("mkdir b");
    second.reaches(Stage::Held);
    node.blocks_in("link a c", nix::libc::SYS_link);
    assert_eq!((first.report().stage, first.names()), (Stage::Held, vec!["a".to_owned()]));
}

#[test]
fn a_held_call_proceeds_when_the_lease_ends_and_a_late_renewal_does_not_hide_that() {
    let lab = Lab::new();
    let mut node = lab.process("node");
    let orders = Orders { points: vec![point(CallKind::Create, "a", 1)], survey: None };
    lab.order(&orders, LEASE);
    node.send("open a");
    lab.reaches(Stage::Held);
    lab.order(&orders, Duration::from_millis(50));
    assert_eq!(node.lines().next().unwrap(), "0");
    lab.order(&orders, LEASE);
    node.kill().unwrap();
    until(|| lab.status().attached == 0);
    assert_eq!((lab.report().stage, lab.names()), (Stage::Lapsed, vec!["a".to_owned()]));
}

#[test]
fn calls_count_only_in_their_phase() {
    let lab = Lab::new();
    let mut old = lab.process("node");
    let create = point(CallKind::Create, "*", 9);
    let points = [(1, Phase::Shutdown), (2, Phase::Start), (3, Phase::FirstStart)];
    lab.order(
        &Orders {
            points: points.map(|(id, phase)| Point { id, phase, ..create.clone() }).into(),
            survey: None,
        },
        LEASE,
    );
    let calls = || lab.status().crash.points.iter().map(|point| point.calls).collect::<Vec<_>>();
    old.run("open a");
    assert_eq!(calls(), [0, 0, 0]);
    lab.request(Request::Shutdown);
    old.run("open b");
    assert_eq!(calls(), [1, 0, 0]);
    lab.script("open c");
    assert_eq!(calls(), [1, 1, 0], "the shutdown ends with its processes");
    assert_eq!(lab.status().crash.points[2].stage, Stage::Late);
}

#[test]
fn a_new_node_waits_for_its_first_orders() {
    let lab = Lab::with(|config| config.first_start = true);
    let mut node = lab.process("node");
    node.blocks_in("mkdir a", nix::libc::SYS_mkdir);
    lab.arm(&Point { phase: Phase::FirstStart, ..point(CallKind::Mkdir, "a", 1) });
    lab.reaches(Stage::Held);
    assert!(lab.names().is_empty());
}

#[test]
fn a_closed_point_names_similar_calls_and_holds_nothing() {
    let lab = Lab::new();
    let mut node = lab.process("node");
    let armed = point(CallKind::Sync, "wal-*", 1);
    lab.arm(&armed);
    node.run("put db, fsync, put wal-1, put wal-2");
    lab.arm(&Point { is_closed: true, ..armed });
    node.run("fsync");
    let similar: Vec<String> = lab.reaches(Stage::Closed).similar.iter().map(shown).collect();
    assert_eq!(similar[..3], ["create wal-[0-9]* 2", "write wal-[0-9]* 2", "sync db 1"]);
}

#[test]
fn a_survey_names_each_call_that_changes_something() {
    let lab = Lab::new();
    let survey =
        |round| Orders { points: Vec::new(), survey: Some(Survey { round, next_start: Phase::Start }) };
    lab.order(&survey(1), LEASE);
    let mut node =
        lab.script("mkdir d, open f1, write, truncate 5, link f1 g, fsync ., rename g h, unlink h");
    lab.order(&survey(2), LEASE);
    node.run(
        "!mkdir d, open f1, truncate 5, reserve 9999, !unlink d, !unlink x, !rename x y, fdatasync, write",
    );
    lab.request(Request::Shutdown);
    node.run("open f1 O_TRUNC");
    let seen: Vec<_> = lab
        .status()
        .crash
        .survey
        .iter()
        .map(|(phase, tally)| format!("{phase:?}: {}", shown(tally)))
        .collect();
    let start = [
        "mkdir d",
        "create f[0-9]*",
        "write f[0-9]*",
        "truncate f[0-9]*",
        "create g",
        "sync .",
        "rename h",
        "remove h",
    ];
    assert_eq!(
        seen[..3],
        ["Running: sync f[0-9]* 1", "Running: write f[0-9]* 1", "Shutdown: truncate f[0-9]* 1"]
    );
    assert_eq!(seen[3..], start.map(|call| format!("Start: {call} 1")));
}
