//! The download that an experiment expects: the first honest node gets a file, and all others fetch it.

use std::{sync::Arc, time::Duration};

use futures::future::{join_all, try_join_all};
use netsplit_chains::{ClientError, netsplit::files::Files};
use netsplit_plan::{
    PlannedNode,
    experiment::{Downloaded, Speeds},
};
use netsplit_spec::{Attack, Download, ValidExpectation, ValidExperiment};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{Session, unix_ms};

/// No file of a user has a slash in its name.
const NAME: &str = "netsplit/experiment";
const POLL: Duration = Duration::from_millis(100);

/// Dropping it ends the download, and removes its file.
pub(crate) struct Trial(watch::Receiver<Option<Downloaded>>);

impl Trial {
    pub fn start(session: &Arc<Session>, valid: &ValidExperiment) -> Self {
        let (tell, told) = watch::channel(None);
        let wanted = valid
            .expect
            .iter()
            .find_map(|one| if let ValidExpectation::Download(wanted) = one { Some(*wanted) } else { None });
        if let Some(wanted) = wanted {
            let session = Arc::clone(session);
            tokio::spawn(async move {
                let swarm = Swarm { nodes: session.sharers(), wanted, last: watch::Sender::default() };
                let ended = tokio::select! {
                    ended = swarm.compare() => Some(ended.unwrap_or_else(|early| early)),
                    () = tell.closed() => None,
                };
                swarm.clear().await;
                tell.send_replace(ended);
            });
        }
        Self(told)
    }

    pub fn ending(&self) -> Option<Downloaded> {
        self.0.borrow().clone()
    }
}

struct Swarm<'a> {
    nodes: Vec<(&'a PlannedNode, Files)>,
    wanted: Download,
    /// The id of the newest file.
    last: watch::Sender<String>,
}

fn leeches(node: &PlannedNode) -> bool {
    node.conduct.byzantine == Some(Attack::Leech)
}

fn mean(speeds: &[f64]) -> u64 {
    (speeds.iter().sum::<f64>() / speeds.len().max(1) as f64) as u64
}

impl Swarm<'_> {
    fn those(&self, are: impl Fn(&PlannedNode) -> bool) -> Vec<&Files> {
        self.nodes.iter().filter(|(node, _)| are(node)).map(|(_, files)| files).collect()
    }

    /// The round with leechers is the first, in which honest nodes have earned no credit yet.
    async fn compare(&self) -> Result<Downloaded, Downloaded> {
        let leechers = self.those(leeches);
        let speeds = self.round(&leechers).await?;
        let alone = if leechers.is_empty() { None } else { Some(self.round(&[]).await?.honest) };
        Ok(Downloaded::Whole { speeds, alone })
    }

    async fn round(&self, leechers: &[&Files]) -> Result<Speeds, Downloaded> {
        // Also what an operator has left that died.
        self.clear().await;
        let (mut honest, not_begun) = (self.those(PlannedNode::is_honest), |error: ClientError| {
            Downloaded::NotBegun(error.to_string())
        });
        let id =
            honest.remove(0).add_random(NAME, self.wanted.size.0, unix_ms()).await.map_err(not_begun)?.id;
        self.last.send_replace(id.clone());
        let (attackers, began) = (self.those(|node| !node.is_honest() && !leeches(node)), Instant::now());
        try_join_all(attackers.iter().chain(leechers).map(|node| node.fetch(&id)))
            .await
            .map_err(not_begun)?;
        let speeds = try_join_all(honest.iter().map(|node| self.speed(node, &id, began))).await?;
        let took = began.elapsed();
        let leeched = try_join_all(leechers.iter().map(|node| node.fetch(&id))).await.map_err(not_begun)?;
        let leeched: Vec<_> = leeched.iter().map(|file| file.bytes as f64 / took.as_secs_f64()).collect();
        Ok(Speeds { honest: mean(&speeds), leechers: mean(&leeched), took_ms: took.as_millis() as u64 })
    }

    /// The node may be down for a while.
    async fn speed(&self, node: &Files, id: &str, began: Instant) -> Result<f64, Downloaded> {
        let (size, mut seen) = (self.wanted.size.0, String::new());
        while began.elapsed() <= self.wanted.within {
            seen = match node.fetch(id).await {
                Ok(file) if file.is_whole => return Ok(size as f64 / began.elapsed().as_secs_f64()),
                Ok(file) => format!(
                    "{} had {}% of it: {}",
                    node.node,
                    100 * file.bytes / size,
                    file.problem.unwrap_or_else(|| format!("{} of its peers had any", file.peers))
                ),
                Err(error) => error.to_string(),
            };
            sleep(POLL).await;
        }
        Err(Downloaded::Late(seen))
    }

    async fn clear(&self) {
        let cleared = join_all(self.nodes.iter().map(|(_, node)| self.clear_at(node))).await;
        for error in cleared.into_iter().filter_map(Result::err) {
            tracing::warn!(%error, "the experiment's file may stay until the next one");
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
