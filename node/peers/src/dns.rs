//! A DNS seed for environments in which no cluster provides one: a server for a single name, and the client
//! that queries it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE, header_buffer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;
use tracing::debug;

/// The maximum size of a DNS message without extensions (RFC 1035).
const MAX_BYTES: usize = 512;
/// The maximum number of addresses in an answer. This many fit into a message together with the longest name.
const MAX_ADDRESSES: usize = 8;
const TTL_SECONDS: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Server {
    socket: UdpSocket,
    name: String,
}

impl Server {
    pub(crate) async fn bind(address: SocketAddr, name: &str) -> anyhow::Result<Self> {
        let socket = UdpSocket::bind(address)
            .await
            .with_context(|| format!("cannot listen for DNS on UDP {address}"))?;
        Ok(Self { socket, name: name.trim_end_matches('.').to_owned() })
    }

    /// Answers the next query. `addresses` is called with the maximum number of addresses to return. This
    /// method is cancel safe.
    pub(crate) async fn serve_one(&self, addresses: impl FnOnce(usize) -> Vec<IpAddr>) -> io::Result<()> {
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

/// Queries `server` for the addresses of `name` that are in the server's own address family.
pub(crate) async fn ask(server: SocketAddr, name: &str) -> io::Result<Vec<IpAddr>> {
    let kind = if server.is_ipv4() { TYPE::A } else { TYPE::AAAA };
    let mut query = Packet::new_query(rand::random());
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(
        Name::new(name).map_err(io::Error::other)?,
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    let bytes = whole_answer(server, &query.build_bytes_vec().map_err(io::Error::other)?).await?;
    let reply = Packet::parse(&bytes).map_err(io::Error::other)?;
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

/// Sends a query over UDP, and returns the answer. If the answer was truncated, it is ignored and the query
/// is repeated over TCP (RFC 2181, section 9).
async fn whole_answer(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let answer = timeout(TIMEOUT, over_udp(server, query)).await??;
    // Parse only the header, because the answer may be truncated in the middle of a record.
    if !header_buffer::has_flags(&answer, PacketFlag::TRUNCATION).map_err(io::Error::other)? {
        return Ok(answer);
    }
    let again = timeout(TIMEOUT, over_tcp(server, query)).await.unwrap_or_else(|late| Err(late.into()));
    again.map_err(|error| {
        io::Error::new(error.kind(), format!("the answer over UDP was cut off, and TCP gave none: {error}"))
    })
}

async fn over_udp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let socket = socket_to(server).await?;
    socket.send(query).await?;
    let mut answer = vec![0; MAX_BYTES];
    let length = socket.recv(&mut answer).await?;
    answer.truncate(length);
    Ok(answer)
}

/// Sends a query over TCP, where each message is preceded by its length in two bytes (RFC 1035, section
/// 4.2.2).
async fn over_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let mut answer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

/// Returns a UDP socket that is connected to `other`. Connecting sends nothing, and only chooses the route.
pub(crate) async fn socket_to(other: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(other).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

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

    /// Binds a UDP server and a TCP socket to the same port. The TCP socket refuses connections until it
    /// listens.
    async fn on_one_port() -> (Server, TcpSocket) {
        loop {
            let server = Server::bind(([127, 0, 0, 1], 0).into(), "seed.test").await.unwrap();
            let tcp = TcpSocket::new_v4().unwrap();
            match tcp.bind(server.socket.local_addr().unwrap()) {
                Ok(()) => return (server, tcp),
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::AddrInUse),
            }
        }
    }

    /// Answers the next query with only the first `kept` bytes of the answer, and sets the truncation flag.
    async fn cut_off(server: &Server, known: &[IpAddr], kept: usize) {
        let mut query = [0; MAX_BYTES];
        let (length, from) = server.socket.recv_from(&mut query).await.unwrap();
        let whole = server.answer(&query[..length], |_| known.to_vec()).unwrap();
        let mut answer = Packet::parse(&whole).unwrap();
        answer.set_flags(PacketFlag::TRUNCATION);
        let mut answer = answer.build_bytes_vec_compressed().unwrap();
        answer.truncate(kept);
        server.socket.send_to(&answer, from).await.unwrap();
    }

    #[tokio::test]
    async fn an_answer_that_was_cut_off_is_asked_for_again_over_tcp() {
        let (server, tcp) = on_one_port().await;
        let address = server.socket.local_addr().unwrap();
        let known: Vec<_> = (0..100).map(|last| IpAddr::from([10, 0, 0, last])).collect();

        let (asked, ()) = tokio::join!(ask(address, "seed.test"), cut_off(&server, &[], MAX_BYTES));
        assert!(asked.unwrap_err().to_string().contains("was cut off, and TCP gave none"));
        let (asked, ()) = tokio::join!(ask(address, "seed.test"), cut_off(&server, &[], 3));
        assert!(asked.is_err(), "three bytes are no header");

        let listener = tcp.listen(1).unwrap();
        let serve = async {
            cut_off(&server, &known, MAX_BYTES).await;
            let mut stream = listener.accept().await.unwrap().0;
            let mut query = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut query).await.unwrap();
            let answer = server.answer(&query, |_| known.clone()).unwrap();
            stream.write_u16(answer.len() as u16).await.unwrap();
            stream.write_all(&answer).await.unwrap();
        };
        let both = async { tokio::join!(ask(address, "seed.test"), serve) };
        assert_eq!(timeout(30 * TIMEOUT, both).await.unwrap().0.unwrap(), known);
    }
}
