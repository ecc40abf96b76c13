//! Runs the download that an experiment expects. The first honest node gets a file, and all other nodes fetch
//! it.

use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use futures::future::{BoxFuture, join_all, try_join_all};
use netsplit_chain_api::{ClientError, Network, SharedFile, Sharing};
use netsplit_plan::{
    PlannedNode, TestnetPlan,
    experiment::{Downloaded, Speeds},
};
use netsplit_spec::{Attack, Download, Role};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{
    API_PORT,
    files::{File, Files},
};

/// The name of the experiment's file. It cannot collide with a user's file, whose name never contains a
/// slash.
const NAME: &str = "netsplit/experiment";
const POLL: Duration = Duration::from_millis(100);

/// The nodes that share files.
pub(crate) struct Swarm(Vec<(PlannedNode, Files)>);

impl Swarm {
    pub fn of(plan: &TestnetPlan, network: &Network) -> Self {
        let client =
            |node: &PlannedNode| (node.clone(), Files::new(&node.name, network(&node.name, API_PORT)));
        Self(plan.nodes.iter().filter(|node| node.role != Role::Light).map(client).collect())
    }
}

#[async_trait]
impl Sharing for Swarm {
    async fn files_of(&self, node: usize) -> Result<Vec<SharedFile>, ClientError> {
        let Some((_, files)) = self.0.iter().find(|(one, _)| one.index == node) else {
            return Ok(Vec::new());
        };
        Ok(files.list().await?.into_iter().map(shown).collect())
    }

    async fn download(
        &self,
        wanted: Download,
        overdue: &(dyn Fn(Downloaded) + Sync),
        cancel: BoxFuture<'_, ()>,
    ) -> Option<Downloaded> {
        let trial = Trial { nodes: &self.0, wanted, last: watch::Sender::default(), overdue };
        let ended = tokio::select! {
            ended = trial.compare() => Some(ended.unwrap_or_else(|early| early)),
            () = cancel => None,
        };
        trial.clear().await;
        ended
    }
}

fn shown(file: File) -> SharedFile {
    let File { id, name, size, bytes, is_whole, is_carried, peers, bytes_per_second, parts, problem } = file;
    SharedFile { id, name, size, bytes, is_whole, is_carried, peers, bytes_per_second, parts, problem }
}

/// Returns a seed for the file's content, so that no two downloads use the same file.
fn new_seed() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

struct Trial<'a> {
    nodes: &'a [(PlannedNode, Files)],
    wanted: Download,
    /// The id of the newest file.
    last: watch::Sender<String>,
    overdue: &'a (dyn Fn(Downloaded) + Sync),
}

fn is_leecher(node: &PlannedNode) -> bool {
    node.conduct.byzantine == Some(Attack::Leech)
}

fn mean(speeds: &[f64]) -> u64 {
    (speeds.iter().sum::<f64>() / speeds.len().max(1) as f64) as u64
}

impl Trial<'_> {
    fn clients_where(&self, predicate: impl Fn(&PlannedNode) -> bool) -> Vec<&Files> {
        self.nodes.iter().filter(|(node, _)| predicate(node)).map(|(_, files)| files).collect()
    }

    /// Measures the download with the leechers, if there are any, and then without them. The round with
    /// leechers comes first, when the honest nodes have not earned any credit yet.
    async fn compare(&self) -> Result<Downloaded, Downloaded> {
        let leechers = self.clients_where(is_leecher);
        let speeds = self.round(&leechers).await?;
        let alone = if leechers.is_empty() { None } else { Some(self.round(&[]).await?.honest) };
        Ok(Downloaded::Whole { speeds, alone })
    }

    async fn round(&self, leechers: &[&Files]) -> Result<Speeds, Downloaded> {
        // This also removes a file that a crashed operator left behind.
        self.clear().await;
        let (mut honest, not_begun) = (self.clients_where(PlannedNode::is_honest), |error: ClientError| {
            Downloaded::NotBegun(error.to_string())
        });
        let id =
            honest.remove(0).add_random(NAME, self.wanted.size.0, new_seed()).await.map_err(not_begun)?.id;
        self.last.send_replace(id.clone());
        let (attackers, began) =
            (self.clients_where(|node| !node.is_honest() && !is_leecher(node)), Instant::now());
        try_join_all(attackers.iter().chain(leechers).map(|node| node.fetch(&id)))
            .await
            .map_err(not_begun)?;
        // A node that is late must not end the wait for one that never gets the file.
        let speeds = join_all(honest.iter().map(|node| self.speed(node, &id, began))).await;
        let speeds: Vec<f64> = speeds.into_iter().collect::<Result<_, _>>()?;
        let took = began.elapsed();
        let leeched = try_join_all(leechers.iter().map(|node| node.fetch(&id))).await.map_err(not_begun)?;
        let leeched: Vec<_> = leeched.iter().map(|file| file.bytes as f64 / took.as_secs_f64()).collect();
        Ok(Speeds { honest: mean(&speeds), leechers: mean(&leeched), took_ms: took.as_millis() as u64 })
    }

    /// Waits until a node has the whole file, and returns its speed in bytes per second. The node may be down
    /// for a while.
    async fn speed(&self, node: &Files, id: &str, began: Instant) -> Result<f64, Downloaded> {
        let size = self.wanted.size.0;
        let mut seen = format!("{} has not answered", node.node);
        loop {
            let is_overdue = began.elapsed() > self.wanted.within;
            let late = |goes_on| Downloaded::Late { node: node.node.clone(), detail: seen.clone(), goes_on };
            if is_overdue {
                (self.overdue)(late(true));
            }
            let answer = match node.fetch(id).await {
                Ok(file) if file.is_whole && is_overdue => return Err(late(false)),
                Ok(file) if file.is_whole => return Ok(size as f64 / began.elapsed().as_secs_f64()),
                Ok(file) => {
                    let why = file.problem.unwrap_or_else(|| format!("{} peers had pieces", file.peers));
                    format!("{} had {}% of it: {why}", node.node, 100 * file.bytes / size)
                }
                Err(error) => error.to_string(),
            };
            if !is_overdue {
                seen = answer;
            }
            sleep(POLL).await;
        }
    }

    async fn clear(&self) {
        let cleared = join_all(self.nodes.iter().map(|(_, node)| self.clear_at(node))).await;
        for error in cleared.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "cannot remove the experiment's file; the next download will try again");
        }
    }

    async fn clear_at(&self, node: &Files) -> Result<(), ClientError> {
        // A node that never found the file does not know its name.
        let last = self.last.borrow().clone();
        for file in node.list().await? {
            if file.name == NAME || file.id == last {
                node.remove(&file.id).await?;
            }
        }
        Ok(())
    }
}
