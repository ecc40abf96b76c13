//! Recognizes the calls that take a deadline on the wall clock.
//!
//! The kernel would compare such a deadline with the true time, so the wait would end at once or far too late.

use std::{fs, io};

use nix::libc;

use crate::listener::call::Call;

/// The system call `futex_wait`, which libc does not name.
pub const SYS_FUTEX_WAIT: i64 = 455;
pub const CALLS: [i64; 8] = [
    libc::SYS_futex,
    libc::SYS_clock_nanosleep,
    libc::SYS_timerfd_settime,
    libc::SYS_timer_settime,
    libc::SYS_mq_timedsend,
    libc::SYS_mq_timedreceive,
    libc::SYS_futex_waitv,
    SYS_FUTEX_WAIT,
];

pub enum Deadline {
    /// The listener can wait in the kernel's place.
    Shiftable,
    /// The call with this description has effects that only the kernel can produce.
    Fixed(&'static str),
}

/// Returns `None` if a call that has passed the filter has no deadline on the wall clock after all.
pub fn of(call: &Call) -> io::Result<Option<Deadline>> {
    let fixed = |what| Some(Deadline::Fixed(what));
    Ok(match call.number {
        libc::SYS_futex => match call.args[1] as i32 & libc::FUTEX_CMD_MASK {
            libc::FUTEX_WAIT_BITSET => Some(Deadline::Shiftable),
            libc::FUTEX_LOCK_PI | libc::FUTEX_LOCK_PI2 | libc::FUTEX_WAIT_REQUEUE_PI => {
                fixed("a lock with priority inheritance")
            }
            _ => None,
        },
        libc::SYS_clock_nanosleep if call.args[0] as i32 == libc::CLOCK_REALTIME => Some(Deadline::Shiftable),
        libc::SYS_clock_nanosleep => fixed("clock_nanosleep on CLOCK_TAI"),
        libc::SYS_timerfd_settime => {
            // The kernel rejects a descriptor that is closed.
            let info = fs::read_to_string(call.proc(format_args!("fdinfo/{}", call.args[0] as i32)));
            let is_wall_clock = info.is_ok_and(|info| has_wall_clock(info.lines(), "clockid:"));
            fixed("a timerfd").filter(|_| is_wall_clock && is_armed(call))
        }
        libc::SYS_timer_settime => {
            let timers = fs::read_to_string(call.proc("timers"))?;
            let id = format!("ID: {}", call.args[0] as i32);
            let is_wall_clock = has_wall_clock(timers.lines().skip_while(|line| *line != id), "ClockID:");
            fixed("a POSIX timer").filter(|_| is_wall_clock && is_armed(call))
        }
        libc::SYS_mq_timedsend | libc::SYS_mq_timedreceive => fixed("a message queue"),
        _ => fixed("futex_wait or futex_waitv"),
    })
}

/// Returns whether the first line with this label names a wall clock.
fn has_wall_clock<'a>(mut lines: impl Iterator<Item = &'a str>, label: &str) -> bool {
    let clock = lines.find_map(|line| line.strip_prefix(label)).and_then(|digits| digits.trim().parse().ok());
    matches!(clock, Some(libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_ALARM | libc::CLOCK_TAI))
}

/// Returns whether the call sets its timer to a time that a shift could affect. Programs stop a timer with a time of
/// zero, and make it fire at once with a time of 1 ns.
fn is_armed(call: &Call) -> bool {
    call.memory().and_then(|memory| memory.word(call.args[2], 2)).is_ok_and(|seconds| seconds > 0)
}
