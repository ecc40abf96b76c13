//! The client for a supervisor's control socket.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};
use hyper_util::rt::TokioIo;
use netsplit_host::paths::TestnetDir;
use netsplit_proto::control::{GetTestnetRequest, Testnet as State, control_client::ControlClient};
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};

pub type Client = ControlClient<Channel>;

/// How long to wait for a response from a supervisor that accepts connections. Unless it hangs, it responds
/// within microseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a supervisor's socket. Fails immediately if no supervisor is listening.
pub async fn connect(socket: &Path) -> Result<Client> {
    let path = socket.to_owned();
    // The URI is never resolved: the connector decides where to go.
    let channel = Endpoint::from_static("http://netsplit.control")
        .connect_timeout(ANSWER_TIMEOUT)
        .connect_with_connector(tower::service_fn(move |_: Uri| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        }))
        .await
        .with_context(|| format!("cannot reach {}", socket.display()))?;
    Ok(ControlClient::new(channel))
}

/// Returns a client and the testnet's state, if a supervisor responds in `dir`.
pub async fn running(dir: &TestnetDir) -> Option<(Client, State)> {
    let mut client = connect(&dir.control_socket()).await.ok()?;
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.get_testnet(GetTestnetRequest {})).await;
    let state = answer.ok()?.ok()?.into_inner();
    Some((client, state))
}

/// Returns a connector for one of the supervisor's loopback ports.
pub fn loopback(address: String) -> netsplit_chain_api::Connector {
    std::sync::Arc::new(move || {
        let connecting = tokio::net::TcpStream::connect(address.clone());
        Box::pin(async {
            let stream = connecting.await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as _)
        })
    })
}
