//! Checks whether UDP passes between two pods on a testnet's ports. One pod sends packets, and the other
//! echoes them.
//!
//! `netsplit doctor` runs the two pods on different machines, and reads the end of the sending pod's log.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures::future::try_join_all;
use netsplit_links::{Family, PeerPorts, shape::LARGEST_PROBE};
use tokio::{net::UdpSocket, time::timeout};

/// The subcommand of `netsplit` that must call [`serve`], or [`ask`] if it has an address.
pub const COMMAND: &str = "pod-echo";
/// The prefix of the error that [`ask`] returns if ports are blocked.
pub const BLOCKED: &str = "no answer on UDP ";
/// The time after which the echoing pod exits by itself, in case `doctor` is killed.
pub const LIFE: Duration = Duration::from_mins(2);

/// The test packet. With its IPv6 and UDP headers, it is as long as the largest probe of a link.
const PACKET: [u8; LARGEST_PROBE as usize - 48] = [b'n'; _];
const ASK_EVERY: Duration = Duration::from_millis(100);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, thiserror::Error)]
pub enum EchoError {
    #[error("{BLOCKED}{}", list(.0))]
    Blocked(Vec<u16>),
    #[error("cannot use a UDP socket")]
    Socket(#[from] io::Error),
}

/// Returns the UDP ports that a testnet's pods use between them: the discovery port and the probe ports.
pub fn ports() -> [u16; 4] {
    let PeerPorts { peer, probe, control, timed, .. } = PeerPorts::default();
    [peer, probe, control, timed]
}

/// Formats ports as a comma-separated list for a message.
pub fn list(ports: &[u16]) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

/// Echoes on all [`ports`] of this address, for [`LIFE`].
pub async fn serve(address: IpAddr) -> Result<(), EchoError> {
    let echo = |port| async move { echo(UdpSocket::bind((address, port)).await?).await };
    if let Ok(ended) = timeout(LIFE, try_join_all(ports().map(echo))).await {
        ended?;
    }
    Ok(())
}

async fn echo(socket: UdpSocket) -> io::Result<()> {
    let mut packet = PACKET;
    loop {
        let (length, sender) = socket.recv_from(&mut packet).await?;
        if packet[..length] == PACKET {
            socket.send_to(&PACKET, sender).await?;
        }
    }
}

/// Tests all [`ports`] of the pod at this address. The error lists the ports on which it does not answer.
pub async fn ask(address: IpAddr) -> Result<(), EchoError> {
    ask_on(address, &ports(), ANSWER_TIMEOUT).await
}

async fn ask_on(address: IpAddr, ports: &[u16], patience: Duration) -> Result<(), EchoError> {
    let blocked = |port: u16| async move {
        match timeout(patience, until_answered(SocketAddr::new(address, port))).await {
            Ok(answered) => answered.map(|()| None),
            Err(_) => Ok(Some(port)),
        }
    };
    let blocked: Vec<u16> =
        try_join_all(ports.iter().copied().map(blocked)).await?.into_iter().flatten().collect();
    if blocked.is_empty() { Ok(()) } else { Err(EchoError::Blocked(blocked)) }
}

async fn until_answered(peer: SocketAddr) -> io::Result<()> {
    // The socket is not connected, so an ICMP error counts as no answer rather than as a failure.
    let socket = UdpSocket::bind((Family::anywhere([Family::of(peer.ip())]), 0)).await?;
    let mut packet = PACKET;
    loop {
        socket.send_to(&PACKET, peer).await?;
        if let Ok(received) = timeout(ASK_EVERY, socket.recv_from(&mut packet)).await
            && received?.1 == peer
        {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn only_the_ports_without_an_answer_are_named() {
        let here = IpAddr::from(Ipv4Addr::LOCALHOST);
        let open = UdpSocket::bind((here, 0)).await.unwrap();
        let silent = UdpSocket::bind((here, 0)).await.unwrap();
        let ports = [&open, &silent].map(|socket| socket.local_addr().unwrap().port());
        tokio::spawn(echo(open));
        ask_on(here, &ports[..1], Duration::from_secs(30)).await.unwrap();
        let error = ask_on(here, &ports[1..], ASK_EVERY).await.unwrap_err();
        assert_eq!(error.to_string(), format!("no answer on UDP {}", ports[1]));
    }
}
