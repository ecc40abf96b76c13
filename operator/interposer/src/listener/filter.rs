//! The one seccomp filter for both the disk and the clock. A process can have only one listener.
#![allow(
    unsafe_code,
    reason = "nix does not wrap seccomp, and its sendmsg allocates, which a forked child must not"
)]

use std::{
    io,
    os::{
        fd::{AsRawFd as _, FromRawFd as _, OwnedFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::Command,
    thread,
    time::Duration,
};

use nix::{
    errno::Errno,
    libc::{self, sock_filter},
    sys::{
        prctl,
        signal::{SigEvent, SigevNotify, Signal},
        timer::{Expiration, Timer, TimerSetTimeFlags},
    },
    time::ClockId,
};

use super::clock::SYS_FUTEX_WAIT;
use crate::{Unsupported, protocol::Features};

pub const ARCH_X86_64: u32 = 0xc000_003e;
/// The numbers of the x32 ABI have this bit.
pub const X32_BIT: u32 = 0x4000_0000;
/// Offsets in `seccomp_data`.
const NUMBER: u32 = 0;
const ARCH: u32 = 4;
const ARGUMENTS: u32 = 16;

/// A condition on the lower half of the argument with the given index.
#[derive(Clone, Copy)]
enum Condition {
    AnyBit(u32, i32),
    Equals(u32, i32),
}
use Condition::{AnyBit, Equals};

/// A call is reported if it meets all conditions of one of its rules.
type Rule = (i64, &'static [Condition]);

const CLOCK_RULES: &[Rule] = &[
    (libc::SYS_futex, &[AnyBit(1, libc::FUTEX_CLOCK_REALTIME), AnyBit(3, !0)]),
    (libc::SYS_futex, &[Equals(1, libc::FUTEX_LOCK_PI), AnyBit(3, !0)]),
    (libc::SYS_futex, &[Equals(1, libc::FUTEX_LOCK_PI | libc::FUTEX_PRIVATE_FLAG), AnyBit(3, !0)]),
    (libc::SYS_futex_waitv, &[AnyBit(3, !0), Equals(4, libc::CLOCK_REALTIME)]),
    (SYS_FUTEX_WAIT, &[AnyBit(4, !0), Equals(5, libc::CLOCK_REALTIME)]),
    (libc::SYS_clock_nanosleep, &[Equals(0, libc::CLOCK_REALTIME), AnyBit(1, libc::TIMER_ABSTIME)]),
    (libc::SYS_clock_nanosleep, &[Equals(0, libc::CLOCK_TAI), AnyBit(1, libc::TIMER_ABSTIME)]),
    (libc::SYS_timerfd_settime, &[AnyBit(1, libc::TFD_TIMER_ABSTIME)]),
    (libc::SYS_timer_settime, &[AnyBit(1, libc::TIMER_ABSTIME)]),
    (libc::SYS_mq_timedsend, &[AnyBit(4, !0)]),
    (libc::SYS_mq_timedreceive, &[AnyBit(4, !0)]),
    (libc::SYS_clock_gettime, &[Equals(0, libc::CLOCK_REALTIME)]),
    (libc::SYS_clock_gettime, &[Equals(0, libc::CLOCK_REALTIME_COARSE)]),
    (libc::SYS_clock_gettime, &[Equals(0, libc::CLOCK_TAI)]),
    (libc::SYS_clock_adjtime, &[Equals(0, libc::CLOCK_REALTIME)]),
    (libc::SYS_adjtimex, &[]),
    (libc::SYS_gettimeofday, &[]),
    (libc::SYS_time, &[]),
];
/// These apply even without the clock, so that no program starts before the listener has its filter.
const EXEC_RULES: &[Rule] = &[(libc::SYS_execve, &[]), (libc::SYS_execveat, &[])];
const DISK_RULES: &[Rule] = &[
    (libc::SYS_mmap, &[AnyBit(2, libc::PROT_WRITE), AnyBit(3, libc::MAP_SHARED)]),
    (libc::SYS_msync, &[AnyBit(2, libc::MS_SYNC)]),
    (libc::SYS_open, &[AnyBit(1, libc::O_CREAT | libc::O_TRUNC)]),
    (libc::SYS_openat, &[AnyBit(2, libc::O_CREAT | libc::O_TRUNC)]),
    (libc::SYS_write, &[]),
    (libc::SYS_pwrite64, &[]),
    (libc::SYS_writev, &[]),
    (libc::SYS_pwritev, &[]),
    (libc::SYS_pwritev2, &[]),
    (libc::SYS_sendfile, &[]),
    (libc::SYS_splice, &[]),
    (libc::SYS_copy_file_range, &[]),
    (libc::SYS_fsync, &[]),
    (libc::SYS_fdatasync, &[]),
    (libc::SYS_sync, &[]),
    (libc::SYS_syncfs, &[]),
    (libc::SYS_truncate, &[]),
    (libc::SYS_ftruncate, &[]),
    (libc::SYS_fallocate, &[]),
    (libc::SYS_creat, &[]),
    (libc::SYS_openat2, &[]),
    (libc::SYS_rename, &[]),
    (libc::SYS_renameat, &[]),
    (libc::SYS_renameat2, &[]),
    (libc::SYS_unlink, &[]),
    (libc::SYS_unlinkat, &[]),
    (libc::SYS_rmdir, &[]),
    (libc::SYS_link, &[]),
    (libc::SYS_linkat, &[]),
    (libc::SYS_symlink, &[]),
    (libc::SYS_symlinkat, &[]),
    (libc::SYS_mkdir, &[]),
    (libc::SYS_mkdirat, &[]),
    (libc::SYS_mknod, &[]),
    (libc::SYS_mknodat, &[]),
    (libc::SYS_statfs, &[]),
    (libc::SYS_fstatfs, &[]),
    (libc::SYS_io_uring_setup, &[]),
    (libc::SYS_io_setup, &[]),
];

/// A clone would put data into a file unseen. A program copies instead if it gets the error of a file system that cannot clone.
const CLONE_RULES: &[Rule] = &[
    (libc::SYS_ioctl, &[Equals(1, libc::FICLONE as i32)]),
    (libc::SYS_ioctl, &[Equals(1, libc::FICLONERANGE as i32)]),
];

fn program(features: Features) -> Vec<sock_filter> {
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
    let skip_unless = |test, value, count: usize| instruction(libc::BPF_JMP | test, value, 0, count as u8);
    let report = instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0);
    // Calls of another ABI are reported, because any of them could be a sync.
    let mut code = vec![
        load(ARCH),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, ARCH_X86_64, 1, 0),
        report,
        load(NUMBER),
        skip_unless(libc::BPF_JSET, X32_BIT, 1),
        report,
    ];
    let refuse = instruction(libc::BPF_RET, libc::SECCOMP_RET_ERRNO | libc::EOPNOTSUPP as u32, 0, 0);
    let groups = [
        features.clock.then_some((CLOCK_RULES, report)),
        features.disk.then_some((DISK_RULES, report)),
        features.disk.then_some((CLONE_RULES, refuse)),
        Some((EXEC_RULES, report)),
    ];
    let rules =
        groups.into_iter().flatten().flat_map(|(rules, action)| rules.iter().map(move |rule| (rule, action)));
    for ((number, conditions), action) in rules {
        let mut rest = 2 * conditions.len() + 1;
        code.extend([load(NUMBER), skip_unless(libc::BPF_JEQ, *number as u32, rest)]);
        for condition in *conditions {
            let (test, index, value) = match *condition {
                AnyBit(index, bits) => (libc::BPF_JSET, index, bits),
                Equals(index, value) => (libc::BPF_JEQ, index, value),
            };
            rest -= 2;
            code.extend([load(ARGUMENTS + 8 * index), skip_unless(test, value as u32, rest)]);
        }
        code.push(action);
    }
    code.push(instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0));
    code
}

/// Installs the filter in the calling thread, and returns the descriptor that receives its calls.
fn install(code: &[sock_filter]) -> nix::Result<OwnedFd> {
    prctl::set_no_new_privs()?;
    let program = libc::sock_fprog { len: code.len() as u16, filter: code.as_ptr().cast_mut() };
    // Without the second flag, any signal would interrupt a delayed sync.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    // SAFETY: `program` points to `len` instructions, which the kernel only reads.
    let fd = Errno::result(unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    })?;
    // SAFETY: The call has returned a new descriptor, which nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

fn send_descriptor(stream: &UnixStream, fd: &OwnedFd, label: &[u8]) -> nix::Result<()> {
    let mut part = libc::iovec { iov_base: label.as_ptr().cast_mut().cast(), iov_len: label.len() };
    let mut control = [0_u64; 3];
    // SAFETY: A zeroed `msghdr` is valid. `control` is aligned for a `cmsghdr`, and has room for it and one
    // descriptor. All buffers outlive the call.
    let sent = unsafe {
        let mut message: libc::msghdr = std::mem::zeroed();
        message.msg_iov = &raw mut part;
        message.msg_iovlen = 1;
        message.msg_control = control.as_mut_ptr().cast();
        message.msg_controllen = size_of_val(&control) as _;
        let header = libc::CMSG_FIRSTHDR(&raw const message);
        (*header).cmsg_len = libc::CMSG_LEN(4) as _;
        (*header).cmsg_level = libc::SOL_SOCKET;
        (*header).cmsg_type = libc::SCM_RIGHTS;
        libc::CMSG_DATA(header).cast::<[u8; 4]>().write(fd.as_raw_fd().to_ne_bytes());
        libc::sendmsg(stream.as_raw_fd(), &raw const message, libc::MSG_NOSIGNAL)
    };
    Errno::result(sent).map(drop)
}

/// Has the kernel kill this process after `limit`. An exec deletes the timer.
fn kill_unless_executed(limit: Duration) -> nix::Result<()> {
    let kill = SigEvent::new(SigevNotify::SigevSignal { signal: Signal::SIGKILL, si_value: 0 });
    let mut timer = std::mem::ManuallyDrop::new(Timer::new(ClockId::CLOCK_MONOTONIC, kill)?);
    timer.set(Expiration::OneShot(limit.into()), TimerSetTimeFlags::empty())
}

pub fn install_before_exec(
    command: &mut Command,
    features: Features,
    label: Vec<u8>,
    start_limit: Option<Duration>,
    listener: UnixStream,
) {
    let code = program(features);
    let hook = move || {
        // A change of user clears this flag until the exec, which would keep the listener from tracing it.
        prctl::set_dumpable(true)?;
        start_limit.map_or(Ok(()), kill_unless_executed)?;
        Ok(send_descriptor(&listener, &install(&code)?, &label)?)
    };
    // SAFETY: The hook only makes system calls. It neither allocates nor locks.
    unsafe { command.pre_exec(hook) };
}

/// Checks that the kernel accepts the filter in this process.
pub fn check_kernel() -> Result<(), Unsupported> {
    // A filter belongs to its thread, so it disappears with this one.
    match thread::spawn(|| install(&program(Features::default()))).join() {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(Errno::EINVAL | Errno::ENOSYS)) => Err(Unsupported::OldKernel),
        Ok(Err(Errno::EBUSY)) => Err(Unsupported::AnotherListener),
        Ok(Err(error)) => Err(Unsupported::Seccomp(error.into())),
        Err(_) => Err(Unsupported::Seccomp(io::Error::other("the probe panicked"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_leaves_no_filter_and_recognizes_another_listener() {
        let test = || {
            check_kernel().unwrap();
            let _listener = install(&program(Features::default())).unwrap();
            assert!(matches!(check_kernel(), Err(Unsupported::AnotherListener)));
        };
        thread::spawn(test).join().unwrap();
    }
}
