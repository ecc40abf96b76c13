//! Faults expire without any process of netsplit.

use std::{path::Path, time::Duration};

use netsplit_e2e::{Lab, exit, faults_beyond_their_lease};

const LEASE: &str = "NETSPLIT_FAULT_LEASE";

#[test]
fn faults_expire_with_their_lease_though_all_of_netsplit_hangs_or_dies() {
    let mut lab = Lab::new();
    lab.set(LEASE, Path::new("6s"));
    let lease = Duration::from_secs(6);
    assert_eq!(faults_beyond_their_lease(&lab, lease, 5, |line| println!("{line}")), Vec::<String>::new());
    lab.set(LEASE, Path::new("soon"));
    let ended = lab.run(&["status"]);
    assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(LEASE), "{ended:#?}");
}
