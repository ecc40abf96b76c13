//! A client of one node's shared files.

use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
pub use netsplit_proto::files::File;
use netsplit_proto::files::{AddRequest, FileId, ListRequest, files_client::FilesClient};
use tonic::{Status, transport::Channel};

use super::answers::gather;
use super::client::{channel, failed, timed_call};
use netsplit_chain_api::{ClientError, Connector};

/// The maximum size of one chunk of a file that is added.
pub const CHUNK_BYTES: usize = 128 << 10;

/// The time that the other nodes get once one node has answered. It is limited because a node may hang.
const GRACE: Duration = Duration::from_secs(1);

/// Calls all nodes concurrently, without waiting for those that hang. The answers are in the order of
/// `nodes`.
pub async fn ask_all<'a, T, F: Future<Output = Result<T, ClientError>>>(
    nodes: &'a [Files],
    call: impl Fn(&'a Files) -> F,
) -> Vec<Result<T, ClientError>> {
    let answers = gather(nodes.iter().map(call), GRACE, |_, answer| answer.is_ok()).await;
    let late =
        |client: &Files| Err(ClientError::unreachable(&client.node, "its files", "it does not answer"));
    nodes.iter().zip(answers).map(|(client, answer)| answer.unwrap_or_else(|| late(client))).collect()
}

#[derive(Clone, Debug)]
pub struct Files {
    pub node: String,
    api: FilesClient<Channel>,
}

impl Files {
    pub fn new(node: &str, connector: Connector) -> Self {
        Self { node: node.to_owned(), api: FilesClient::new(channel(connector)) }
    }

    pub async fn add(
        &self,
        name: &str,
        size: u64,
        chunks: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<File, ClientError> {
        let first = stream::iter([AddRequest { name: name.to_owned(), size, bytes: Bytes::new() }]);
        let parts = first.chain(chunks.map(|bytes| AddRequest { bytes, ..AddRequest::default() }));
        let answer = timed_call(&self.node, "the file", self.api.clone().add(parts)).await?.next().await;
        answer
            .unwrap_or_else(|| Err(Status::unavailable("the node is shutting down")))
            .map_err(|status| failed(&self.node, "the file", status))
    }

    /// Adds a file of incompressible bytes that are derived from `seed`.
    pub async fn add_random(&self, name: &str, size: u64, seed: u64) -> Result<File, ClientError> {
        let mut random = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
        let chunks = (0..size).step_by(CHUNK_BYTES).map(move |at| {
            let mut chunk = vec![0; CHUNK_BYTES.min((size - at) as usize)];
            random.fill(&mut chunk);
            chunk.into()
        });
        self.add(name, size, stream::iter(chunks)).await
    }

    /// Starts the download of a file if necessary, and returns its progress.
    pub async fn fetch(&self, id: &str) -> Result<File, ClientError> {
        timed_call(&self.node, "the download", self.api.clone().fetch(FileId { id: id.to_owned() })).await
    }

    pub async fn list(&self) -> Result<Vec<File>, ClientError> {
        Ok(timed_call(&self.node, "its files", self.api.clone().list(ListRequest {})).await?.files)
    }

    pub async fn read(
        &self,
        id: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, ClientError>>, ClientError> {
        let chunks =
            timed_call(&self.node, "the file", self.api.clone().read(FileId { id: id.to_owned() })).await?;
        Ok(chunks.map_ok(|chunk| chunk.bytes).map_err(|status| failed(&self.node, "the file", status)))
    }

    pub async fn remove(&self, id: &str) -> Result<(), ClientError> {
        timed_call(&self.node, "the removal", self.api.clone().remove(FileId { id: id.to_owned() }))
            .await
            .map(drop)
    }
}
