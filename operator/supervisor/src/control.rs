//! The gRPC service on the supervisor's control socket.

use std::{os::unix::fs::PermissionsExt as _, pin::Pin, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::Stream;
use netsplit_control::{progress, selector};
use netsplit_engine::{LoadProgress, Shutdown, faults::Shape};
use netsplit_proto::control::{
    AddFaultRequest, ChangeRequest, ChangeResponse, DownRequest, DownResponse, EndExperimentRequest,
    EndExperimentResponse, ExperimentEvent, Fault, GetLinksRequest, GetPageRequest, GetTestnetRequest,
    HealRequest, HealResponse, Links, LoadProgress as ControlLoadProgress, Page, RestartRequest,
    RestartResponse, RunExperimentRequest, RunLoadRequest, Testnet as TestnetState, WatchTestnetRequest,
    control_server::{Control, ControlServer},
};
use netsplit_spec::Document;
use tokio::{net::UnixListener, sync::mpsc};
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::{Request, Response, Status};

use super::{
    experiment::{self, Runs},
    testnet::{self, Testnet},
};

/// How often the state is checked for changes to send to watchers.
const WATCH_EVERY: Duration = Duration::from_millis(100);
/// The shorter interval, per node, while a watcher waits for the first final blocks.
const WATCH_START_EVERY: Duration = Duration::from_millis(5);

/// The number of events that can be queued for a slow reader.
const PENDING_EVENTS: usize = 64;

type Events<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Serves until the task is aborted.
pub async fn serve(testnet: Arc<Testnet>, shutdown: Shutdown) -> Result<()> {
    let path = testnet.dir.control_socket();
    let listener =
        UnixListener::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))
        .with_context(|| format!("cannot set the permissions of {}", path.display()))?;
    tonic::transport::Server::builder()
        .add_service(ControlServer::new(Service { testnet, shutdown, runs: Runs::default() }))
        .serve_with_incoming(UnixListenerStream::new(listener))
        .await
        .context("the control socket broke")
}

struct Service {
    testnet: Arc<Testnet>,
    shutdown: Shutdown,
    runs: Runs,
}

/// A guard that requests the testnet's shutdown when the stream that owns the testnet is dropped, for any
/// reason.
struct Owner(Shutdown);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.ask();
    }
}

#[tonic::async_trait]
impl Control for Service {
    async fn get_testnet(&self, _: Request<GetTestnetRequest>) -> Result<Response<TestnetState>, Status> {
        Ok(Response::new(self.testnet.state().await))
    }

    async fn get_page(&self, _: Request<GetPageRequest>) -> Result<Response<Page>, Status> {
        let page = self.testnet.page.get().cloned().map(Response::new);
        page.ok_or_else(|| Status::failed_precondition("the testnet has not started yet"))
    }

    type WatchTestnetStream = Events<TestnetState>;

    async fn watch_testnet(
        &self,
        request: Request<WatchTestnetRequest>,
    ) -> Result<Response<Self::WatchTestnetStream>, Status> {
        let owner = request.into_inner().own.then(|| Owner(self.shutdown.clone()));
        let (sender, receiver) = mpsc::channel(4);
        let testnet = Arc::clone(&self.testnet);
        tokio::spawn(async move {
            let _owner = owner;
            let mut tick = tokio::time::interval(WATCH_EVERY);
            let mut last = None;
            loop {
                tokio::select! {
                    _ = tick.tick() => {}
                    () = sender.closed() => return,
                }
                let state = testnet.state().await;
                if state.nodes.iter().any(|node| node.final_height <= state.resumed_height) {
                    tick.reset_after(WATCH_EVERY.min(WATCH_START_EVERY * state.nodes.len() as u32));
                }
                if last.as_ref() != Some(&state) {
                    last = Some(state.clone());
                    if sender.send(Ok(state)).await.is_err() {
                        return;
                    }
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn add_fault(&self, request: Request<AddFaultRequest>) -> Result<Response<Fault>, Status> {
        self.ready().await?;
        let request = request.into_inner();
        let session = &self.testnet.session();
        let shape = selector::requested(&session.spec, &request).map_err(Status::invalid_argument)?;
        let lasts = (request.for_ms > 0).then(|| Duration::from_millis(request.for_ms));
        let fault = session.faults.add_by_hand(shape, lasts).await.map_err(failed)?;
        Ok(Response::new(testnet::fault(&fault)))
    }

    async fn heal(&self, request: Request<HealRequest>) -> Result<Response<HealResponse>, Status> {
        self.ready().await?;
        let sides = match request.into_inner().selector {
            Some(selector) => {
                let shape = selector::shape(&self.testnet.session().spec, &selector)
                    .map_err(Status::invalid_argument)?;
                Some(shape.sides())
            }
            None => None,
        };
        let meant = |shape: &Shape| sides.as_ref().is_none_or(|wanted| shape.sides() == *wanted);
        let healed = self.testnet.session().faults.heal_by_hand(meant).await.map_err(failed)?;
        if healed.is_empty() && sides.is_some() {
            return Err(Status::not_found(selector::NO_SUCH_FAULT));
        }
        Ok(Response::new(HealResponse { healed: healed.iter().map(testnet::fault).collect() }))
    }

    async fn get_links(&self, _: Request<GetLinksRequest>) -> Result<Response<Links>, Status> {
        self.ready().await?;
        let links = self.testnet.session().faults.links().await;
        Ok(Response::new(Links { links: links.into_iter().map(testnet::link).collect() }))
    }

    type RunExperimentStream = Events<ExperimentEvent>;

    async fn run_experiment(
        &self,
        request: Request<RunExperimentRequest>,
    ) -> Result<Response<Self::RunExperimentStream>, Status> {
        self.ready().await?;
        let request = request.into_inner();
        let documents = netsplit_spec::parse(&request.document, &request.file)
            .map_err(|problems| Status::invalid_argument(problems.to_string()))?;
        // The file may also define a testnet, but the experiment uses the running one.
        let mut meant = documents.into_iter().filter_map(|document| match document {
            Document::Experiment(one) if request.name.is_empty() || one.name == request.name => Some(one),
            _ => None,
        });
        let (Some(mut experiment), None) = (meant.next(), meant.next()) else {
            let text = format!("{} does not contain exactly one experiment `{}`", request.file, request.name);
            return Err(Status::invalid_argument(text));
        };
        if experiment.testnet != self.testnet.session().plan.name {
            let text = format!(
                "{} is for testnet {}, not {}",
                experiment.name,
                experiment.testnet,
                self.testnet.session().plan.name
            );
            return Err(Status::invalid_argument(text));
        }
        experiment.folder = Some(request.folder.into());
        let mut valid = crate::upgrades::validate(&experiment, &self.testnet.spec().await)
            .map_err(|error| Status::invalid_argument(format!("{error:#}")))?;
        valid.begins_with_testnet = request.begins_with_testnet;
        let testnet = Arc::clone(&self.testnet);
        let registration = self.runs.begin(request.run);
        let run = |sender| experiment::run(testnet, valid, registration, sender);
        Ok(Response::new(stream_of(run, experiment::to_event)))
    }

    async fn end_experiment(
        &self,
        request: Request<EndExperimentRequest>,
    ) -> Result<Response<EndExperimentResponse>, Status> {
        let EndExperimentRequest { run, reason } = request.into_inner();
        if self.runs.end(&run, reason) {
            return Ok(Response::new(EndExperimentResponse {}));
        }
        Err(Status::not_found("this experiment does not run"))
    }

    type RunLoadStream = Events<ControlLoadProgress>;

    async fn run_load(
        &self,
        request: Request<RunLoadRequest>,
    ) -> Result<Response<Self::RunLoadStream>, Status> {
        self.ready().await?;
        let request = request.into_inner();
        let rate =
            u32::try_from(request.rate).map_err(|_| Status::invalid_argument("the rate is too high"))?;
        if request.for_ms == 0 {
            return Err(Status::invalid_argument("a load needs a duration above zero"));
        }
        let (testnet, lasts) = (Arc::clone(&self.testnet), Duration::from_millis(request.for_ms));
        let run = |sender| async move { testnet.session().load.run(rate, lasts, sender).await };
        let convert = |progress: LoadProgress| Ok(progress::to_progress(&progress.report, progress.done));
        Ok(Response::new(stream_of(run, convert)))
    }

    async fn restart(&self, request: Request<RestartRequest>) -> Result<Response<RestartResponse>, Status> {
        self.ready().await?;
        let RestartRequest { node, kill } = request.into_inner();
        let names: Vec<String> =
            self.testnet.session().plan.nodes.iter().map(|node| node.name.clone()).collect();
        if !names.contains(&node) {
            let hint = netsplit_spec::typo_hint(&node, &names);
            return Err(Status::invalid_argument(format!("no node is called `{node}`{hint}")));
        }
        self.testnet.restart(&node, kill).await.map_err(failed)?;
        Ok(Response::new(RestartResponse {}))
    }

    async fn change(&self, request: Request<ChangeRequest>) -> Result<Response<ChangeResponse>, Status> {
        self.ready().await?;
        self.testnet.change(wanted(request)?).await.map_err(failed)?;
        Ok(Response::new(ChangeResponse {}))
    }

    async fn scale(&self, request: Request<ChangeRequest>) -> Result<Response<ChangeResponse>, Status> {
        self.ready().await?;
        let (testnet, wanted) = (Arc::clone(&self.testnet), wanted(request)?);
        // Scale in a separate task, so that a caller who disconnects does not leave the change half done.
        tokio::spawn(async move { testnet.scale(wanted).await }).await.map_err(failed)?.map_err(failed)?;
        Ok(Response::new(ChangeResponse {}))
    }

    async fn down(&self, _: Request<DownRequest>) -> Result<Response<DownResponse>, Status> {
        self.shutdown.ask();
        Ok(Response::new(DownResponse {}))
    }
}

impl Service {
    async fn ready(&self) -> Result<(), Status> {
        if self.testnet.session().is_running().await {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "testnet `{}` is not running yet",
            self.testnet.session().plan.name
        )))
    }
}

/// Runs a job, and returns a stream of its converted messages, followed by its error if it fails. The job's
/// channel is closed when the reader drops the stream.
fn stream_of<T, W, J>(job: impl FnOnce(mpsc::Sender<T>) -> J, convert: fn(T) -> Result<W>) -> Events<W>
where
    T: Send + 'static,
    W: Send + 'static,
    J: Future<Output = Result<()>> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(PENDING_EVENTS);
    let (out, events) = mpsc::channel(PENDING_EVENTS);
    let job = job(sender);
    tokio::spawn(async move {
        let relay = async {
            loop {
                let event = tokio::select! { event = receiver.recv() => event, () = out.closed() => None };
                let Some(event) = event else { break };
                if out.send(convert(event).map_err(failed)).await.is_err() {
                    break;
                }
            }
            drop(receiver);
        };
        let (ended, ()) = tokio::join!(job, relay);
        if let Err(error) = ended {
            out.send(Err(failed(error))).await.ok();
        }
    });
    Box::pin(ReceiverStream::new(events))
}

fn wanted(request: Request<ChangeRequest>) -> Result<netsplit_spec::Testnet, Status> {
    serde_json::from_str(&request.into_inner().testnet)
        .map_err(|error| Status::invalid_argument(format!("the testnet is malformed: {error}")))
}

fn failed(error: impl Into<anyhow::Error>) -> Status {
    Status::failed_precondition(format!("{:#}", error.into()))
}
