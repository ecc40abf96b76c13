//! The gRPC service: authenticates agents and serves the stream of each.

use std::{
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt as _, future};
use netsplit_proto::agent::{AgentReport, Hello, LinkTable, tables_server::Tables};
use tokio::time::timeout;
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::{
    Key, PodIdentity, ReviewError, TableHub,
    testnet::{JoinError, Newcomer},
    wire::{PROTOCOL, read_version},
};

/// The time within which an agent must send its first report.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC service of a [`TableHub`].
#[derive(Debug, Clone)]
pub struct TablesService {
    hub: Arc<TableHub>,
}

impl TablesService {
    pub(super) fn new(hub: Arc<TableHub>) -> Self {
        Self { hub }
    }
}

#[tonic::async_trait]
impl Tables for TablesService {
    type FollowStream = Pin<Box<dyn Stream<Item = Result<LinkTable, Status>> + Send>>;

    async fn follow(
        &self,
        request: Request<Streaming<AgentReport>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.hub.leading()?;
        let token = bearer(request.metadata())?;
        let identity = self.hub.reviewer.review(&token).await.map_err(|error| match error {
            ReviewError::Refused(_) => Status::unauthenticated(error.to_string()),
            ReviewError::Unavailable(_) => Status::unavailable(error.to_string()),
        })?;
        let mut reports = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, reports.message())
            .await
            .map_err(|_| Status::deadline_exceeded("the first report did not arrive in time"))??;
        let first =
            first.ok_or_else(|| Status::invalid_argument("the stream ended before its first report"))?;
        let newcomer = newcomer(&identity, &first)?;
        let joined = self.hub.join(&identity, newcomer)?;
        let hub = Arc::clone(&self.hub);
        let JoinedStream { key, registration, node, stream, tables } = joined;
        tokio::spawn(async move {
            // If the agent is lost, its stream ends when the keepalive times out, at the latest.
            while let Ok(Some(report)) = reports.message().await {
                if !hub.update(&key, registration, |testnet| {
                    testnet.report(&node, stream, report, Instant::now());
                }) {
                    return;
                }
            }
            hub.update(&key, registration, |testnet| testnet.leave(&node, stream));
        });
        // The stream of tables ends when the operator resigns, the testnet is dropped or the pod is replaced.
        let tables = WatchStream::new(tables).filter_map(|table| future::ready(table.map(Ok)));
        Ok(Response::new(Box::pin(tables)))
    }
}

/// The registration of an agent's stream in the hub.
struct JoinedStream {
    key: Key,
    registration: u64,
    node: String,
    stream: u64,
    tables: tokio::sync::watch::Receiver<Option<LinkTable>>,
}

impl TableHub {
    fn leading(&self) -> Result<(), Status> {
        self.state.lock().term.map(drop).ok_or_else(|| Status::unavailable("not the leader"))
    }

    fn join(&self, identity: &PodIdentity, newcomer: Newcomer) -> Result<JoinedStream, Status> {
        let mut state = self.state.lock();
        let of_pod = state.testnets.iter_mut().filter(|((namespace, _), _)| *namespace == identity.namespace);
        let mut found = None;
        for (key, entry) in of_pod {
            if let Some(node) = entry.testnet.node_of(&identity.pod) {
                found = Some((key.clone(), entry, node));
                break;
            }
        }
        let Some((key, entry, node)) = found else {
            // The agent should retry, since a new leader registers its testnets one after the other.
            return Err(Status::unavailable(format!("pod {} belongs to no known testnet", identity.pod)));
        };
        let registration = entry.registration;
        let (stream, tables) =
            entry.testnet.join(&node, newcomer, Instant::now()).map_err(|error| match error {
                JoinError::LaterLeader(_) => Status::failed_precondition(error.to_string()),
                JoinError::OtherPod(_) | JoinError::AddressTaken { .. } => {
                    Status::unavailable(error.to_string())
                }
            })?;
        Ok(JoinedStream { key, registration, node, stream, tables })
    }

    /// Changes a testnet if its registration is still the same; otherwise returns `false`.
    fn update(&self, key: &Key, registration: u64, work: impl FnOnce(&mut super::TestnetState)) -> bool {
        let mut state = self.state.lock();
        let Some(entry) = state.testnets.get_mut(key).filter(|entry| entry.registration == registration)
        else {
            return false;
        };
        work(&mut entry.testnet);
        true
    }
}

fn bearer(metadata: &MetadataMap) -> Result<String, Status> {
    metadata
        .get("authorization")
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.strip_prefix("Bearer "))
        .map(str::to_owned)
        .ok_or_else(|| Status::unauthenticated("no bearer token"))
}

/// Checks an agent's hello against its token.
fn newcomer(identity: &PodIdentity, first: &AgentReport) -> Result<Newcomer, Status> {
    let Hello { protocol, pod, uid, addresses, boot, unable, cannot_shape } =
        first.hello.clone().ok_or_else(|| Status::invalid_argument("the first report has no hello"))?;
    if pod != identity.pod || uid != identity.uid {
        return Err(Status::permission_denied(format!(
            "the token belongs to pod {} ({}), not to {pod} ({uid})",
            identity.pod, identity.uid
        )));
    }
    let address = addresses.iter().find_map(|address| address.parse::<IpAddr>().ok());
    let address = address
        .filter(|address| !address.is_loopback() && !address.is_unspecified() && !address.is_multicast())
        .ok_or_else(|| Status::invalid_argument("the agent reports no address of its pod"))?;
    Ok(Newcomer {
        pod,
        uid,
        boot,
        is_outdated: protocol != PROTOCOL,
        address,
        unable: Some(unable).filter(|why| !why.is_empty()),
        cannot_shape: Some(cannot_shape).filter(|why| !why.is_empty()),
        applied: first.applied.as_ref().map(read_version),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_of_another_version_joins_as_outdated() {
        let identity = PodIdentity { namespace: "n".to_owned(), pod: "t-a".to_owned(), uid: "u".to_owned() };
        for (protocol, is_outdated) in [(PROTOCOL - 1, true), (PROTOCOL, false), (PROTOCOL + 1, true)] {
            let (pod, uid) = (identity.pod.clone(), identity.uid.clone());
            let hello =
                Hello { protocol, pod, uid, addresses: vec!["192.0.2.1".to_owned()], ..Hello::default() };
            let first = AgentReport { hello: Some(hello), ..AgentReport::default() };
            assert_eq!(newcomer(&identity, &first).unwrap().is_outdated, is_outdated);
        }
    }
}
