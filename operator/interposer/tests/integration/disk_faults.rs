use std::{
    io::Write as _,
    os::unix::net::UnixStream,
    path::PathBuf,
    time::{Duration, Instant},
};

use netsplit_interposer::{
    CauseKind, frame,
    protocol::{DiskCounts, DiskFault, Lost, Request, Status},
};
use nix::libc::{EIO, ENOSPC};

use crate::{
    lab::{LEASE, Lab, OLD, memory_folder, shared_folder, until},
    loop_disk::LoopDisk,
};

#[test]
fn a_full_disk_refuses_only_growth_in_the_folder() {
    let lab = Lab::new();
    lab.put("f", OLD);
    let fault = DiskFault { full: true, ..DiskFault::default() };
    lab.request(Request::Disk { fault, lease: LEASE });
    let mut guest = lab.script("put ../outside, put f");
    for command in ["write", "allocate 100000", "open g", "mkdir d", "has-space"] {
        assert_eq!(guest.ask(command), i64::from(ENOSPC), "{command}");
    }
    let status = lab.request(Request::Disk { fault, lease: Duration::ZERO });
    assert_eq!(status.counts, DiskCounts { writes: 1, no_space: 4, ..DiskCounts::default() });
    assert_eq!(status.failed_files, ["f", "g", "d"].map(PathBuf::from));
    guest.run("has-space, put g");
}

/// What is done to an empty file, and the calls that then succeed or fail on a full disk.
const SPACE: &[(&str, &str)] = &[
    ("write, truncate 100000", "pwrite 0, !pwrite 16384, truncate 200000, !allocate 100000"),
    ("write, fsync, punch 0", "!pwrite 0"),
    ("allocate 16384", "pwrite 8192, allocate 16384, !pwrite 65536 20000"),
    ("reserve 16384", "write, write, !write"),
    ("pwrite 0 10", "pwrite 10 10, pwrite 4096 0, !pwrite 4096 1"),
    ("pwrite 0 10", "copy 4"),
    ("write", "!copy 0"),
];

fn check_space(lab: &Lab, set_full: impl Fn(bool)) {
    for (n, (before, when_full)) in SPACE.iter().enumerate() {
        let mut guest = lab.script(&format!("open {n}, {before}"));
        set_full(true);
        guest.run(when_full);
        set_full(false);
    }
}

fn set_full(lab: &Lab, full: bool) -> Status {
    lab.request(Request::Disk { fault: DiskFault { full, ..DiskFault::default() }, lease: LEASE })
}

pub fn check_space_on(disk: &LoopDisk) {
    let folder = shared_folder(&disk.path);
    let lab = Lab::on(folder.path());
    check_space(&lab, |full| drop(set_full(&lab, full)));
    let folder = shared_folder(&disk.path);
    check_space(&Lab::on(folder.path()), |full| disk.set_full(full));
}

#[test]
fn a_full_disk_refuses_exactly_what_needs_a_new_block() {
    let memory = memory_folder();
    for lab in [Lab::new(), Lab::on(memory.path())] {
        check_space(&lab, |full| drop(set_full(&lab, full)));
    }
}

#[test]
fn a_store_into_a_mapped_hole_bypasses_a_full_disk() {
    let lab = Lab::new();
    let mut guest = lab.script("put f, truncate 10000000, store");
    for (script, causes) in [("store", 0), ("store 4194304", 1)] {
        set_full(&lab, true);
        guest.run(script);
        let bypasses = set_full(&lab, false).causes;
        assert_eq!(bypasses.len(), causes, "{script}");
        assert!(
            bypasses
                .iter()
                .all(|cause| cause.kind == CauseKind::DiskBypassed && cause.detail.starts_with("f: "))
        );
    }
}

#[test]
fn the_pages_of_a_failed_sync_are_lost_unless_they_are_written_again() {
    let lab = Lab::new();
    for (failing, afterwards, left) in [
        ("!fsync", "fsync, syncfs", "old"),
        ("!syncfs", "fsync", "old"),
        ("!fsync", "pwrite 0", "old"),
        ("!fsync", "pwrite 0, fsync", "new"),
        ("!fsync", "RWF_DSYNC", "new"),
        ("!fsync", "store, msync", "new"),
        ("!fsync .", "fsync", "new"),
    ] {
        lab.put("f", OLD);
        let mut guest = lab.script("put f");
        let fault = DiskFault { fail_syncs: true, ..DiskFault::default() };
        lab.request(Request::Disk { fault, lease: LEASE });
        guest.run(failing);
        lab.request(Request::Disk { fault, lease: Duration::ZERO });
        guest.run(afterwards);
        let lost = lab.cut(&mut guest, None).loss.unwrap().lost;
        assert_eq!(lab.left("f"), left, "{failing}, {afterwards}");
        let is_named = lost == [Lost::FailedSync { path: "f".into(), count: 8192 }];
        assert_eq!(is_named, afterwards.starts_with("fsync") && left == "old", "{lost:?}");
    }
}

#[test]
fn failed_calls_are_counted_and_make_nothing_durable() {
    let lab = Lab::new();
    lab.put("f", OLD);
    let mut guest = lab.script("put f");
    let fault = DiskFault { fail_writes: true, fail_syncs: true, ..DiskFault::default() };
    lab.request(Request::Disk { fault, lease: LEASE });
    assert_eq!([guest.ask("write"), guest.ask("fsync")], [i64::from(EIO); 2]);
    assert_eq!(
        lab.cut(&mut guest, None).counts,
        DiskCounts { writes: 1, io_errors: 2, failed_syncs: 1, ..DiskCounts::default() }
    );
    assert_eq!(lab.left("f"), "old");
}

#[test]
fn a_slow_sync_takes_its_time_and_is_durable() {
    let lab = Lab::new();
    let mut guest = lab.script("put f");
    let fault = DiskFault { sync_delay: Duration::from_millis(200), ..DiskFault::default() };
    lab.request(Request::Disk { fault, lease: LEASE });
    let start = Instant::now();
    guest.run("fsync");
    assert!(start.elapsed() >= fault.sync_delay);
    assert_eq!(
        lab.cut(&mut guest, None).counts,
        DiskCounts { writes: 1, syncs: 1, delayed: 1, ..DiskCounts::default() }
    );
    assert_eq!(lab.left("f"), "new");
}

#[test]
fn faults_end_with_their_leases_while_a_client_hangs() {
    let lab = Lab::new();
    let mut guest = lab.script("put f");
    let fault = DiskFault { sync_delay: LEASE, fail_syncs: true, ..DiskFault::default() };
    lab.request(Request::Disk { fault, lease: LEASE });
    guest.send("fsync");
    until(|| lab.status().counts.delayed == 1);
    let mut client = UnixStream::connect(&lab.config.socket).unwrap();
    let lease = Duration::from_millis(50);
    let requests = [Request::Stall { lease }, Request::Disk { fault, lease }, Request::Status];
    let bytes: Vec<u8> = requests.iter().flat_map(frame::encode).collect();
    client.write_all(&bytes[..bytes.len() - 1]).unwrap();
    assert_eq!(guest.lines().next().unwrap(), "0");
    assert_eq!(lab.status().disk_lease, Duration::ZERO);
}
