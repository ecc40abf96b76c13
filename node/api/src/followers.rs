//! Streams of final blocks.

use std::pin::Pin;
use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use netsplit_core::Height;
use netsplit_proto::node as wire;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status};

use crate::convert::final_block;
use netsplit_node_runtime::feed::FinalBlock;

const MAX_FOLLOWERS: usize = 256;

pub(crate) type BlockStream = Pin<Box<dyn Stream<Item = Result<wire::FinalBlock, Status>> + Send>>;

pub(crate) struct Followers {
    places: Arc<Semaphore>,
    head: watch::Receiver<Height>,
    stop: CancellationToken,
}

impl Followers {
    pub(crate) fn new(head: watch::Receiver<Height>, stop: CancellationToken) -> Self {
        Self { places: Arc::new(Semaphore::new(MAX_FOLLOWERS)), head, stop }
    }

    /// Starts a stream of final blocks for a new follower. `first` is the oldest height that `read` can
    /// return.
    pub(crate) fn add<F>(
        &self,
        request: wire::StreamBlocksRequest,
        first: Height,
        read: impl Fn(Height) -> F + Clone + Send + 'static,
    ) -> Result<Response<BlockStream>, Status>
    where
        F: Future<Output = Result<Arc<FinalBlock>, Status>> + Send,
    {
        let wire::StreamBlocksRequest { from_height, include_transactions } = request;
        let from = if from_height == 0 { *self.head.borrow() + 1 } else { from_height };
        if from < first {
            return Err(Status::out_of_range(format!(
                "block {from} is pruned here; the first one kept is {first}"
            )));
        }
        let place = self.places.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!("{MAX_FOLLOWERS} followers are connected, the most allowed"))
        })?;
        let head = self.head.clone();
        let follow = stream::unfold(Some((from, head, place)), move |state| {
            let read = read.clone();
            async move {
                let (height, mut head, place) = state?;
                // An error means that the feed has closed because the node is stopping.
                head.wait_for(|head| *head >= height).await.ok()?;
                match read(height).await {
                    Ok(block) => {
                        Some((Ok(final_block(&block, include_transactions)), Some((height + 1, head, place))))
                    }
                    Err(status) if status.code() == tonic::Code::NotFound => {
                        let text =
                            format!("the follower is too slow: block {height} was pruned before it was read");
                        Some((Err(Status::out_of_range(text)), None))
                    }
                    Err(status) => Some((Err(status), None)),
                }
            }
        });
        let stop = self.stop.clone();
        let until_stop = follow.take_until(stop.cancelled_owned());
        Ok(Response::new(Box::pin(until_stop)))
    }
}
