//! Tests the stream, the audit and the check against a node whose batches have various flaws.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use async_trait::async_trait;
use futures::StreamExt as _;
use netsplit_chain_api::{ChainClient as _, Id, Sender as _, StartAt};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::*;
use crate::{
    Rpc,
    node::{Client, follower::tests::node_of},
};

const HEIGHT: u64 = 200;
const SPEC: &str = r"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: fast}
spec:
  command: node
  height: rpc('height')
  send: sequence
  block:
    get: rpc('block', height)
    batch:
      get: rpc('blocks', first, last)
      height: it.number
      size: 10
    id: it.id
    transactions: it.txs
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: fast}
spec:
  chain: {name: fast}
  blockTime: 1s
  nodes: [{name: n, role: validator, count: 2}]
";

/// Changes the correct answer for a batch.
type Flaw = fn(&mut Vec<Json>);

struct FastNode {
    flaw: Mutex<Flaw>,
    replaced_height: AtomicU64,
    single_reads: AtomicU64,
}

#[async_trait]
impl Rpc for FastNode {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, _: &str, params: &Json) -> Result<Json, ClientError> {
        let block = |height: u64| {
            let id = if height == self.replaced_height.load(Relaxed) { u64::MAX } else { height };
            json!({ "number": height, "id": id, "txs": ["a"] })
        };
        let Some(first) = params[0].as_u64() else { return Ok(json!(HEIGHT)) };
        let Some(last) = params[1].as_u64() else {
            self.single_reads.fetch_add(1, Relaxed);
            return Ok(block(first));
        };
        assert!(last - first < 10 && last <= HEIGHT, "{first} to {last}");
        let mut blocks: Vec<Json> = (first..=last).map(block).collect();
        (*self.flaw.lock())(&mut blocks);
        Ok(blocks.into())
    }
}

fn start(flaw: Flaw) -> (Arc<FastNode>, Arc<Node>) {
    let served = Arc::new(FastNode {
        flaw: Mutex::new(flaw),
        replaced_height: AtomicU64::new(0),
        single_reads: AtomicU64::new(0),
    });
    (Arc::clone(&served), node_of(SPEC, served))
}

fn id_of(number: u64) -> Id {
    values::id(&Value::from(number)).unwrap()
}

/// Streams all blocks, and checks that each has the id of its height.
async fn stream_all(client: &Client) -> Result<(), ClientError> {
    let mut blocks =
        client.blocks(BlocksQuery { from: StartAt::Height(1), state_roots: true, ..BARE }).await?;
    for height in 1..=HEIGHT {
        let block = blocks.next().await.unwrap()?;
        assert_eq!((block.height, block.id), (height, id_of(height)));
    }
    Ok(())
}

fn shift(blocks: &mut [Json], field: &str) {
    for block in blocks {
        block[field] = json!(block[field].as_u64().unwrap() + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_blocks_that_a_batch_leaves_out_are_read_one_by_one() {
    let cases: [(Flaw, u64); 4] = [
        (|_| {}, 1),
        (|blocks| blocks.reverse(), 1),
        (|blocks| blocks.retain(|block| block["number"].as_u64().unwrap() % 4 != 1), 1 + HEIGHT / 4),
        (Vec::clear, HEIGHT),
    ];
    for (flaw, single_reads) in cases {
        let (served, node) = start(flaw);
        stream_all(&Client::of_final_blocks(node)).await.unwrap();
        assert_eq!(served.single_reads.load(Relaxed), single_reads);
    }
}

async fn assert_unusable(flaw: Flaw, words: &str) {
    let (_, node) = start(flaw);
    for result in [node.check_batch(1..=3).await, stream_all(&Client::of_final_blocks(node)).await] {
        let error = result.unwrap_err();
        assert!(
            matches!(error, ClientError::Unusable { .. }) && error.to_string().contains(words),
            "{error}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_with_other_or_repeated_heights_is_unusable() {
    assert_unusable(|blocks| shift(blocks, "number"), "it gives block ").await;
    assert_unusable(|blocks| blocks.push(json!({ "number": 99 })), "it gives block 99:").await;
    assert_unusable(|blocks| blocks[1] = blocks[0].clone(), "it gives block 1 twice").await;
    assert_unusable(|blocks| blocks[0] = Json::Null, "block.batch.height").await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_differs_from_the_single_read_is_unusable() {
    assert_unusable(|blocks| shift(blocks, "id"), "the IDs differ").await;
    assert_unusable(|blocks| blocks.last_mut().unwrap()["txs"] = json!([]), "the same fields").await;
}

#[tokio::test(start_paused = true)]
async fn the_check_refuses_a_batch_that_is_always_empty() {
    start(|_| {}).1.check_batch(1..=3).await.unwrap();
    assert!(
        start(Vec::clear).1.check_batch(1..=3).await.unwrap_err().to_string().contains("none of the blocks")
    );
}

#[tokio::test(start_paused = true)]
async fn the_audit_finds_a_replaced_block_whatever_the_batches_contain() {
    let (served, node) = start(|_| {});
    let client = Client::of_final_blocks(node);
    stream_all(&client).await.unwrap();
    assert_eq!(client.reread(HEIGHT, true).await.unwrap().replaced, None);
    assert_eq!(served.single_reads.load(Relaxed), 1);
    let flaws: [Flaw; 3] = [|_| {}, Vec::clear, |blocks| blocks[0] = Json::Null];
    for flaw in flaws {
        *served.flaw.lock() = flaw;
        for height in [1, 10, 11, 40, 41, HEIGHT] {
            served.replaced_height.store(height, Relaxed);
            assert_eq!(client.reread(HEIGHT, true).await.unwrap().replaced.unwrap().height, height);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_variable_sequence_counts_the_calls() {
    let (_, node) = start(|_| {});
    for number in 0..3 {
        assert_eq!(node.send(7).await.unwrap(), id_of(number));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_opened_again_first_shows_that_its_last_block_was_replaced() {
    let (served, node) = start(|_| {});
    let client = Client::of_final_blocks(node);
    stream_all(&client).await.unwrap();
    served.replaced_height.store(50, Relaxed);
    let query = BlocksQuery { from: StartAt::Height(51), state_roots: true, ..BARE };
    let blocks = client.blocks(query).await.unwrap().take(2);
    assert_eq!(blocks.map(|block| block.unwrap().height).collect::<Vec<_>>().await, [50, 51]);
}
