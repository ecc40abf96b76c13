//! The audit: asks every honest node for its newest final block, by a call instead of its stream.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use netsplit_plan::{PlannedNode, experiment::Audited};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

use crate::Session;

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Between two audits, while the run waits for blocks.
const PAUSE: Duration = Duration::from_millis(200);

/// Audits again and again, until it is dropped.
pub(crate) struct Auditor(mpsc::Receiver<Vec<Audited>>);

impl Auditor {
    pub fn start(session: &Arc<Session>) -> Self {
        let (tell, told) = mpsc::channel(1);
        let session = Arc::clone(session);
        tokio::spawn(async move {
            while tell.send(audit(&session).await).await.is_ok() {
                sleep(PAUSE).await;
            }
        });
        Self(told)
    }

    /// The answers of an audit that has ended since the last call.
    pub fn answers(&mut self) -> Option<Vec<Audited>> {
        self.0.try_recv().ok()
    }
}

/// A node that does not answer is left out.
async fn audit(session: &Session) -> Vec<Audited> {
    let honest = session.plan.nodes.iter().filter(|node| node.is_honest());
    join_all(honest.map(|node| ask(session, node))).await.into_iter().flatten().collect()
}

async fn ask(session: &Session, node: &PlannedNode) -> Option<Audited> {
    let state = timeout(ANSWER_WITHIN, session.clients[node.index].status()).await.ok()?;
    let state = state
        .inspect_err(|error| tracing::debug!(node = node.name, %error, "no answer to the audit"))
        .ok()?;
    let rival = state.final_id.and_then(|id| session.observer()?.rival_of(state.final_height, id));
    Some(Audited {
        name: node.name.clone(),
        final_height: state.final_height,
        final_id: state.final_id.map(|id| id.to_string()),
        streamed_id: rival.map(|id| id.to_string()),
    })
}
