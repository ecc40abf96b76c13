use std::{
    io::Write as _,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

use netsplit_interposer::protocol::{DiskCounts, DiskFault, Request};
use nix::libc::{EIO, ENOSPC};

use crate::lab::{LEASE, Lab, OLD, until};

#[test]
fn a_full_disk_refuses_only_growth_in_the_folder() {
    let lab = Lab::new();
    lab.put("f", OLD);
    let fault = DiskFault { full: true, ..DiskFault::default() };
    lab.request(Request::Disk { fault, lease: LEASE });
    let mut guest = lab.script("put ../outside, put f");
    for command in ["write", "allocate 100000", "open g", "mkdir d", "has-space"] {
        assert_eq!(guest.ask(command), ENOSPC.into(), "{command}");
    }
    let status = lab.request(Request::Disk { fault, lease: Duration::ZERO });
    assert_eq!(status.counts, DiskCounts { writes: 1, no_space: 4, ..DiskCounts::default() });
    guest.run("has-space, put g");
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
    write!(client, "{}\n{}\nsta", Request::Stall { lease }, Request::Disk { fault, lease }).unwrap();
    assert_eq!(guest.lines().next().unwrap(), "0");
    assert_eq!(lab.status().disk_lease, Duration::ZERO);
}
