//! Tests `lowestHeight` against a node that prunes or loses blocks.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use futures::StreamExt as _;
use netsplit_chain_api::{BlocksQuery, ChainClient as _, ClientError, StartAt};
use netsplit_plan::experiment::MissingBlocks;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};

use super::{
    Client,
    blocks::BARE,
    follower::{
        REMEMBERED,
        tests::{SPEC, node_of},
    },
};
use crate::Rpc;

const HEIGHT: u64 = 20;

#[derive(Default)]
struct Store {
    /// The answers to `lowestHeight`, of which the last is repeated.
    lowest: Vec<u64>,
    /// The same for `height`.
    heights: Vec<u64>,
    missing: Range<u64>,
    /// How many more requests for a missing block fail.
    refusals: u64,
    asked: Vec<u64>,
}

#[async_trait]
impl Rpc for Mutex<Store> {
    fn check(&self, _: &str, _: &Json) -> Result<(), String> {
        Ok(())
    }

    async fn call(&self, _: usize, method: &str, params: &Json) -> Result<Json, ClientError> {
        let mut store = self.lock();
        let Some(height) = params["at"].as_u64() else {
            return Ok(json!(match method {
                "lowest" if store.lowest.len() > 1 => store.lowest.remove(0),
                "lowest" => store.lowest[0],
                _ if store.heights.len() > 1 => store.heights.remove(0),
                _ => store.heights[0],
            }));
        };
        if method == "has" {
            return Ok(json!(!store.missing.contains(&height)));
        }
        store.asked.push(height);
        if store.missing.contains(&height) && store.refusals > 0 {
            store.refusals -= 1;
            return Ok(Json::Null);
        }
        Ok(json!(format!("{method}-{height}")))
    }
}

fn store(lowest: &[u64], missing: Range<u64>) -> Store {
    Store { lowest: lowest.to_vec(), heights: vec![HEIGHT], missing, refusals: u64::MAX, asked: Vec::new() }
}

fn start(has_field: bool, store: Store) -> (Arc<Mutex<Store>>, Client) {
    start_with(if has_field { "  lowestHeight: rpc('lowest')\n" } else { "" }, store)
}

fn start_with(field: &str, store: Store) -> (Arc<Mutex<Store>>, Client) {
    let store = Arc::new(Mutex::new(store));
    let spec = SPEC.replace("  block:", &format!("{field}  block:"));
    (Arc::clone(&store), Client::of_final_blocks(node_of(&spec, store)))
}

fn from(height: u64) -> BlocksQuery {
    BlocksQuery { from: StartAt::Height(height), ..BARE }
}

/// Returns what the audit finds if the node changes like this after all of its blocks were read.
async fn audit(has_field: bool, later: Store) -> (Result<Option<MissingBlocks>, ClientError>, Vec<u64>) {
    let (served, client) = start(has_field, store(&[1], 0..0));
    assert_eq!(client.blocks(from(1)).await.unwrap().take(HEIGHT as usize).count().await, HEIGHT as usize);
    *served.lock() = later;
    let missing = client.reread(HEIGHT, false).await.map(|reread| reread.missing);
    (missing, std::mem::take(&mut served.lock().asked))
}

#[tokio::test(start_paused = true)]
async fn a_stream_asks_for_no_block_below_the_lowest() {
    let (served, client) = start(true, store(&[8], 1..8));
    let error = client.blocks(from(1)).await.unwrap().next().await.unwrap().unwrap_err();
    assert!(matches!(error, ClientError::Pruned { height: 1, .. }), "{error}");
    assert_eq!(client.status().await.unwrap().lowest_height, Some(8));
    assert_eq!(client.blocks(from(8)).await.unwrap().next().await.unwrap().unwrap().height, 8);
    assert_eq!(served.lock().asked.iter().min(), Some(&8));
}

#[tokio::test(start_paused = true)]
async fn a_stream_tells_a_block_that_was_just_pruned_from_one_that_is_withheld() {
    for (lowest, is_pruned) in [([5, 8], true), ([5, 5], false)] {
        let (_, client) = start(true, store(&lowest, 1..8));
        let error = client.blocks(from(5)).await.unwrap().next().await.unwrap().unwrap_err();
        assert_eq!(
            (matches!(error, ClientError::Pruned { .. }), error.is_unusable()),
            (is_pruned, !is_pruned)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_oldest_block_is_searched_from_the_lowest_height_on() {
    let found = async |lowest: u64, missing: Range<u64>| {
        let fields = "  lowestHeight: rpc('lowest')\n  hasBlock: rpc('has', at=height)\n";
        start_with(fields, store(&[lowest], missing)).1.status().await.unwrap().lowest_height
    };
    for oldest in 1..=HEIGHT + 1 {
        assert_eq!(found(5, 1..oldest).await, Some(oldest.max(5)));
    }
    assert_eq!(found(1, 2..HEIGHT).await, Some(1), "a gap is a loss");
}

#[tokio::test(start_paused = true)]
async fn a_lowest_height_above_the_head_is_unusable() {
    let error = start(true, store(&[HEIGHT + 2], 0..0)).1.status().await.unwrap_err();
    assert_eq!((error.call(), error.is_unusable()), ("lowestHeight", true));
}

#[tokio::test(start_paused = true)]
async fn a_block_is_lost_only_if_it_stays_missing_and_is_not_pruned() {
    let (missing, asked) = audit(true, store(&[8], 1..8)).await;
    assert_eq!((missing.unwrap(), asked.iter().min()), (None, Some(&8)));
    assert_eq!(audit(true, store(&[5, 8], 1..8)).await.0.unwrap(), None, "pruned during the audit");
    assert_eq!(audit(true, Store { refusals: 9, ..store(&[1], 4..7) }).await.0.unwrap(), None, "only busy");
    let lost = MissingBlocks { first: 6, count: 2, is_lost: true };
    assert_eq!(audit(true, store(&[6], 1..8)).await.0.unwrap(), Some(lost));
    let fallen = Store { heights: vec![HEIGHT, 5], ..store(&[1], 6..8) };
    assert_eq!(audit(true, fallen).await.0.unwrap(), Some(lost), "the height falls below the missing blocks");
    assert!(audit(true, store(&[1], 1..HEIGHT + 1)).await.0.is_err(), "the node shows no block at all");
}

#[tokio::test(start_paused = true)]
async fn the_audit_of_a_long_chain_reads_its_oldest_block_and_a_sample() {
    const LONG: u64 = REMEMBERED as u64 + 1_000;
    let (served, client) = start(true, Store { heights: vec![LONG], ..store(&[1], 0..0) });
    assert_eq!(client.blocks(from(1)).await.unwrap().take(LONG as usize).count().await, LONG as usize);
    for (missing, first) in [(1..2, 1), (500..600, 512)] {
        served.lock().missing = missing;
        assert_eq!(client.reread(LONG, false).await.unwrap().missing.map(|it| it.first), Some(first));
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_field_missing_blocks_are_only_counted() {
    assert_eq!(audit(false, Store { refusals: 9, ..store(&[], 4..7) }).await.0.unwrap(), None, "only busy");
    let missing = MissingBlocks { first: 1, count: 7, is_lost: false };
    assert_eq!(audit(false, store(&[], 1..8)).await.0.unwrap(), Some(missing));
}
