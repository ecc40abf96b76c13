//! The implementation of the `Files` gRPC service.

use futures::stream::{self, BoxStream, StreamExt as _};
use netsplit_files::{FileError, Progress, Swarm};
use netsplit_proto::files::{self as wire, files_server};
use tonic::{Request, Response, Result, Status, Streaming};

use crate::files::{Files, Host};
use netsplit_node_api::parse;

#[tonic::async_trait]
impl files_server::Files for Files {
    type AddStream = BoxStream<'static, Result<wire::File>>;
    type ReadStream = BoxStream<'static, Result<wire::Chunk>>;

    async fn add(&self, request: Request<Streaming<wire::AddRequest>>) -> Result<Response<Self::AddStream>> {
        Ok(Response::new(stream::once(self.clone().take_in(request.into_inner())).boxed()))
    }

    async fn fetch(&self, request: Request<wire::FileId>) -> Result<Response<wire::File>> {
        let id = parse(&request.get_ref().id)?;
        self.call(move |swarm| swarm.fetch(id)).await.map(shown).map(Response::new)
    }

    async fn list(&self, _: Request<wire::ListRequest>) -> Result<Response<wire::FileList>> {
        Ok(Response::new(wire::FileList {
            files: self.call(|swarm| Ok(swarm.list())).await?.into_iter().map(shown).collect(),
        }))
    }

    async fn read(&self, request: Request<wire::FileId>) -> Result<Response<Self::ReadStream>> {
        let id = parse(&request.get_ref().id)?;
        let chunks = stream::try_unfold((self.clone(), 0), move |(files, piece)| async move {
            let bytes = files.call(move |swarm| swarm.read(id, piece)).await?;
            Ok(bytes.map(|bytes| (wire::Chunk { bytes: bytes.into() }, (files, piece + 1))))
        });
        Ok(Response::new(chunks.boxed()))
    }

    async fn remove(&self, request: Request<wire::FileId>) -> Result<Response<wire::FileId>> {
        let id = parse(&request.get_ref().id)?;
        self.call(move |swarm| swarm.remove(id)).await.map(|()| Response::new(request.into_inner()))
    }
}

impl Files {
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Swarm<Host>) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T> {
        answer(self.ask(work).await)
    }

    async fn take_in(self, mut parts: Streaming<wire::AddRequest>) -> Result<wire::File> {
        let wire::AddRequest { name, size, bytes } =
            parts.message().await?.ok_or_else(|| Status::invalid_argument("nothing was sent"))?;
        let (mut upload, mut next) = (self.call(move |swarm| swarm.upload(size)).await?, Some(bytes));
        while let Some(bytes) = next {
            upload = blocking(move || upload.write(&bytes).map(|()| upload)).await?;
            next = parts.message().await?.map(|part| part.bytes);
        }
        let (id, upload) = blocking(move || Ok((upload.finish()?, upload))).await?;
        self.call(move |swarm| swarm.add(id, &name, &upload)).await.map(shown)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileError> + Send + 'static,
) -> Result<T> {
    answer(tokio::task::spawn_blocking(work).await.ok())
}

fn answer<T>(done: Option<Result<T, FileError>>) -> Result<T> {
    done.ok_or_else(|| Status::unavailable("the node is too busy, or stops"))?.map_err(|error| match error {
        FileError::NoRoom { .. } | FileError::TooMany => Status::resource_exhausted(error.to_string()),
        FileError::OtherSize(_) => Status::invalid_argument(error.to_string()),
        FileError::Unknown(_) => Status::not_found(error.to_string()),
        FileError::NotWhole => Status::failed_precondition(error.to_string()),
        FileError::Disk(_) => Status::internal(error.to_string()),
    })
}

fn shown(progress: Progress) -> wire::File {
    let Progress { id, name, size, bytes, is_whole, is_carried, peers, bytes_per_second, parts, problem } =
        progress;
    wire::File {
        id: id.to_string(),
        name,
        size,
        bytes,
        is_whole,
        is_carried,
        peers: peers as u32,
        bytes_per_second,
        parts,
        problem,
    }
}
