//! Runs the programs in `guests` under a real listener.
#![cfg(test)]
#![cfg(target_arch = "x86_64")]

mod clock;
mod crash_points;
mod disk_faults;
mod invalid;
mod lab;
mod loop_disk;
mod owner;
mod power_loss;
mod ways;
mod writers;

/// These need root, Go or Node.js.
mod extended {
    use std::process::Command;

    use crate::{
        clock, disk_faults,
        lab::{Lab, run, source},
        loop_disk::LoopDisk,
        ways,
    };

    #[test]
    fn a_real_ext4_loses_the_same() {
        ways::check_on(&LoopDisk::new());
    }

    #[test]
    fn a_full_ext4_refuses_the_same() {
        disk_faults::check_space_on(&LoopDisk::new());
    }

    #[test]
    fn the_clock_of_static_go_is_shifted() {
        let lab = Lab::new();
        let program = lab.path("clock");
        run(Command::new("go")
            .env("CGO_ENABLED", "0")
            .args(["build", "-o"])
            .arg(&program)
            .arg(source("clock.go")));
        clock::check(&lab, &mut lab.start(&program, &[]));
    }

    #[test]
    fn the_clock_of_node_js_is_shifted() {
        let lab = Lab::new();
        clock::check(&lab, &mut lab.start("node", &["-e", include_str!("guests/clock.js")]));
    }
}

mod soak {
    #[test]
    fn a_thousand_power_losses_lose_nothing_that_was_synced() {
        crate::writers::check(1000);
    }
}
