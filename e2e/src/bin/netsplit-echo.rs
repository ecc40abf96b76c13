//! `netsplit-echo ADDRESS` pings an address five times and prints the shortest round trip in milliseconds. It
//! takes the shortest because a busy machine can only make pings slower.
//!
//! It replaces `ping`, which is not installed on every machine.

use std::{
    env,
    net::{IpAddr, SocketAddr},
    os::fd::{AsRawFd as _, OwnedFd},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use nix::sys::{
    socket::{
        AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, connect, recv, send,
        setsockopt, socket, sockopt,
    },
    time::TimeVal,
};

const TIMES: u16 = 5;
const PATIENCE: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    match run() {
        Ok(took) => {
            println!("{:.3}", took.as_secs_f64() * 1_000.0);
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("netsplit-echo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<Duration> {
    let address: IpAddr = env::args().nth(1).context("an address is missing")?.parse()?;
    let (family, protocol) = match address {
        IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp),
        IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6),
    };
    let socket = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol).context("no raw socket")?;
    connect(socket.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(address, 0)))?;
    setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(PATIENCE.as_secs() as i64, 0))?;
    let all = (1..=TIMES).map(|number| echo(&socket, address, number)).collect::<Result<Vec<_>>>()?;
    all.into_iter().min().context("nothing was sent")
}

fn echo(socket: &OwnedFd, address: IpAddr, number: u16) -> Result<Duration> {
    // With IPv4, a raw socket also returns the IP header, and the caller has to compute the checksum. That is
    // the complement of the sum of the two words that are not zero.
    let (request, reply, header) = if address.is_ipv4() { (8_u8, 0_u8, 20) } else { (128, 129, 0) };
    let [high, low] = number.to_be_bytes();
    let [check_high, check_low] = (!((u16::from(request) << 8) + number)).to_be_bytes();
    let check = if address.is_ipv4() { [check_high, check_low] } else { [0, 0] };
    let sent = Instant::now();
    send(socket.as_raw_fd(), &[request, 0, check[0], check[1], 0, 0, high, low], MsgFlags::empty())?;
    loop {
        let mut packet = [0; 256];
        let length = recv(socket.as_raw_fd(), &mut packet, MsgFlags::empty()).context("no answer")?;
        let came = packet[..length].get(header..).unwrap_or_default();
        if came.first() == Some(&reply) && came.get(6..8) == Some(&[high, low]) {
            return Ok(sent.elapsed());
        }
        ensure!(sent.elapsed() < PATIENCE, "no answer");
    }
}
