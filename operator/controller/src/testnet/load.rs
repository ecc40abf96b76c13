//! Runs the load that a testnet's spec configures, and pauses it during a manual load.

use std::sync::Arc;

use netsplit_engine::Session;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use super::facts::Facts;
use crate::by_hand::{LEASE, Mark};

/// Runs the load for as long as the future is polled, except during a manual load. The name of the manual
/// sender is published on `manual_sender`.
///
/// A manual sender announces itself with a [`Mark`] on the Testnet object. The mark expires one [`LEASE`]
/// after this operator last saw it change, so the sender's clock does not matter.
pub async fn keep(
    session: Arc<Session>,
    mut facts: watch::Receiver<Facts>,
    manual_sender: watch::Sender<Option<String>>,
) {
    if session.plan.load.is_none() && session.spec.load_script.is_none() {
        return;
    }
    loop {
        let mark = facts.borrow_and_update().mark.clone();
        let in_force = mark.map(|(mark, seen)| (mark, seen + LEASE)).filter(|(_, end)| *end > Instant::now());
        let changed = if let Some((mark, end)) = in_force {
            session.load.pause_background().await;
            manual_sender.send_replace(Some(Mark::read(&mark).by));
            tokio::select! {
                changed = facts.changed() => changed,
                () = sleep_until(end) => Ok(()),
            }
        } else {
            manual_sender.send_replace(None);
            if let Err(error) = session.start_load().await {
                tracing::error!(testnet = session.plan.name, "the load cannot be started: {error:#}");
            }
            facts.changed().await
        };
        if changed.is_err() {
            return;
        }
    }
}
