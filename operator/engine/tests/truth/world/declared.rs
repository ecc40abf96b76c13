//! A declared chain, whose blocks netsplit finds by polling, and the ways in which its nodes hide blocks.

use std::ops::Range;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::{
    NEVER, NODES,
    draw::{instant, nodes, pick, stretch},
};

#[derive(Clone, Debug)]
pub struct Declared {
    pub slow_polls: Option<SlowPolls>,
    /// How long a node keeps making blocks in a shutdown, after it has closed its API.
    pub shutdown_ms: u64,
    /// How many of its newest blocks a node executes again after a start. It takes no part in the chain
    /// meanwhile.
    pub replayed_blocks: u64,
    pub sidecar: Option<Sidecar>,
}

/// A period in which some nodes are slow to report their heights.
#[derive(Clone, Debug)]
pub struct SlowPolls {
    pub nodes: Vec<usize>,
    pub during: Range<u64>,
    pub delay_ms: u64,
    /// Whether an answer has the heights from before the delay.
    pub is_stale: bool,
}

/// The job of each node's sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sidecar {
    /// The sidecar serves the API. Without it, the node keeps making blocks, and the sidecar has to fetch them
    /// afterwards.
    Api,
    /// Without the sidecar, the node follows the chain but does not vote.
    Signer,
}

impl Declared {
    pub fn draw(rng: &mut ChaCha8Rng) -> Self {
        Self {
            slow_polls: rng.random_bool(0.5).then(|| SlowPolls::draw(rng)),
            shutdown_ms: pick(rng, &[0, 500, 1_500, 3_000]),
            replayed_blocks: pick(rng, &[0, 2, 4, 8]),
            sidecar: None,
        }
    }
}

impl SlowPolls {
    fn draw(rng: &mut ChaCha8Rng) -> Self {
        Self {
            nodes: if rng.random_bool(0.6) { (0..NODES).collect() } else { nodes(rng) },
            during: match rng.random_range(0..4) {
                0 => 0..NEVER,
                1 => instant(rng)..NEVER,
                _ => stretch(rng),
            },
            delay_ms: pick(rng, &[300, 600, 1_000, 1_500]),
            is_stale: rng.random_bool(0.5),
        }
    }
}
