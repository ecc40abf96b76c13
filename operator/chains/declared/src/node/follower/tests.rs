//! Tests the polling of a node whose execution lags behind its blocks, and of one that loses blocks.

use std::{io, ops::Range};

use async_trait::async_trait;
use netsplit_chain_api::{ChainClient as _, Connector, Network, StartAt};
use netsplit_spec::Document;
use serde_json::{Value as Json, json};

use super::*;
use crate::{
    Declared, Rpc,
    node::{Client, Node},
};

const BLOCK_MS: u64 = 200;
pub(crate) const SPEC: &str = r"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: slow}
spec:
  command: node
  height: rpc('height')
  block:
    id: rpc('id', at=height)
    state: rpc('state', at=height)
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: slow}
spec:
  chain: {name: slow}
  consensus: {bft: {blockTime: 200ms}}
  nodes: [{name: n, role: validator, count: 2}]
";

/// A node that shows the state of each block some time after its height.
struct SlowNode {
    started: Instant,
    execution_ms: u64,
    /// The time in which calls for blocks do not reach the node.
    outage_ms: Range<u64>,
}

#[async_trait]
impl Rpc for SlowNode {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, method: &str, params: &Json) -> Result<Json, ClientError> {
        let age_ms = self.started.elapsed().as_millis() as u64;
        let Some(height) = params["at"].as_u64() else { return Ok(json!(age_ms / BLOCK_MS)) };
        if self.outage_ms.contains(&age_ms) {
            return Err(ClientError::unreachable("n-0", "id", "no connection"));
        }
        if method == "state" && age_ms < height * BLOCK_MS + self.execution_ms {
            let message = "no results for this height yet".to_owned();
            return Err(ClientError::Refused {
                node: "n-0".to_owned(),
                call: "state",
                message: message.into(),
            });
        }
        Ok(json!(format!("{method}-{height}")))
    }
}

fn client(execution_ms: u64) -> Client {
    client_with_outage(execution_ms, 0..0)
}

fn client_with_outage(execution_ms: u64, outage_ms: Range<u64>) -> Client {
    client_of(SPEC, Arc::new(SlowNode { started: Instant::now(), execution_ms, outage_ms }))
}

fn client_of(spec: &str, rpc: Arc<dyn Rpc>) -> Client {
    Client::with_branches(node_of(spec, rpc))
}

pub(crate) fn node_of(spec: &str, rpc: Arc<dyn Rpc>) -> Arc<Node> {
    let no_port: Connector = Arc::new(|| Box::pin(async { Err(io::Error::other("only `rpc` is called")) }));
    Arc::new(node_behind(spec, no_port).with_rpc(Some(rpc)))
}

pub(crate) fn node_behind(spec: &str, connector: Connector) -> Node {
    let Some(Document::Testnet(testnet)) = netsplit_spec::parse(spec, "slow.yaml").unwrap().pop() else {
        unreachable!("the last document is the testnet")
    };
    let chain = Declared::new(&netsplit_plan::plan_testnet(&testnet), None).unwrap();
    let network: Network = Arc::new(move |_, _| Arc::clone(&connector));
    Node::new(chain.0, 0, &network)
}

const QUERY: BlocksQuery =
    BlocksQuery { from: StartAt::Height(1), transaction_ids: false, state_roots: true };

#[tokio::test(start_paused = true)]
async fn a_block_is_final_once_its_state_has_come() {
    let client = client(3_000);
    let mut blocks = client.blocks(QUERY).await.unwrap();
    for height in 1..=60 {
        let block = blocks.next().await.unwrap().unwrap();
        assert_eq!(block.state_root.as_deref(), Some(format!("state-{height}").as_str()));
    }
    let reported = client.status().await.unwrap().final_height;
    assert!((60..=62).contains(&reported), "the head is at 75, and the status has {reported}");
}

#[tokio::test(start_paused = true)]
async fn a_state_that_does_not_come_is_an_unusable_answer() {
    let error = client(6_000).blocks(QUERY).await.unwrap().next().await.unwrap().unwrap_err();
    assert!(matches!(error, ClientError::Unusable { call: "block.state", .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_block_includes_the_polls_that_have_failed_and_a_change_of_stream() {
    let client = client(1_000);
    let mut blocks = client.blocks(QUERY).await.unwrap();
    let first = blocks.next().await.unwrap().unwrap();
    assert!((1_000..1_500).contains(&first.poll_lag_ms), "{first:?}");
    drop(blocks);
    sleep(Duration::from_secs(3)).await;
    let mut blocks = client.blocks(BlocksQuery { from: StartAt::Height(10), ..QUERY }).await.unwrap();
    let tenth = blocks.next().await.unwrap().unwrap();
    assert!(tenth.poll_lag_ms >= 3_000, "{tenth:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_during_the_wait_for_a_state_is_no_unusable_answer() {
    let mut blocks = client_with_outage(3_000, 2_000..2_500).blocks(QUERY).await.unwrap();
    let error = blocks.next().await.unwrap().unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn the_error_of_a_call_says_whether_the_connection_was_refused() {
    for (kind, is_refused) in [(io::ErrorKind::ConnectionRefused, true), (io::ErrorKind::TimedOut, false)] {
        let connector: Connector = Arc::new(move || Box::pin(async move { Err(kind.into()) }));
        let error = Client::with_branches(Arc::new(node_behind(SPEC, connector))).status().await.unwrap_err();
        assert_eq!(error.is_connection_refused(), is_refused, "{}", error.with_causes());
    }
}

/// A node that has one block for each letter.
struct Letters(parking_lot::Mutex<&'static str>);

#[async_trait]
impl Rpc for Letters {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, _: &str, params: &Json) -> Result<Json, ClientError> {
        let letters = *self.0.lock();
        let Some(height) = params["at"].as_u64() else { return Ok(json!(letters.len())) };
        Ok(json!(format!("block-{}", &letters[..height as usize])))
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_a_stream_goes_on_from_the_newest_block_that_the_node_has_kept() {
    let spec = SPEC.replace("  command: node", "  losesRecentBlocks: true\n  command: node");
    for (after, expected) in [
        ("abcdef", vec![5, 6]),
        ("abc", vec![3]),
        ("abXY", vec![2, 3, 4]),
        ("abcXYZ", vec![3, 4, 5, 6]),
        ("XY", vec![1, 2]),
    ] {
        let node = Arc::new(Letters("abcde".into()));
        let client = client_of(&spec, node.clone());
        assert_eq!(client.blocks(QUERY).await.unwrap().take(5).count().await, 5);
        *node.0.lock() = after;
        let blocks = client.blocks(BlocksQuery { from: StartAt::Height(6), ..QUERY }).await.unwrap();
        let heights = blocks.take_until(sleep(2 * READ_AGAIN)).map(|block| block.unwrap().height);
        assert_eq!(heights.collect::<Vec<_>>().await, expected, "{after}");
        assert_eq!(client.reread(9, true).await.unwrap().replaced, None);
    }
}
