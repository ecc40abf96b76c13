//! Probes a node that is mute, to tell a hang from a slow answer and from a broken path to the node.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use netsplit_backend::BackendError;
use netsplit_observe::NodeView;
use netsplit_plan::PlannedNode;
use tokio::{task::JoinSet, time::timeout};

use crate::{Session, unix_ms};

/// No node listens on this port, so its kernel refuses the connection. A node that hangs may accept none on its own
/// port, once the backlog is full.
const CLOSED_PORT: u16 = 9;
const CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// What has been found out about a node that is mute.
#[derive(Default)]
pub(crate) struct Probe {
    pub is_reachable: bool,
    pub has_answered: bool,
}

/// Returns whether the node's kernel answers on the path that netsplit's calls take.
async fn is_reachable(session: &Session, node: &PlannedNode) -> bool {
    let answers =
        async |port: u16| match timeout(CONNECT_WITHIN, session.backend.connect(&node.name, port)).await {
            Ok(Ok(_)) => true,
            Ok(Err(BackendError::Connect { source, .. })) => source.kind() == ErrorKind::ConnectionRefused,
            Ok(Err(_)) | Err(_) => false,
        };
    // A network policy may drop the packets for any port but the node's own.
    answers(CLOSED_PORT).await || answers(session.chain.ports(node.index).api).await
}

/// Probes a node if it is mute or has never answered. `call` is the request that the node has yet to answer, which stays
/// open across samples.
pub(crate) async fn probe(
    session: &Arc<Session>,
    node: &PlannedNode,
    view: &NodeView,
    call: &mut JoinSet<bool>,
) -> Probe {
    if !view.is_mute(unix_ms()) && !view.has_never_answered() {
        return Probe::default();
    }
    let has_answered = matches!(call.try_join_next(), Some(Ok(true)));
    if call.is_empty() {
        let client = Arc::clone(&session.clients[node.index]);
        call.spawn(async move { client.answers().await });
    }
    Probe { is_reachable: is_reachable(session, node).await, has_answered }
}
