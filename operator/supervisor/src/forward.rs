//! Forwards loopback ports of this machine to the nodes' API and HTTP ports, whose addresses exist only
//! inside the testnet's own network.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use netsplit_backend::Backend;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
};

/// The maximum number of concurrent connections to one port. Further connections wait in the listener's
/// backlog.
const MAX_CONNECTIONS: usize = 128;
/// The pause after a failed `accept`, for example when file descriptors run out. It prevents a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Forwards the listener's connections to `port` of `node` until `tasks` is shut down. Returns the listener's
/// address.
pub fn forward(
    tasks: &mut JoinSet<()>,
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    node: String,
    port: u16,
) -> Result<SocketAddr> {
    let address = listener.local_addr().context("cannot determine the loopback port")?;
    tasks.spawn(async move {
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
            match listener.accept().await {
                Ok((client, _)) => {
                    let (backend, node) = (Arc::clone(&backend), node.clone());
                    tokio::spawn(async move {
                        if let Err(error) = proxy(&*backend, &node, port, client).await {
                            tracing::debug!(%error, node, port, "a forwarded connection ended");
                        }
                        drop(slot);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept on a forwarded port");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    });
    Ok(address)
}

async fn proxy(backend: &dyn Backend, node: &str, port: u16, mut client: TcpStream) -> Result<()> {
    client.set_nodelay(true)?;
    let mut node = backend.connect(node, port).await?;
    tokio::io::copy_bidirectional(&mut client, &mut node).await?;
    Ok(())
}
