//! The thread that owns the shared files. It has a lower priority than consensus, and its frames never pass
//! through the engine.

mod service;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use netsplit_bft::{Misbehaviour, PeerId};
use netsplit_config::NodeConfig;
use netsplit_files::{Config, FileError, Message, Swarm};
use netsplit_net::{Class, Inbound, NetEvent, NetHandle};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, warn};

use crate::services::Services;
use netsplit_node_runtime::metrics::Metrics;

const DEFAULT_DISK_BYTES: u64 = 4 << 30;
const MAX_WAITING: usize = 1024;

type Job = Box<dyn FnOnce(&mut Swarm<Host>) -> Result<(), FileError> + Send>;

/// A handle to the thread for shared files. The thread exits when the last handle is dropped.
#[derive(Clone)]
pub(crate) struct Files(SyncSender<Job>);

pub(crate) struct Host {
    net: NetHandle,
    metrics: Arc<Metrics>,
    started: Instant,
}

impl netsplit_files::Host for Host {
    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn peers(&self) -> Vec<PeerId> {
        self.net.servers()
    }

    fn send(&self, to: &PeerId, message: Message) {
        if self.net.send(to, Class::Bulk, message.to_bytes()).is_err() {
            self.metrics.dropped(Class::Bulk);
        }
    }

    fn blame(&self, peer: &PeerId) {
        warn!(%peer, "peer sent a wrong piece of a file");
        self.metrics.misbehaved(Misbehaviour::ForgedProof);
        self.net.ban(peer);
    }
}

impl Files {
    pub(crate) fn start(
        node: &NodeConfig,
        net: NetHandle,
        services: &mut Services<'_>,
        inbound: &mut Inbound,
    ) -> std::io::Result<Self> {
        let limits = node.files.unwrap_or_default();
        let config = Config {
            folder: node.data_dir.join("files"),
            disk_bytes: limits.disk_bytes.unwrap_or(DEFAULT_DISK_BYTES),
            upload: limits.upload_bits_per_second,
            download: limits.download_bits_per_second,
            seed: rand::random(),
        };
        let host = Host { net, metrics: services.metrics.clone(), started: Instant::now() };
        let (files, jobs) = sync_channel(MAX_WAITING);
        let (end, ended) = oneshot::channel();
        let (onward, rest) = mpsc::channel(MAX_WAITING);
        // If the receiver is gone, the node is stopping.
        std::thread::Builder::new()
            .name("files".into())
            .spawn(move || end.send(run(config, host, &jobs)).ok())?;
        services.tasks.spawn("sharing files", async { Ok(ended.await??) });
        services.tasks.spawn(
            "sorting frames",
            Self(files.clone()).sort(std::mem::replace(&mut inbound.bulk, rest), onward),
        );
        Ok(Self(files))
    }

    /// Runs `work` on the thread and returns its result, or `None` if the thread is too busy or has exited.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Swarm<Host>) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.post(|swarm| {
            // The caller may be gone.
            reply.send(work(swarm)).ok();
            Ok(())
        });
        answer.await.ok()
    }

    fn post(&self, job: impl FnOnce(&mut Swarm<Host>) -> Result<(), FileError> + Send + 'static) {
        if let Err(error) = self.0.try_send(Box::new(job)) {
            debug!(%error, "work on files dropped");
        }
    }

    async fn sort(
        self,
        mut events: mpsc::Receiver<NetEvent>,
        engine: mpsc::Sender<NetEvent>,
    ) -> anyhow::Result<()> {
        while let Some(event) = events.recv().await {
            match event {
                NetEvent::Frame(frame) if Message::is_in(&frame.bytes) => self.post(move |swarm| {
                    // Move the whole frame into the job, so that it counts against the limit on inbound bytes
                    // until it has been handled.
                    let frame = frame;
                    let message = Message::from_bytes(&frame.bytes);
                    swarm.host.metrics.malformed.inc_by(message.is_none().into());
                    message.map_or(Ok(()), |message| swarm.receive(frame.peer, message))
                }),
                NetEvent::PeerDown(peer) => self.post(move |swarm| {
                    swarm.peer_down(&peer);
                    Ok(())
                }),
                // If the engine has stopped, it reports that itself.
                other => {
                    if engine.send(other).await.is_err() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

fn run(config: Config, host: Host, jobs: &Receiver<Job>) -> Result<(), FileError> {
    netsplit_node_runtime::priority::yield_to_consensus();
    let mut swarm = Swarm::open(config, host)?;
    let mut ticked = Instant::now();
    loop {
        let counts = std::mem::take(&mut swarm.counts);
        let metrics = &swarm.host.metrics;
        metrics.files_sent.inc_by(counts.sent_bytes);
        metrics.files_received.inc_by(counts.received_bytes);
        metrics.files_choked.inc_by(counts.choked);
        metrics.files_stored.set(swarm.stored_bytes() as i64);
        let Some(wait) = swarm.pause().unwrap_or(Duration::MAX).checked_sub(ticked.elapsed()) else {
            swarm.tick()?;
            ticked = Instant::now();
            continue;
        };
        match jobs.recv_timeout(wait) {
            Ok(job) => job(&mut swarm)?,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}
