//! The causes of an Invalid run, and the probe.

use std::{os::unix::process::ExitStatusExt as _, process::Command, time::Duration};

use netsplit_interposer::{
    Cause, CauseKind, Config, Listener, Unsupported, probe, probe_running,
    protocol::{DiskCounts, DiskFault, Lost, Request, Role},
};
use nix::{
    libc::ENOSYS,
    sys::{
        signal::{Signal, kill},
        wait::{Id, WaitPidFlag, waitid},
    },
    unistd::Pid,
};

use crate::lab::{LEASE, LISTENER, Lab, OLD, PATIENCE, memory_folder, run, unprivileged, until};

fn kinds(causes: &[Cause]) -> Vec<CauseKind> {
    causes.iter().map(|cause| cause.kind).collect()
}

/// Returns a second listener on the same folder.
fn sidecar(lab: &Lab) -> Lab {
    Lab::with(|config| {
        *config = Config { name: "sidecar".into(), socket: config.socket.clone(), ..lab.config.clone() }
    })
}

#[test]
fn nothing_is_taken_back_after_an_unseen_sync() {
    let lab = Lab::new();
    let status = lab.cut(&mut lab.script("put f, undumpable, fsync"), None);
    assert_eq!(kinds(&status.causes), [CauseKind::UnseenSyncs]);
    assert_eq!(lab.left("f"), "new");
}

#[test]
fn a_mapping_is_untracked_only_if_it_holds_much_data() {
    let memory = memory_folder();
    let lab = Lab::on(memory.path());
    let status = lab.cut(&mut lab.script("open sparse, truncate 4294967296, fsync, store 3221225472"), None);
    assert_eq!(status.causes, []);
    assert_eq!(status.loss.unwrap().lost, [Lost::Bytes { path: "sparse".into(), count: 8192 }]);
    lab.put("large", &vec![1; 65 << 20]);
    let status = lab.cut(&mut lab.script("open large, store"), None);
    assert_eq!(kinds(&status.causes), [CauseKind::UntrackedFile]);
    assert!(status.causes[0].detail.starts_with("large: "));
    assert_eq!(lab.cut(&mut lab.script("put f"), None).causes, []);
}

#[test]
fn a_full_undo_log_keeps_the_change() {
    for (script, left) in [("put f", "new"), ("unlink f", "gone")] {
        let lab = Lab::with(|config| {
            config.limits = netsplit_interposer::model::Limits { memory: 5000, disk: 5000 }
        });
        lab.put("f", OLD);
        assert_eq!(kinds(&lab.cut(&mut lab.script(script), None).causes), [CauseKind::UndoLogFull]);
        assert_eq!(lab.left("f"), left);
    }
}

#[test]
fn two_containers_may_share_a_folder_but_not_a_file() {
    let lab = Lab::new();
    let sidecar = sidecar(&lab);
    for (script, causes, left) in
        [("put own, fsync .", vec![], "new"), ("put f, fsync", vec![CauseKind::SharedFile], "mixed")]
    {
        let mut guest = lab.script("put t, fsync, rename t f, write");
        assert_eq!(kinds(&sidecar.cut(&mut sidecar.script(script), None).causes), causes);
        lab.cut(&mut guest, None);
        assert_eq!(lab.left("f"), left);
    }
}

#[test]
fn a_sync_by_another_container_is_seen_after_the_file_has_lost_a_name() {
    for script in ["put t, link t f, unlink t", "put f, open t, !rename-new t f"] {
        let lab = Lab::new();
        let sidecar = sidecar(&lab);
        let mut guest = lab.script(script);
        sidecar.script("fsync f");
        lab.cut(&mut guest, None);
        assert_eq!(lab.left("f"), "new", "{script}");
        assert_eq!(kinds(&sidecar.status().causes), [CauseKind::SharedFile]);
    }
}

#[test]
fn a_deleted_file_is_released_and_not_mistaken_for_a_new_one() {
    let lab = Lab::new();
    let sidecar = sidecar(&lab);
    let mut other = sidecar.script("fsync .");
    lab.script("open scratch, unlink scratch, write, fsync");
    // On ext4, a new file gets the inode number that was freed last.
    other.run("put a, put b, put c");
    assert_eq!(sidecar.status().causes, []);
    until(|| {
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", lab.listener.pid())).unwrap();
        !descriptors.flatten().flat_map(|fd| fd.path().read_link()).any(|path| path.starts_with(&lab.data))
    });
}

#[test]
fn a_refused_call_matters_only_after_a_failure_of_a_node_that_needs_it() {
    let lab = Lab::new();
    assert_eq!(lab.script("put f").ask("io_uring"), i64::from(ENOSYS));
    assert_eq!(lab.status().causes, []);
    assert_eq!(kinds(&lab.status().causes_after_failure("")), [CauseKind::RefusedCall]);
    let mut survivor = lab.script("!io_uring");
    until(|| survivor.ask("put f") == 0 && lab.status().causes_after_failure("").is_empty());
}

#[test]
fn a_clone_fails_as_on_a_file_system_without_clones_and_excuses_nothing() {
    let lab = Lab::new();
    assert_eq!(lab.script("put f").ask("clone"), i64::from(nix::libc::EOPNOTSUPP));
    assert_eq!(lab.status().causes_after_failure(""), []);
}

#[test]
fn a_program_that_cannot_be_traced_matters_only_to_a_clock_fault() {
    let lab = Lab::with(|config| config.data = None);
    let _guest = lab.script("put f, undumpable, child-syncs-f");
    assert_eq!(lab.status().causes, []);
    let error = probe_running(&lab.listener.client, unprivileged("true")).unwrap_err();
    assert!(error.to_string().contains("cannot be traced"), "{error}");
    let status = lab.request(Request::Clock { offset_ms: 1000, lease: LEASE });
    assert_eq!(kinds(&status.causes), [CauseKind::ClockNotShifted]);
}

#[test]
fn a_missed_program_outlasts_a_restart_only_if_it_ran_during_a_fault() {
    let lab = Lab::with(|config| config.data = None);
    for causes in [vec![], vec![CauseKind::ClockNotShifted]] {
        lab.script("put f, undumpable, child-syncs-f");
        until(|| lab.status().attached == 0);
        let _restarted = lab.script("put f");
        assert_eq!(kinds(&lab.request(Request::Clock { offset_ms: 1000, lease: LEASE }).causes), causes);
    }
}

#[test]
fn a_check_shows_whether_the_listener_has_stopped_or_died() {
    for (signal, kind) in
        [(Signal::SIGSTOP, CauseKind::ListenerStopped), (Signal::SIGKILL, CauseKind::ListenerDied)]
    {
        let mut lab = Lab::new();
        let pid = Pid::from_raw(lab.listener.pid() as i32);
        kill(pid, signal).unwrap();
        waitid(Id::Pid(pid), WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        lab.listener.client.timeout = Duration::from_millis(50);
        assert_eq!(lab.listener.client.check().unwrap_err().kind, kind);
    }
}

#[test]
fn the_probe_runs_a_real_program() {
    let run = |trial| probe(Command::new(LISTENER), Command::new(trial), tempfile::tempdir().unwrap().path());
    run("true").unwrap();
    assert!(matches!(run("false"), Err(Unsupported::Trial(_))));
}

#[test]
fn a_command_is_killed_if_the_listener_stops_before_it_has_started() {
    let mut lab = Lab::new();
    lab.listener.client.timeout = Duration::from_secs(1);
    let mut command = unprivileged("true");
    until(|| lab.listener.client.attach_command(&mut command).is_ok());
    let pid = Pid::from_raw(lab.listener.pid() as i32);
    kill(pid, Signal::SIGSTOP).unwrap();
    waitid(Id::Pid(pid), WaitPidFlag::WSTOPPED).unwrap();
    assert_eq!(command.status().unwrap().signal(), Some(9));
}

#[test]
fn a_command_suffers_only_a_power_loss_and_proves_no_fault() {
    let lab = Lab::new();
    lab.request(Request::Clock { offset_ms: 1000, lease: LEASE });
    lab.request(Request::Disk { fault: DiskFault { full: true, ..DiskFault::default() }, lease: LEASE });
    let mut command = unprivileged("sh");
    lab.listener.client.attach_command(&mut command).unwrap();
    run(command.args(["-c", "date >f"]).current_dir(&lab.data));
    let status = lab.power_off(None, || Ok(()));
    assert_eq!((status.counts, lab.status().readings), (DiskCounts::default(), Vec::new()));
    assert_eq!(lab.left("f"), "gone");
}

#[test]
fn the_clock_of_a_sidecar_is_shifted_but_proves_nothing() {
    let lab = Lab::new();
    lab.request(Request::Clock { offset_ms: 3_600_000, lease: LEASE });
    let mut command = unprivileged("date");
    lab.listener.client.attach(&mut command, Role::Sidecar, "app").unwrap();
    let shown = String::from_utf8(command.arg("+%s").output().unwrap().stdout).unwrap();
    assert!(shown.trim().parse::<u64>().unwrap() > std::time::UNIX_EPOCH.elapsed().unwrap().as_secs());
    assert_eq!(lab.status().readings, []);
}

#[test]
fn a_file_that_is_written_outside_of_the_folder_is_untracked() {
    let memory = memory_folder();
    for (script, name) in [
        ("put ../f", "/f: "),
        ("put ../f, fsync", "/f: "),
        ("symlink .. data, put data/f", "/f: "),
        ("put ../f.lock, rename ../f.lock ../f", "/f: "),
        ("put ../t, rename ../t f", "/t: "),
        ("put ../t, link ../t ../f, unlink ../t", "/t (deleted): "),
        ("put ../f.lock, store", "/f.lock: "),
        (&format!("open {}/f, truncate 100000, store", memory.path().display()), "/f: "),
    ] {
        let lab = Lab::new();
        let status = lab.cut(&mut lab.script(script), None);
        assert_eq!(kinds(&status.causes), [CauseKind::UntrackedFile], "{script}");
        assert!(status.causes[0].detail.contains(name), "{script}: {:?}", status.causes);
        assert_eq!(status.counts.writes, 0);
    }
}

#[test]
fn a_file_outside_that_holds_no_data_is_harmless() {
    let lab = Lab::new();
    for script in [
        "put ../node.pid, fsync ..",
        "put ../empty, truncate 0",
        "put ../t, fsync, write, unlink ../t",
        "put ../t, fsync, rename ../t f",
        "put ../t, rename ../t f, syncfs",
    ] {
        assert_eq!(lab.cut(&mut lab.script(script), None).causes, [], "{script}");
    }
}

#[test]
fn a_disk_fault_is_bypassed_by_a_file_that_changes_outside_while_it_lasts() {
    let lab = Lab::new();
    let mut guest = lab.script("put ../t, rename ../t ../earlier");
    let set =
        |full| lab.request(Request::Disk { fault: DiskFault { full, ..DiskFault::default() }, lease: LEASE });
    for script in ["put ../t, unlink ../t", "put ../late", "put ../db.lock, rename ../db.lock ../db"] {
        assert_eq!([set(true).causes, set(true).causes], [[], []]);
        guest.run(script);
        assert_eq!(kinds(&set(false).causes), [CauseKind::DiskBypassed], "{script}");
    }
}

mod extended {
    use super::*;

    #[test]
    fn a_harmless_name_counts_if_it_is_written_again_without_a_restart() {
        for write in ["echo >../a.pid", "echo >../t; mv ../t ../a.lock", "echo >../__pycache__/a"] {
            let lab = Lab::new();
            let causes_after = |script: String| {
                let mut guest = lab.start("sh", &[]);
                guest.ask(&format!("mkdir -p ../__pycache__; {script}; echo 0"));
                kinds(&lab.cut(&mut guest, None).causes)
            };
            assert_eq!(causes_after(format!("{write}; sleep 1.1")), [], "{write}");
            assert_eq!(causes_after(write.to_owned()), [], "{write}");
            assert_eq!(
                causes_after(format!("{write}; sleep 1.1; {write}")),
                [CauseKind::UntrackedFile],
                "{write}"
            );
        }
    }

    #[test]
    fn a_process_that_enters_a_container_invalidates_the_loss_of_earlier_changes() {
        let lab = Lab::new();
        let config = Config {
            name: "sidecar".into(),
            socket: lab.path("other"),
            is_container: true,
            ..lab.config.clone()
        };
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", LISTENER]);
        let container = Listener::start(unshare, &config, PATIENCE).unwrap();
        let mut guest = lab.script("put f");
        let namespace = format!("--mount=/proc/{}/ns/mnt", container.pid());
        run(Command::new("nsenter").args([&namespace, "sync"]).arg(lab.data.join("f")));
        container.client.check().unwrap();
        assert_eq!(kinds(&lab.cut(&mut guest, None).causes), [CauseKind::UnattachedProcess]);
        assert_eq!(lab.cut(&mut lab.script("put g"), None).causes, []);
        assert_eq!([lab.left("f"), lab.left("g")], ["new", "gone"]);
    }
}
