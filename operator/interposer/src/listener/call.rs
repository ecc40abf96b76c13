//! A system call that waits for the listener's reply.
#![allow(unsafe_code, reason = "nix does not wrap the ioctls of seccomp")]

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::{errno::Errno, libc};

use super::filter::{ARCH_X86_64, X32_BIT};
use crate::protocol::Role;

/// The maximum number of syncs, and of waits, that can be delayed at once.
pub const MAX_HELD: usize = 4096;

/// Numbers the attached commands in the order of their start.
pub type MemberId = u64;

#[derive(Clone, Copy)]
pub enum Reply {
    /// The kernel executes the call.
    Continue,
    /// The call returns this value without being executed.
    Return(i64),
    Fail(i32),
}

#[derive(Clone)]
pub struct Call {
    filter: Arc<OwnedFd>,
    id: u64,
    arch: u32,
    pub role: Role,
    pub member: MemberId,
    /// Whether the thread has another root folder than the listener, as in an image on one machine.
    pub has_own_root: bool,
    pub thread: u32,
    pub number: i64,
    pub args: [u64; 6],
    /// The address of the instruction that has made the call.
    pub address: u64,
}

impl Call {
    /// Takes a call from a readable filter. Returns `None` if a signal has withdrawn the call.
    pub fn receive(filter: &Arc<OwnedFd>, role: Role, member: MemberId) -> io::Result<Option<Self>> {
        let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut raw = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: This request fills in one `seccomp_notif`.
        match Errno::result(unsafe {
            libc::ioctl(filter.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut raw)
        }) {
            Ok(_) => Ok(Some(Self {
                filter: Arc::clone(filter),
                id: raw.id,
                arch: raw.data.arch,
                role,
                member,
                has_own_root: false,
                thread: raw.pid,
                number: raw.data.nr.into(),
                args: raw.data.args,
                address: raw.data.instruction_pointer,
            })),
            Err(Errno::ENOENT | Errno::EINTR) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub fn reply(&self, reply: Reply) -> io::Result<()> {
        let (val, error, flags) = match reply {
            Reply::Continue => (0, 0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Reply::Return(value) => (value, 0, 0),
            Reply::Fail(errno) => (0, -errno, 0),
        };
        let raw = libc::seccomp_notif_resp { id: self.id, val, error, flags };
        // SAFETY: This request reads one `seccomp_notif_resp`.
        match Errno::result(unsafe {
            libc::ioctl(self.filter.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw const raw)
        }) {
            // ENOENT means that the thread was killed.
            Ok(_) | Err(Errno::ENOENT) => Ok(()),
            Err(Errno::EINTR) => self.reply(reply),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes the call return a new descriptor of `file`.
    pub fn reply_with_file(&self, file: &File) -> io::Result<()> {
        let raw = libc::seccomp_notif_addfd {
            id: self.id,
            flags: libc::SECCOMP_ADDFD_FLAG_SEND as u32,
            srcfd: file.as_raw_fd() as u32,
            newfd: 0,
            newfd_flags: libc::O_CLOEXEC as u32,
        };
        // SAFETY: This request reads one `seccomp_notif_addfd`.
        match Errno::result(unsafe {
            libc::ioctl(self.filter.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ADDFD, &raw const raw)
        }) {
            Ok(_) => Ok(()),
            Err(error) => self.reply(Reply::Fail(error as i32)),
        }
    }

    /// Returns whether the thread still waits for the reply, in which case its id has not been reused.
    pub fn is_waiting(&self) -> bool {
        // SAFETY: This request reads one `u64`.
        let result = unsafe {
            libc::ioctl(self.filter.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &raw const self.id)
        };
        Errno::result(result) != Err(Errno::ENOENT)
    }

    /// Fails if the listener cannot interpret the call.
    pub fn check_readable(&self) -> io::Result<()> {
        if self.arch != ARCH_X86_64 || (self.number > 0 && self.number as u32 & X32_BIT != 0) {
            return Err(io::Error::other("it makes 32-bit system calls"));
        }
        if self.thread == 0 {
            return Err(io::Error::other("it is outside of the listener's PID namespace"));
        }
        Ok(())
    }

    /// Returns true only if the kernel has certainly finished a call that was continued.
    pub fn has_returned(&self) -> bool {
        match fs::read_to_string(self.proc("syscall")) {
            // The file says "running" unless the thread is blocked.
            Ok(text) => text
                .split(' ')
                .next()
                .and_then(|word| word.parse::<i64>().ok())
                .is_some_and(|number| number != self.number),
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// Returns whether the waiting thread is in state D, which it enters when a signal arrives.
    pub fn seems_signalled(&self) -> bool {
        fs::read(self.proc("stat")).is_ok_and(|stat| {
            stat.rsplit(|byte| *byte == b')').next().is_some_and(|rest| rest.starts_with(b" D"))
        })
    }

    /// Returns whether a folder is the thread's root.
    pub fn is_root(&self, folder: &Path) -> io::Result<bool> {
        let (root, folder) = (fs::metadata(self.proc("root"))?, fs::metadata(folder)?);
        Ok((root.dev(), root.ino()) == (folder.dev(), folder.ino()))
    }

    pub fn proc(&self, entry: impl std::fmt::Display) -> PathBuf {
        format!("/proc/{}/{entry}", self.thread).into()
    }

    pub fn memory(&self) -> io::Result<Memory> {
        Memory::open(self.thread)
    }
}

/// The memory of a process. Some container runtimes refuse `process_vm_readv`, so this uses `/proc`.
pub struct Memory(pub File);

impl Memory {
    pub fn open(thread: u32) -> io::Result<Self> {
        File::options().read(true).write(true).open(format!("/proc/{thread}/mem")).map(Self)
    }

    pub fn read<const N: usize>(&self, address: u64) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact_at(&mut bytes, address).map_err(|_| Errno::EFAULT)?;
        Ok(bytes)
    }

    /// Reads an element of the array of 64-bit words at `address`.
    pub fn word(&self, address: u64, index: u64) -> io::Result<u64> {
        self.read(address.wrapping_add(8 * index)).map(u64::from_ne_bytes)
    }

    pub fn path(&self, address: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; libc::PATH_MAX as usize];
        let count = self.0.read_at(&mut bytes, address).map_err(|_| Errno::EFAULT)?;
        let length = bytes[..count].iter().position(|byte| *byte == 0).ok_or(Errno::EFAULT)?;
        bytes.truncate(length);
        Ok(bytes)
    }
}

/// Returns the addresses in a line of `/proc/PID/maps`.
pub fn mapped_range(line: &str) -> Option<std::ops::Range<u64>> {
    let (start, end) = line.split(' ').next()?.split_once('-')?;
    Some(u64::from_str_radix(start, 16).ok()?..u64::from_str_radix(end, 16).ok()?)
}
