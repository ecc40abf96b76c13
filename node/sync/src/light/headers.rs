//! Follows the headers. Every peer is asked, so one honest peer is enough; each header is verified once.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use netsplit_bft::PeerId;
use netsplit_core::{CertifiedHeader, CommitError, decode, encode};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Light;
use super::trust::Trust;
use crate::wire::{Answer, Question};
use netsplit_node_runtime::clock::Clock;
use netsplit_node_runtime::feed::{FinalBlock, Own};
use netsplit_node_runtime::metrics::Metrics;
use netsplit_node_runtime::setup::Setup;

/// The interval between two checks for new peers, and the delay before a peer that had no new headers is
/// asked again.
const PAUSE: Duration = Duration::from_millis(200);
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The number of new headers in one answer at which the node counts as catching up.
const BEHIND: u64 = 8;

/// Feeds a [`Light`] with verified headers.
pub struct Follower {
    light: Arc<Light>,
    trust: Trust,
    clock: Clock,
    metrics: Arc<Metrics>,
    /// The file that stores a recent header, so that no peer can show an older state to a restarted node.
    file: PathBuf,
    unsaved: Option<CertifiedHeader>,
}

impl Follower {
    /// Creates a follower that continues from the stored header, or from the genesis if there is none.
    pub fn open(
        setup: &Setup,
        light: Arc<Light>,
        clock: Clock,
        metrics: Arc<Metrics>,
    ) -> anyhow::Result<Self> {
        let file = setup.config.data_dir.join("header");
        let stored = match std::fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.with_context(|| format!("cannot read {}", file.display()))?),
        };
        let mut follower = Self {
            light,
            trust: Trust::of_genesis(setup.parts.chain_id, setup.parts.first_validators()),
            clock,
            metrics,
            file,
            unsaved: None,
        };
        if let Some(bytes) = stored
            && let Err(error) = follower.restore(&bytes)
        {
            let file = follower.file.display();
            warn!(%file, %error, "the stored header is damaged or of another chain: starting from the genesis");
        }
        Ok(follower)
    }

    fn restore(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let stored = decode("header", bytes)?;
        self.trust.restore(&stored)?;
        self.publish(stored);
        Ok(())
    }

    /// Follows the headers. Returns only with an error, which stops the node.
    pub async fn run(mut self) -> anyhow::Result<()> {
        let mut asked = BTreeSet::new();
        let mut answers = JoinSet::new();
        let mut saved = Instant::now();
        loop {
            for peer in self.light.client.servers().into_iter().filter(|peer| asked.insert(*peer)) {
                answers.spawn(ask(self.light.clone(), peer));
            }
            if answers.is_empty() {
                sleep(PAUSE).await;
            }
            if let Ok(Some(answered)) = timeout(PAUSE, answers.join_next()).await {
                let (peer, headers) = answered?;
                asked.remove(&peer);
                let has_news = !headers.is_empty();
                match self.take(headers) {
                    Ok(()) if has_news => self.light.client.net.commend(&peer),
                    Ok(()) => {}
                    Err(error) => self.light.client.blame(&peer, "header", &error),
                }
            }
            if let Some(header) = self.unsaved.take_if(|_| saved.elapsed() >= SAVE_EVERY) {
                netsplit_node_runtime::file::replace(&self.file, &encode(&header)).await?;
                saved = Instant::now();
            }
        }
    }

    fn take(&mut self, headers: Vec<CertifiedHeader>) -> Result<(), CommitError> {
        let before = self.light.height();
        for certified in headers {
            if self.trust.take(&certified, Instant::now())? {
                self.publish(certified);
            } else if certified.header.height > self.light.height() {
                break;
            }
        }
        self.light.is_catching_up.store(self.light.height() - before >= BEHIND, Ordering::Relaxed);
        Ok(())
    }

    fn publish(&mut self, certified: CertifiedHeader) {
        let CertifiedHeader { header, commit, .. } = &certified;
        if header.height > self.light.height() + 1 {
            self.light.feed.join_at(header.height);
        }
        let own = Own { final_at_ms: (self.clock)(), executed_root: None };
        self.light.feed.publish(FinalBlock::new(header, commit, 0, Vec::new(), own));
        self.metrics.blocks.inc();
        self.unsaved = Some(certified);
    }
}

async fn ask(light: Arc<Light>, peer: PeerId) -> (PeerId, Vec<CertifiedHeader>) {
    let from = light.height() + 1;
    let headers = match light.client.ask(peer, Question::Headers { from }).await {
        Some(Answer::Headers(headers)) => headers,
        _ => Vec::new(),
    };
    if headers.first().is_none_or(|first| first.header.height != from) {
        sleep(PAUSE).await;
    }
    (peer, headers)
}
