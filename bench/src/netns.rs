//! Runs code in the network namespace of another process, and receives datagrams with kernel timestamps.

use std::{
    fs::File,
    io::IoSliceMut,
    net::{SocketAddr, UdpSocket},
    os::fd::AsRawFd as _,
    thread,
};

use anyhow::{Context as _, Result, anyhow};
use nix::{
    sched::{CloneFlags, setns},
    sys::{
        socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt},
        time::TimeSpec,
    },
    time::{ClockId, clock_gettime},
};

/// Runs `work` in the network namespace of a process, on a thread of its own.
pub fn run_in_namespace<T: Send + 'static>(
    pid: u32,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let thread = thread::spawn(move || {
        let path = format!("/proc/{pid}/ns/net");
        let namespace = File::open(&path).with_context(|| format!("cannot open {path}"))?;
        setns(namespace, CloneFlags::CLONE_NEWNET).with_context(|| format!("cannot enter {path}"))?;
        work()
    });
    thread.join().map_err(|_| anyhow!("a thread in another network panicked"))?
}

/// Opens a non-blocking socket in the network namespace of a process. The socket timestamps the datagrams
/// that it receives.
pub fn udp_at(pid: u32, address: SocketAddr) -> Result<UdpSocket> {
    run_in_namespace(pid, move || {
        let socket = UdpSocket::bind(address).with_context(|| format!("cannot listen at {address}"))?;
        socket.set_nonblocking(true)?;
        setsockopt(&socket, sockopt::ReceiveTimestampns, &true)?;
        Ok(socket)
    })
}

/// Returns the next datagram and the time at which the kernel received it, in Unix nanoseconds. Returns
/// `None` if no datagram is waiting.
pub fn receive<const N: usize>(socket: &UdpSocket) -> Option<([u8; N], u64)> {
    let mut buffer = [0; N];
    let mut slices = [IoSliceMut::new(&mut buffer)];
    let mut space = nix::cmsg_space!(TimeSpec);
    let came = {
        let flags = MsgFlags::MSG_DONTWAIT;
        let message = recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut space), flags).ok()?;
        message.cmsgs().ok()?.find_map(|control| match control {
            ControlMessageOwned::ScmTimestampns(time) => Some(nanoseconds(time)),
            _ => None,
        })?
    };
    Some((buffer, came))
}

/// Returns the current time in Unix nanoseconds, from the clock that timestamps the datagrams.
pub fn now_ns() -> Result<u64> {
    Ok(nanoseconds(clock_gettime(ClockId::CLOCK_REALTIME)?))
}

fn nanoseconds(time: TimeSpec) -> u64 {
    time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64
}
