use std::time::{Duration, UNIX_EPOCH};

use netsplit_interposer::protocol::Request;
use nix::time::ClockId;

use crate::lab::{Guest, LEASE, Lab, until};

const HOUR_MS: i64 = 3_600_000;

fn true_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

fn assert_shifted(guest: &mut Guest, command: &str, offset_ms: i64, read: impl Fn() -> i64) {
    let before = read();
    let unshifted = guest.ask(command) - offset_ms;
    assert!(
        (before..=read()).contains(&unshifted),
        "{command} at {offset_ms} is off by {}",
        unshifted - before
    );
}

/// Shifts the clock of a running guest both ways, and then lets the lease expire.
pub fn check(lab: &Lab, guest: &mut Guest) {
    assert_shifted(guest, "now", 0, true_ms);
    assert_eq!(lab.status().readings, []);
    for offset_ms in [HOUR_MS, -2500] {
        // The guest may read the coarse clock, which lags by more than a tick on a busy virtual machine.
        let start = Duration::from(ClockId::CLOCK_REALTIME_COARSE.now().unwrap()).as_millis() as i64;
        lab.request(Request::Clock { offset_ms, lease: LEASE });
        assert_shifted(guest, "now", offset_ms, true_ms);
        assert_shifted(guest, "child", offset_ms, true_ms);
        let readings = lab.status().readings;
        let own = readings.iter().find(|reading| reading.pid == guest.process.id()).unwrap();
        assert_eq!(own.offset_ms, offset_ms);
        assert!((start..=true_ms()).contains(&own.at_ms));
        assert!(readings.len() > 1, "the child has left no proof");
    }
    lab.request(Request::Clock { offset_ms: HOUR_MS, lease: Duration::from_millis(20) });
    until(|| lab.status().clock_lease.is_zero() && guest.ask("now") <= true_ms());
    assert_shifted(guest, "now", 0, true_ms);
    assert_eq!(lab.status().causes, []);
}

#[test]
fn the_clock_of_c_is_shifted() {
    for flags in [&[][..], &["-static"]] {
        let lab = Lab::new();
        let mut guest = lab.start(lab.compile("clock", flags), &[]);
        check(&lab, &mut guest);
        let status = lab.request(Request::Clock { offset_ms: HOUR_MS, lease: LEASE });
        assert_eq!(status.readings, [], "nothing has read the clock during this fault");
        for (command, clock, offset_ms, unit) in [
            ("gettimeofday", ClockId::CLOCK_REALTIME, HOUR_MS, 1),
            ("coarse", ClockId::CLOCK_REALTIME_COARSE, HOUR_MS, 1),
            ("time", ClockId::CLOCK_REALTIME_COARSE, HOUR_MS, 1000),
            ("raw now", ClockId::CLOCK_REALTIME, HOUR_MS, 1),
            ("raw gettimeofday", ClockId::CLOCK_REALTIME, HOUR_MS, 1),
            ("raw time", ClockId::CLOCK_REALTIME_COARSE, HOUR_MS, 1000),
            ("adjtimex", ClockId::CLOCK_REALTIME, HOUR_MS, 1),
            ("tai", ClockId::CLOCK_TAI, HOUR_MS, 1),
            ("monotonic", ClockId::CLOCK_MONOTONIC, 0, 1),
        ] {
            let read = || Duration::from(clock.now().unwrap()).as_millis() as i64 / unit * unit;
            assert_shifted(&mut guest, command, offset_ms, read);
        }
    }
}

#[test]
fn absolute_waits_keep_their_length() {
    let lab = Lab::new();
    let mut guest = lab.start(lab.compile("clock", &[]), &[]);
    for offset_ms in [HOUR_MS, -HOUR_MS] {
        lab.request(Request::Clock { offset_ms, lease: LEASE });
        for wait in ["sleep", "futex", "woken futex", "interrupted sleep"] {
            // By the true clock, each wait would end at once, or long after `ask` has given up.
            assert!(guest.ask(wait) >= 100, "{wait} at {offset_ms}");
        }
    }
}

#[test]
fn a_timer_that_cannot_be_shifted_is_a_cause_only_during_a_fault() {
    for (timer, name) in [("timerfd", "a timerfd"), ("timer", "a POSIX timer")] {
        let lab = Lab::new();
        let mut guest = lab.start(lab.compile("clock", &[]), &[]);
        guest.ask(timer);
        lab.request(Request::Clock { offset_ms: HOUR_MS, lease: LEASE });
        guest.ask(&format!("monotonic {timer}"));
        assert_eq!(lab.status().causes, []);
        guest.ask(timer);
        assert!(lab.status().causes[0].detail.ends_with(name));
    }
}

#[test]
fn programs_that_start_together_or_get_signals_at_their_start_are_not_missed() {
    let lab = Lab::new();
    lab.request(Request::Clock { offset_ms: 24 * HOUR_MS, lease: LEASE });
    let script = "for i in $(seq 30); do \
        env env date +%s%3N & env kill -STOP $!; env kill -CONT $!; env env true & env kill -KILL $!; \
        done 2>/dev/null; wait";
    let times: Vec<i64> =
        lab.start("sh", &["-c", script]).lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(times.iter().filter(|time| **time > true_ms() + HOUR_MS).count(), 30);
    assert_eq!(lab.status().causes, []);
}
