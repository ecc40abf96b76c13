//! `GET /startup`: whether the node may start. A negative answer is delayed, so that the node starts as soon
//! as it may and not only at the kubelet's next probe.
//!
//! `POST /leader`: its sender leads. Anyone can say so, and that is harmless: the agent checks the certificate at
//! that address as at any other, and goes on to those of the operator's name.

use std::{
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::timeout,
};

use super::PodAgentError;

/// The whole request with which a leader announces itself. It gets no answer.
pub(in super::super) const LEADER_REQUEST: &[u8] = b"POST /leader HTTP/1.0\r\n\r\n";
/// Less than the kubelet's timeout.
const HELD_BACK: Duration = Duration::from_secs(8);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for `GET /startup` and a kubelet's headers.
const MAX_REQUEST: usize = 4096;
const MAX_CONNECTIONS: usize = 8;

/// Listens, and returns the future that serves, which ends only with an error.
pub(super) async fn serve(
    address: SocketAddr,
    readiness: watch::Receiver<bool>,
    leader: watch::Sender<Option<IpAddr>>,
) -> Result<impl Future<Output = PodAgentError>, PodAgentError> {
    let failed = move |source| PodAgentError::Startup { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    Ok(async move {
        let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => return failed(error),
            };
            // A kubelet opens fewer connections: the excess is dropped.
            let Ok(permit) = Arc::clone(&room).try_acquire_owned() else { continue };
            let readiness = readiness.clone();
            let leader = leader.clone();
            tokio::spawn(async move {
                if let Err(error) = answer(stream, readiness, &leader).await {
                    tracing::debug!(%error, "a startup probe failed");
                }
                drop(permit);
            });
        }
    })
}

async fn answer(
    mut stream: TcpStream,
    mut readiness: watch::Receiver<bool>,
    leader: &watch::Sender<Option<IpAddr>>,
) -> io::Result<()> {
    let mut request = Vec::new();
    let whole = async {
        while !request.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
            if request.len() > MAX_REQUEST || stream.read_buf(&mut request).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::InvalidData));
            }
        }
        Ok(())
    };
    timeout(REQUEST_TIMEOUT, whole).await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    if request == LEADER_REQUEST {
        leader.send_replace(Some(stream.peer_addr()?.ip().to_canonical()));
        return Ok(());
    }
    let ready = timeout(HELD_BACK, readiness.wait_for(|ready| *ready)).await.is_ok_and(|ready| ready.is_ok());
    let (status, body) = if ready {
        ("200 OK", "the node may start\n")
    } else {
        ("503 Service Unavailable", "no link table yet: the node must wait\n")
    };
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-type: text/plain\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[tokio::test]
    async fn only_the_leaders_request_names_its_sender() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let (_ready, readiness) = watch::channel(true);
        let (announced, leader) = watch::channel(None);
        let probe = b"GET /startup HTTP/1.1\r\n\r\n".as_slice();
        for (request, expected) in [(probe, None), (LEADER_REQUEST, Some(IpAddr::from(Ipv4Addr::LOCALHOST)))]
        {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            client.write_all(request).await.unwrap();
            answer(listener.accept().await.unwrap().0, readiness.clone(), &announced).await.unwrap();
            assert_eq!(*leader.borrow(), expected);
        }
    }
}
