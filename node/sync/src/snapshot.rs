//! Fetches a snapshot while the node is far behind. Value sync continues at the same time, and may catch up
//! first.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use netsplit_bft::PeerId;
use netsplit_chain::{Chain, InvalidSnapshot};
use netsplit_core::{CertifiedHeader, CommitError, Height};
use netsplit_store::RocksStore;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::Client;
use crate::server::SNAPSHOT_LIFE;
use crate::wire::{Answer, CHUNK_BYTES, MAX_SNAPSHOT_BYTES, Question};
use netsplit_node_runtime::engine::EngineHandle;

const CHUNKS_AT_A_TIME: usize = 4;
const RETRY: Duration = Duration::from_millis(250);

/// Fetches and restores a snapshot whenever the node is more than `max_lag` blocks behind. Returns when the
/// engine stops.
pub async fn keep_up(
    max_lag: u64,
    chain: Arc<Chain<RocksStore>>,
    client: Arc<Client>,
    mut engine: EngineHandle,
) -> anyhow::Result<()> {
    // Each peer gets a turn before any gets a second.
    let mut untried = Vec::new();
    while engine.lag.wait_for(|lag| *lag > max_lag).await.is_ok() {
        if untried.is_empty() {
            untried = client.servers();
        }
        if let Some(peer) = untried.pop()
            && let Ok(Some((bytes, next))) =
                timeout(SNAPSHOT_LIFE, fetch(&client, peer, chain.height())).await
        {
            let chain = chain.clone();
            match tokio::task::spawn_blocking(move || chain.check_snapshot(&bytes, &next)).await? {
                Ok(snapshot) => engine.restore(snapshot).await,
                // Do not ban the peer, because an honest one can also send a snapshot whose validators this
                // node does not know.
                Err(error @ InvalidSnapshot::Commit(CommitError::Strangers(_))) => {
                    warn!(%error, "cannot use a snapshot");
                    sleep(40 * RETRY).await;
                }
                Err(error) => client.blame(&peer, "snapshot", &error),
            }
        }
        sleep(RETRY).await;
    }
    Ok(())
}

/// Fetches from `peer` a snapshot above the height `own`, together with the header that follows it.
async fn fetch(client: &Client, peer: PeerId, own: Height) -> Option<(Vec<u8>, CertifiedHeader)> {
    let Answer::Snapshot { height, chunks } = client.ask(peer, Question::Snapshot).await? else {
        return None;
    };
    if height <= own + 1 || chunks as usize > MAX_SNAPSHOT_BYTES / CHUNK_BYTES {
        return None;
    }
    info!(%peer, height, chunks, "fetching a snapshot");
    let mut answers = stream::iter(0..chunks)
        .map(|index| client.ask(peer, Question::Chunk { height, index }))
        .buffered(CHUNKS_AT_A_TIME);
    let mut bytes = Vec::new();
    while let Some(answer) = answers.next().await {
        let Answer::Chunk(chunk) = answer? else { return None };
        bytes.extend(chunk);
    }
    let from = height.checked_add(1)?;
    loop {
        if let Answer::Headers(headers) = client.ask(peer, Question::Headers { from }).await? {
            return Some((bytes, headers.into_iter().find(|next| next.header.height == from)?));
        }
        sleep(RETRY).await;
    }
}
