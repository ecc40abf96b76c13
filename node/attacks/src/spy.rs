//! The spy attack, which records the peer from which it first hears about each transaction.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use netsplit_core::SignedTransaction;
use netsplit_net::{Frame, NetEvent};
use netsplit_proto::node::Sighting;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::Attacker;
use netsplit_node_relay::pool::Generations;
use netsplit_node_relay::wire::RelayMessage;

/// The maximum number of sightings that wait to be collected. Further ones are not recorded.
const MAX_SIGHTINGS: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Spy(Mutex<Vec<Sighting>>);

impl Spy {
    pub(crate) fn take(&self) -> Vec<Sighting> {
        std::mem::take(&mut self.0.lock())
    }
}

/// Inspects the frames that are addressed to the relay, and forwards them to it.
pub(crate) async fn listen(
    attacker: Arc<Attacker>,
    mut events: mpsc::Receiver<NetEvent>,
    relay: mpsc::Sender<NetEvent>,
) -> anyhow::Result<()> {
    let mut seen = Generations::new(4 * MAX_SIGHTINGS);
    while let Some(event) = events.recv().await {
        if let NetEvent::Frame(frame) = &event {
            note(&attacker, frame, &mut seen);
        }
        relay.send(event).await?;
    }
    Ok(())
}

fn note(attacker: &Attacker, frame: &Frame, seen: &mut Generations) {
    let ids = match RelayMessage::from_bytes(&frame.bytes) {
        Ok(RelayMessage::Announce(ids)) => ids,
        Ok(RelayMessage::Stem(transactions)) => transactions.iter().map(SignedTransaction::id).collect(),
        _ => return,
    };
    let time_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    let mut sightings = attacker.spy.0.lock();
    for id in ids.iter().filter(|id| seen.insert(id)).take(MAX_SIGHTINGS - sightings.len()) {
        attacker.count();
        sightings.push(Sighting {
            transaction_id: Bytes::copy_from_slice(id.as_bytes()),
            peer: frame.peer.to_string(),
            time_us,
        });
    }
}
