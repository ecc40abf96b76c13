//! Answers the questions of peers from the chain. Only one thread at a time does this, for all peers
//! together.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netsplit_bft::PeerId;
use netsplit_chain::Chain;
use netsplit_core::{Height, encode};
use netsplit_net::{Class, Frame};
use netsplit_store::{RocksStore, StoreError};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::Client;
use crate::wire::{Answer, CHUNK_BYTES, LONG_POLL, MAX_OPEN, MAX_SNAPSHOT_BYTES, ProofMessage, Question};

/// The maximum number of frames that wait for [`serve`].
pub const MAX_FRAMES: usize = 256;
/// The time after which a snapshot that no peer reads is dropped.
const UNREAD: Duration = Duration::from_secs(3);
/// The age at which a snapshot is replaced.
pub(crate) const SNAPSHOT_LIFE: Duration = Duration::from_mins(2);
/// The time budget for reading the headers of one answer. Reading a header means reading its block, so large
/// blocks lead to answers with fewer headers.
const READING: Duration = Duration::from_millis(20);

struct Reader {
    chain: Arc<Chain<RocksStore>>,
    snapshot: Option<Snapshot>,
    /// The last time at which the state was found to be too large for a snapshot. It is remembered because
    /// finding this out costs as much as making a snapshot.
    too_large_at: Option<Instant>,
}

struct Snapshot {
    height: Height,
    bytes: Bytes,
    made: Instant,
    read: Instant,
}

/// Answers the questions in `frames`, and passes the answers in `frames` to `client`. Returns when the
/// channel closes or the store fails.
pub async fn serve(
    mut frames: mpsc::Receiver<Frame>,
    chain: Arc<Chain<RocksStore>>,
    head: watch::Receiver<Height>,
    client: Arc<Client>,
) -> anyhow::Result<()> {
    let reader = Arc::new(Mutex::new(Reader { chain, snapshot: None, too_large_at: None }));
    let mut open: HashMap<PeerId, usize> = HashMap::new();
    let mut answers = JoinSet::new();
    let mut sweep = tokio::time::interval(UNREAD);
    loop {
        tokio::select! {
            frame = frames.recv() => {
                let Some(Frame { peer, bytes, .. }) = frame else { return Ok(()) };
                match ProofMessage::from_bytes(&bytes) {
                    Some(ProofMessage::Answer(number, answer)) => client.answered(peer, number, answer),
                    Some(ProofMessage::Question(number, question)) if open.get(&peer) < Some(&MAX_OPEN) => {
                        *open.entry(peer).or_default() += 1;
                        let answer = answer(question, reader.clone(), head.clone());
                        answers.spawn(async move { (peer, number, answer.await) });
                    }
                    _ => debug!(%peer, "question dropped"),
                }
            }
            Some(answered) = answers.join_next() => {
                let (peer, number, answer) = answered?;
                open.entry(peer).and_modify(|count| *count -= 1);
                let frame = ProofMessage::Answer(number, answer?).to_bytes();
                if let Err(error) = client.net.send(&peer, Class::Bulk, frame) {
                    debug!(%peer, %error, "answer dropped");
                }
            }
            _ = sweep.tick() => {
                open.retain(|_, count| *count > 0);
                reader.lock().await.snapshot.take_if(|snapshot| snapshot.read.elapsed() > UNREAD);
            }
        }
    }
}

async fn answer(
    question: Question,
    reader: Arc<Mutex<Reader>>,
    mut head: watch::Receiver<Height>,
) -> anyhow::Result<Answer> {
    if let Question::Headers { from } = question
        && timeout(LONG_POLL, head.wait_for(|head| *head >= from)).await.is_err()
    {
        return Ok(Answer::Nothing);
    }
    let mut reader = reader.lock_owned().await;
    Ok(spawn_blocking(move || reader.read(question)).await??.unwrap_or(Answer::Nothing))
}

impl Reader {
    fn read(&mut self, question: Question) -> Result<Option<Answer>, StoreError> {
        let now = Instant::now();
        Ok(match question {
            Question::Headers { from } => Some(self.headers(from)?),
            Question::Value { key } => Some(Answer::Value(self.chain.prove(&key)?)),
            Question::Snapshot => {
                self.renew_snapshot(now)?;
                self.snapshot.as_ref().map(|snapshot| Answer::Snapshot {
                    height: snapshot.height,
                    chunks: snapshot.bytes.len().div_ceil(CHUNK_BYTES) as u32,
                })
            }
            Question::Chunk { height, index } => {
                self.snapshot.as_mut().filter(|snapshot| snapshot.height == height).and_then(|snapshot| {
                    snapshot.read = now;
                    Some(Answer::Chunk(snapshot.bytes.chunks(CHUNK_BYTES).nth(index as usize)?.to_vec()))
                })
            }
        })
    }

    fn renew_snapshot(&mut self, now: Instant) -> Result<(), StoreError> {
        let is_current = |snapshot: &Snapshot| {
            now <= snapshot.made + SNAPSHOT_LIFE && snapshot.height >= self.chain.first_block()
        };
        let is_too_large = self.too_large_at.is_some_and(|at| now <= at + SNAPSHOT_LIFE);
        if self.snapshot.as_ref().is_some_and(is_current) || is_too_large || self.chain.height() == 0 {
            return Ok(());
        }
        self.snapshot = None;
        if let Some((height, bytes)) = self.chain.snapshot(MAX_SNAPSHOT_BYTES)? {
            self.snapshot = Some(Snapshot { height, bytes, made: now, read: Instant::now() });
        } else {
            warn!(MAX_SNAPSHOT_BYTES, "the state is too large for a snapshot");
            self.too_large_at = Some(now);
        }
        Ok(())
    }

    fn headers(&self, from: Height) -> Result<Answer, StoreError> {
        let from = if from < self.chain.first_block() { self.chain.height() } else { from };
        let mut headers = Vec::new();
        let mut bytes = 0;
        let began = Instant::now();
        while let Some(header) = self.chain.certified_header(from + headers.len() as u64)? {
            bytes += encode(&header).len();
            headers.push(header);
            if bytes >= CHUNK_BYTES || began.elapsed() >= READING {
                break;
            }
        }
        Ok(Answer::Headers(headers))
    }
}
