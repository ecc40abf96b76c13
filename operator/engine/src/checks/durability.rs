//! Reads the final blocks again, and counts how often they contain each transaction that the load saw
//! finalized.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use netsplit_chain_api::{
    BlocksQuery, ChainClient, ClientError, StartAt,
    load::{Final, Kept},
};
use netsplit_plan::experiment::{ChainRead, Found, Recount, Wrong};
use tokio::time::timeout;

use crate::{Session, network};

/// The number of nodes that are read concurrently. Each needs one byte of memory per transaction.
const AT_ONCE: usize = 8;
/// The timeout for the next block, even if the node still has to fetch it.
const BLOCK_LIMIT: Duration = Duration::from_secs(10);

pub(super) async fn recount(session: &Session, kept: Kept) -> Recount {
    let Kept { mut finals, has_overflowed } = kept;
    finals.sort_unstable();
    // Find the heights before deduplicating, so that both blocks of a transaction that was reported twice are
    // read.
    let heights = finals.iter().map(|one| one.height);
    let heights = heights.clone().min().zip(heights.max());
    finals.dedup_by_key(|one| one.id);
    let mut chains = Vec::new();
    if let Some((lowest, highest)) = heights {
        let network = network(&session.backend);
        let read = async |node: usize| {
            // Use a new client, which has no cached blocks.
            let client = session.chain.client(&session.plan.nodes[node].name, &network);
            let found = match count(client.as_ref(), &finals, lowest, highest).await {
                Ok(counts) => found(&finals, &counts),
                Err(found) => found,
            };
            ChainRead { node, found }
        };
        let serving = session.plan.nodes.iter().filter(|node| node.serves_honestly());
        let reads: Vec<_> = serving.map(|node| read(node.index)).collect();
        chains = stream::iter(reads).buffered(AT_ONCE).collect().await;
    }
    Recount { reported: finals.len() as u64, has_overflowed, chains }
}

/// Counts how often each of `finals` occurs in the node's blocks. Reading starts at `lowest`, and ends at the
/// node's last block or at `highest`, whichever is higher.
async fn count(
    client: &dyn ChainClient,
    finals: &[Final],
    lowest: u64,
    highest: u64,
) -> Result<Vec<u8>, Found> {
    let unread = |error: ClientError| match error {
        ClientError::Pruned { .. } => Found::Pruned,
        other => Found::Unread(other.with_causes()),
    };
    let last = client.status().await.map_err(unread)?.final_height.max(highest);
    let query = BlocksQuery { from: StartAt::Height(lowest), transaction_ids: true, state_roots: false };
    let mut blocks = client.blocks(query).await.map_err(unread)?;
    let mut counts = vec![0_u8; finals.len()];
    for height in lowest..=last {
        let block = timeout(BLOCK_LIMIT, blocks.next()).await.ok().flatten();
        let block =
            block.ok_or_else(|| Found::Unread(format!("block {height} did not arrive")))?.map_err(unread)?;
        if block.height != height {
            return Err(Found::Unread(format!(
                "expected block {height}, but received block {}",
                block.height
            )));
        }
        for place in
            block.transaction_ids.iter().filter_map(|id| finals.binary_search_by_key(id, |one| one.id).ok())
        {
            counts[place] = counts[place].saturating_add(1);
        }
    }
    Ok(counts)
}

fn found(finals: &[Final], counts: &[u8]) -> Found {
    let wrong = |is_wrong: fn(u8) -> bool| {
        let all = finals.iter().zip(counts).filter(|(_, count)| is_wrong(**count)).map(|(one, _)| one);
        let first = all.clone().min_by_key(|one| one.height)?;
        Some(Wrong { count: all.count() as u64, id: first.id.to_string(), height: first.height })
    };
    let missing = wrong(|count| count == 0).map(Found::Missing);
    missing.or_else(|| wrong(|count| count > 1).map(Found::Repeated)).unwrap_or(Found::EachOnce)
}
