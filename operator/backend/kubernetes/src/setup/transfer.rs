//! Carries a ceremony's result from its pod to the operator.
//!
//! The pod sends one message on each connection: a length, a nonce, and the result under XChaCha20-Poly1305.
//! Only the pod and the operator have the key, so no other pod can read the result or supply another one.

use std::{io, net::SocketAddr, time::Duration};

use chacha20poly1305::{AeadInOut as _, KeyInit as _, XChaCha20Poly1305};
use futures::TryStreamExt as _;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::{Mutex, MutexGuard},
    time::timeout,
};
use tokio_stream::wrappers::TcpListenerStream;

pub(super) type Key = [u8; 32];

const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
const MAX_CONNECTIONS: usize = 16;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(1);

/// Encrypts the result, and returns the whole message.
pub(super) fn seal(key: &Key, mut result: Vec<u8>) -> io::Result<Vec<u8>> {
    let nonce: [u8; NONCE_BYTES] = rand::random();
    let header = [&(result.len() as u64).to_be_bytes()[..], &nonce].concat();
    XChaCha20Poly1305::new(key.into())
        .encrypt_in_place(&nonce.into(), &[], &mut result)
        .map_err(|_| io::Error::other("the result cannot be encrypted"))?;
    result.splice(..0, header);
    Ok(result)
}

/// Offers a [sealed](seal) message until the future is dropped.
pub(super) async fn offer(listener: TcpListener, message: Vec<u8>) -> io::Result<()> {
    let message = message.as_slice();
    let send = |mut stream: TcpStream| async move {
        // The kubelet's probes close their connections at once, and the operator tries again.
        let sent = timeout(TRANSFER_TIMEOUT, stream.write_all(message)).await;
        tracing::debug!(?sent, "offered the result");
        Ok(())
    };
    TcpListenerStream::new(listener).try_for_each_concurrent(MAX_CONNECTIONS, send).await
}

/// Fetches the result. `memory` is locked only once the pod has answered, so that an unreachable pod does not
/// delay other testnets.
pub(super) async fn fetch<'a>(
    address: SocketAddr,
    key: &Key,
    max_bytes: usize,
    memory: &'a Mutex<()>,
) -> io::Result<(Vec<u8>, MutexGuard<'a, ()>)> {
    let mut stream = timeout(ANSWER_TIMEOUT, TcpStream::connect(address)).await??;
    let length = timeout(ANSWER_TIMEOUT, stream.read_u64()).await??;
    if length > max_bytes as u64 {
        return Err(io::Error::other(format!("it has more than {max_bytes} bytes")));
    }
    let mut nonce = [0; NONCE_BYTES];
    timeout(ANSWER_TIMEOUT, stream.read_exact(&mut nonce)).await??;
    let lock = memory.lock().await;
    let mut result = vec![0; length as usize + TAG_BYTES];
    timeout(TRANSFER_TIMEOUT, stream.read_exact(&mut result)).await??;
    let cipher = XChaCha20Poly1305::new(key.into());
    // A large result can take seconds, and the leader's Lease has to be renewed in the meantime.
    let decrypt = move || cipher.decrypt_in_place(&nonce.into(), &[], &mut result).map(|()| result);
    let result = tokio::task::spawn_blocking(decrypt).await?;
    let result = result.map_err(|_| io::Error::other("it is not encrypted with the pod's key"))?;
    Ok((result, lock))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_result_is_fetched_only_with_its_key_and_within_the_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(offer(listener, seal(&[1; 32], b"genesis".to_vec()).unwrap()));
        let memory = Mutex::new(());
        let mut sent = Vec::new();
        TcpStream::connect(address).await.unwrap().read_to_end(&mut sent).await.unwrap();
        assert!(!sent.is_empty() && !String::from_utf8_lossy(&sent).contains("genesis"));
        assert!(fetch(address, &[2; 32], 7, &memory).await.unwrap_err().to_string().contains("key"));
        assert!(fetch(address, &[1; 32], 6, &memory).await.unwrap_err().to_string().contains("more than 6"));
        assert_eq!(fetch(address, &[1; 32], 7, &memory).await.unwrap().0, b"genesis");
    }
}
