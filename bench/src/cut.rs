//! Measures a cut between two halves of many network namespaces. The cut is made through the backend, in the
//! same way as the command line makes it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use netsplit_backend::{Backend as _, CutRequest, LinkSet, Parts as _, Proof};

use crate::{idle_nodes::IdleNodes, report::ms};

/// The number of times that the cut is applied and healed. The medians are reported.
const ROUNDS: usize = 21;
/// The longest wait for a proof.
const TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The measured times, in milliseconds.
#[derive(Debug, Default)]
pub struct CutTimes {
    pub set_up: f64,
    pub apply: Vec<f64>,
    pub heal: Vec<f64>,
    /// The time from the request until the cut is proven on every link that crosses it.
    pub proven: f64,
}

pub async fn half_half(nodes: usize) -> Result<CutTimes> {
    let started = Instant::now();
    let idle_nodes = IdleNodes::start(nodes).await?;
    let mut times = CutTimes { set_up: ms(started), ..CutTimes::default() };
    let backend = &idle_nodes.backend;
    let (left, right) = idle_nodes.names.split_at(nodes / 2);
    let link_set = |from: &[String], to: &[String]| LinkSet { from: from.to_vec(), to: to.to_vec() };
    let cut = CutRequest {
        id: "half".to_owned(),
        link_sets: vec![link_set(left, right), link_set(right, left)],
        lease: Duration::from_secs(15),
    };
    for _ in 0..ROUNDS {
        let started = Instant::now();
        backend.set_cuts(vec![cut.clone()]).await?;
        times.apply.push(ms(started));
        let started = Instant::now();
        backend.set_cuts(Vec::new()).await?;
        times.heal.push(ms(started));
    }
    let started = Instant::now();
    backend.set_cuts(vec![CutRequest { id: "proven".to_owned(), lease: TIMEOUT, ..cut }]).await?;
    loop {
        let evidence = backend.cuts().await?;
        if evidence.iter().any(|cut| cut.id == "proven" && cut.proof == Proof::Proven) {
            break;
        }
        ensure!(started.elapsed() < TIMEOUT, "the cut was not proven");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    times.proven = ms(started);
    backend.stop().await?;
    Ok(times)
}
