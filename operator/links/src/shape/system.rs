//! System calls of the agent's threads that have no safe wrapper.

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
    time::Duration,
};

const SOL_NETLINK: i32 = 270;
const NETLINK_NO_ENOBUFS: i32 = 5;
/// The lowest real-time priority, which is above all ordinary threads and below the host's real-time threads.
const PRIORITY: i32 = 1;
/// The nice value that gives a thread the CPU share of about thirty ordinary threads.
const NICE: i32 = -15;
/// The shortest time slice that the kernel allows.
const SLICE: Duration = Duration::from_micros(100);

/// Makes a full receive buffer drop single packets, which the kernel counts, instead of dropping every packet
/// until the buffer is empty.
#[allow(unsafe_code, reason = "an option that nix does not know")]
pub(super) fn lose_single_packets(socket: BorrowedFd<'_>) -> io::Result<()> {
    let on: i32 = 1;
    // SAFETY: the kernel reads four bytes at a pointer to an i32 that lives through the call.
    let result = unsafe {
        nix::libc::setsockopt(
            socket.as_raw_fd(),
            SOL_NETLINK,
            NETLINK_NO_ENOBUFS,
            (&raw const on).cast(),
            size_of::<i32>() as u32,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives the calling thread a real-time priority, so that a busy machine does not delay packets further.
/// Needs a privilege that a rootless process does not have.
#[allow(unsafe_code, reason = "an ordinary system call without a safe wrapper")]
pub(super) fn set_realtime_priority() -> io::Result<()> {
    let parameters = nix::libc::sched_param { sched_priority: PRIORITY };
    // SAFETY: 0 is the calling thread; the structure lives through the call.
    let result = unsafe {
        nix::libc::sched_setscheduler(
            0,
            nix::libc::SCHED_RR | nix::libc::SCHED_RESET_ON_FORK,
            &raw const parameters,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives the calling thread a larger share of a busy processor. Needs the same privilege as
/// [`set_realtime_priority`].
#[allow(unsafe_code, reason = "an ordinary system call without a safe wrapper")]
pub(crate) fn raise_cpu_share() -> io::Result<()> {
    // SAFETY: the call takes three numbers; 0 is the calling thread.
    let result = unsafe { nix::libc::setpriority(nix::libc::PRIO_PROCESS, 0, NICE) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Requests a short time slice, so that the thread runs soon after it wakes, ahead of CPU-bound threads.
/// Unlike [`set_realtime_priority`], this needs no privilege. Kernels before 6.12 accept the request and
/// ignore it.
#[allow(unsafe_code, reason = "an ordinary system call without a safe wrapper")]
pub(crate) fn request_short_slice() -> io::Result<()> {
    /// The first version of `struct sched_attr`.
    #[repr(C)]
    struct Attributes {
        size: u32,
        policy: u32,
        flags: u64,
        nice: i32,
        priority: u32,
        runtime: u64,
        deadline: u64,
        period: u64,
    }
    // SAFETY: 0 is the calling thread.
    let nice = unsafe { nix::libc::getpriority(nix::libc::PRIO_PROCESS, 0) };
    let attributes = Attributes {
        size: size_of::<Attributes>() as u32,
        policy: nix::libc::SCHED_OTHER as u32,
        flags: 0,
        nice,
        priority: 0,
        runtime: SLICE.as_nanos() as u64,
        deadline: 0,
        period: 0,
    };
    // SAFETY: 0 is the calling thread; the structure lives through the call and says how long it is.
    let result = unsafe { nix::libc::syscall(nix::libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
