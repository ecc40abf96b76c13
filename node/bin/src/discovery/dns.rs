//! A DNS seed where no cluster provides one: a server for one name, and the query for it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE};
use tokio::net::UdpSocket;
use tracing::debug;

/// The limit of a message without extensions (RFC 1035).
const MAX_BYTES: usize = 512;
/// So many fit beside the longest name.
const MAX_ADDRESSES: usize = 8;
const TTL_SECONDS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Server {
    socket: UdpSocket,
    name: String,
}

impl Server {
    pub(super) async fn bind(address: SocketAddr, name: &str) -> anyhow::Result<Self> {
        let socket = UdpSocket::bind(address)
            .await
            .with_context(|| format!("cannot listen for DNS on UDP {address}"))?;
        Ok(Self { socket, name: name.trim_end_matches('.').to_owned() })
    }

    /// Answers the next query with up to so many `addresses`. Safe to cancel.
    pub(super) async fn serve_one(&self, addresses: impl FnOnce(usize) -> Vec<IpAddr>) -> io::Result<()> {
        let mut query = [0; MAX_BYTES];
        let (length, from) = self.socket.recv_from(&mut query).await?;
        if let Some(answer) = self.answer(&query[..length], addresses)
            && let Err(error) = self.socket.try_send_to(&answer, from)
        {
            debug!(%from, %error, "DNS answer not sent");
        }
        Ok(())
    }

    fn answer(&self, query: &[u8], addresses: impl FnOnce(usize) -> Vec<IpAddr>) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok().filter(|packet| !packet.has_flags(PacketFlag::RESPONSE))?;
        let [question] = &query.questions[..] else { return None };
        let mut reply = Packet::new_reply(query.id());
        reply.questions.push(question.clone());
        if question.qname.to_string().eq_ignore_ascii_case(&self.name) {
            reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
            let records = addresses(MAX_ADDRESSES).into_iter().map(|address| {
                let data = match address {
                    IpAddr::V4(address) => RData::A(address.into()),
                    IpAddr::V6(address) => RData::AAAA(address.into()),
                };
                ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_SECONDS, data)
            });
            reply.answers.extend(records.filter(|record| record.match_qtype(question.qtype)));
        } else {
            *reply.rcode_mut() = RCODE::Refused;
        }
        reply.build_bytes_vec_compressed().ok()
    }
}

/// The addresses of `name` in the family of `server`.
pub(super) async fn ask(server: SocketAddr, name: &str) -> io::Result<Vec<IpAddr>> {
    let kind = if server.is_ipv4() { TYPE::A } else { TYPE::AAAA };
    let mut query = Packet::new_query(rand::random());
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(
        Name::new(name).map_err(io::Error::other)?,
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    let socket = socket_to(server).await?;
    socket.send(&query.build_bytes_vec().map_err(io::Error::other)?).await?;
    let mut bytes = [0; MAX_BYTES];
    let length = tokio::time::timeout(TIMEOUT, socket.recv(&mut bytes)).await??;
    let reply = Packet::parse(&bytes[..length]).map_err(io::Error::other)?;
    if reply.id() != query.id() {
        return Err(io::Error::other("the server answered another query"));
    }
    if reply.rcode() != RCODE::NoError {
        return Err(io::Error::other(format!("the server answered {:?}", reply.rcode())));
    }
    let address = |record: &ResourceRecord<'_>| match &record.rdata {
        RData::A(data) => Some(Ipv4Addr::from(data.address).into()),
        RData::AAAA(data) => Some(Ipv6Addr::from(data.address).into()),
        _ => None,
    };
    Ok(reply.answers.iter().filter_map(address).collect())
}

/// Connecting sends nothing: it only chooses the route.
pub(super) async fn socket_to(other: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(other).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_seeds_name_is_answered_in_the_family_asked_for() {
        let server = Server::bind(([127, 0, 0, 1], 0).into(), "seed.test.").await.unwrap();
        let known: [IpAddr; 2] = ["10.0.0.1", "fd00::1"].map(|text| text.parse().unwrap());
        let look_up = async |name| {
            tokio::join!(ask(server.socket.local_addr().unwrap(), name), server.serve_one(|_| known.to_vec()))
                .0
        };
        assert_eq!(look_up("SEED.test").await.unwrap(), known[..1]);
        assert!(look_up("other.test").await.unwrap_err().to_string().contains("Refused"));
    }
}
