//! Nodes of this machine whose disks an experiment slows down or fills.

use crate::{everywhere::disks, here::Here};

#[test]
fn a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator() {
    disks::a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator(&Here::new());
}
