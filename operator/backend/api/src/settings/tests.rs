//! Tests of how settings are applied to a simulated node, renewed, and reported as lost.

use std::{
    fs,
    os::fd::AsRawFd as _,
    sync::{Arc, Mutex},
};

use netsplit_proto::admin::{
    self as wire, GetClockRequest,
    admin_server::{Admin, AdminServer},
};
use tokio::{net::UnixListener, runtime::Runtime, time::timeout};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use super::*;

const LEASE: Duration = Duration::from_secs(30);

/// A simulated node process that has only a clock, and never lets a lease expire.
#[derive(Debug, Clone, Default)]
struct Process {
    offset_ms: Arc<Mutex<i64>>,
    /// The offsets and leases that the process received, in order.
    given: Arc<Mutex<Vec<(i64, u64)>>>,
    /// A lock that simulates a pause: the process does not answer `get_clock` while it is locked.
    pause: Arc<tokio::sync::Mutex<()>>,
}

impl Process {
    fn set(&self, offset_ms: i64) {
        *self.offset_ms.lock().unwrap() = offset_ms;
    }

    fn offsets(&self) -> Vec<i64> {
        self.given.lock().unwrap().iter().map(|(offset_ms, _)| *offset_ms).collect()
    }

    fn lease_ms(&self) -> u64 {
        self.given.lock().unwrap().last().map_or(0, |(_, lease_ms)| *lease_ms)
    }

    fn clock(&self) -> Response<wire::Clock> {
        Response::new(seen(*self.offset_ms.lock().unwrap(), false).node)
    }
}

#[tonic::async_trait]
impl Admin for Process {
    async fn get_clock(&self, _: Request<GetClockRequest>) -> Result<Response<wire::Clock>, Status> {
        let _running = self.pause.lock().await;
        Ok(self.clock())
    }

    async fn set_clock(&self, request: Request<Setting>) -> Result<Response<wire::Clock>, Status> {
        let Setting { offset_ms, lease_ms, .. } = request.into_inner();
        self.given.lock().unwrap().push((offset_ms, lease_ms));
        self.set(offset_ms);
        Ok(self.clock())
    }
}

/// A guard that closes the connections when it is dropped, as the exit of a process does.
struct Life(Option<Runtime>);

impl Drop for Life {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

/// A folder whose path is longer than a socket's address may be.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join("deep/".repeat(25))).unwrap();
        Self(folder)
    }

    fn socket(&self) -> PathBuf {
        self.0.path().join("deep/".repeat(25)).join("admin.sock")
    }

    /// Starts a process that listens on the socket in place of any earlier one.
    fn start(&self) -> (Process, Life) {
        fs::remove_file(self.socket()).ok();
        let folder = fs::File::open(self.socket().parent().unwrap()).unwrap();
        let short = format!("/proc/self/fd/{}/admin.sock", folder.as_raw_fd());
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap();
        let listener = {
            let _inside = runtime.enter();
            UnixListener::bind(short).unwrap()
        };
        let process = Process::default();
        let server = Server::builder()
            .add_service(AdminServer::new(process.clone()))
            .serve_with_incoming(UnixListenerStream::new(listener));
        runtime.spawn(async move { server.await.unwrap() });
        (process, Life(Some(runtime)))
    }
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    netsplit_testkit::until_async(what, Duration::from_secs(10), condition).await;
}

fn clock(offset_ms: i64) -> Setting {
    Setting { offset_ms, ..Setting::default() }
}

fn seen(offset_ms: i64, strayed: bool) -> SettingSeen {
    SettingSeen::new(
        wire::Clock { offset_ms, setting: Some(clock(offset_ms)), ..wire::Clock::default() },
        strayed,
    )
}

fn shows(node: &NodeSetting, offset_ms: i64) -> bool {
    node.seen() == Some(seen(offset_ms, false))
}

/// Returns a node whose process has confirmed an offset of 2 s. The process runs until the last value of the
/// tuple is dropped.
async fn two_seconds_ahead(lease: Duration) -> (NodeSetting, Process, (Life, Folder)) {
    let folder = Folder::new();
    let (process, life) = folder.start();
    let node = NodeSetting::follow(folder.socket());
    node.set(clock(2_000), lease);
    node.shows(clock(2_000)).await;
    (node, process, (life, folder))
}

#[tokio::test]
async fn a_clock_is_not_changed_until_a_setting_is_desired() {
    let folder = Folder::new();
    let node = NodeSetting::follow(folder.socket());
    assert_eq!(node.seen(), None);
    let (process, _life) = folder.start();
    process.set(700);
    until("it is read", || shows(&node, 700)).await;
    assert!(process.offsets().is_empty(), "an earlier leader may have set it");
    node.set(clock(0), Duration::ZERO);
    until("it is right", || shows(&node, 0)).await;
    node.set(clock(-2_000), LEASE);
    node.shows(clock(-2_000)).await;
    assert_eq!(process.offsets(), [0, -2_000]);
    assert!((29_000..=30_000).contains(&process.lease_ms()), "{}", process.lease_ms());
    node.set(clock(0), LEASE);
    node.shows(clock(0)).await;
}

#[tokio::test]
async fn a_lease_is_renewed_only_when_the_setting_is_renewed() {
    let (node, process, _alive) = two_seconds_ahead(LEASE).await;
    sleep(3 * BUSY).await;
    assert_eq!(process.offsets(), [2_000]);
    node.set(clock(2_000), 2 * LEASE);
    until("it is renewed", || process.lease_ms() > 50_000).await;
    assert_eq!(process.offsets(), [2_000, 2_000]);
}

/// Applying the setting again in the same process would hide the gap in the fault.
#[tokio::test]
async fn a_clock_that_lost_its_setting_is_reported_and_not_set_again() {
    let (node, process, _alive) = two_seconds_ahead(LEASE).await;
    process.set(0);
    let strayed = |offset_ms| Some(seen(offset_ms, true));
    until("it is seen", || node.seen() == strayed(0)).await;
    node.set(clock(2_000), LEASE);
    // The loss is still reported if the setting returns by itself.
    process.set(2_000);
    until("it is seen", || node.seen() == strayed(2_000)).await;
    sleep(3 * BUSY).await;
    assert_eq!(process.offsets(), [2_000]);
    // These offsets occur when a second fault is added, and then both are healed.
    for offset_ms in [2_500, 2_000, 0] {
        node.set(clock(offset_ms), LEASE);
        until("the loss is still reported", || node.seen() == strayed(offset_ms)).await;
        assert!(node.seen().unwrap().shows(clock(offset_ms)), "the change is confirmed all the same");
    }
    node.set(clock(500), LEASE);
    node.shows(clock(500)).await;
}

#[tokio::test]
async fn a_setting_that_is_lost_while_the_node_answers_late_is_reported() {
    let (node, process, _alive) = two_seconds_ahead(LEASE).await;
    // The second round shows that a loss which was already seen is not forgotten either.
    for _ in 0..2 {
        let paused = process.pause.lock().await;
        until("a call has timed out", || node.seen().is_none()).await;
        process.set(0);
        drop(paused);
        until("it answers", || node.seen().is_some()).await;
        assert_eq!(node.seen(), Some(seen(0, true)));
    }
    assert_eq!(process.offsets(), [2_000]);
}

#[tokio::test]
async fn a_setting_that_is_lost_just_before_it_is_replaced_is_reported() {
    for next_ms in [0, 500] {
        let (node, process, _alive) = two_seconds_ahead(LEASE).await;
        let paused = process.pause.lock().await;
        until("a call has timed out", || node.seen().is_none()).await;
        process.set(0);
        node.set(clock(next_ms), LEASE);
        drop(paused);
        until("it answers", || node.seen().is_some()).await;
        assert_eq!(node.seen(), Some(seen(next_ms, true)));
    }
}

#[tokio::test]
async fn a_node_that_resumes_without_its_setting_is_reported_and_one_that_has_it_is_renewed() {
    const SHORT_LEASE: Duration = Duration::from_secs(2);
    let resume_with = async |offset_ms| {
        let (node, process, _alive) = two_seconds_ahead(SHORT_LEASE).await;
        let paused = process.pause.lock().await;
        sleep(SHORT_LEASE).await;
        until("a call has timed out", || node.seen().is_none()).await;
        process.set(offset_ms);
        node.set(clock(2_000), LEASE);
        drop(paused);
        until("it answers", || node.seen().is_some()).await;
        if offset_ms != 0 {
            until("it is renewed", || process.lease_ms() > 10_000).await;
        }
        node.seen()
    };
    let seen_after = tokio::join!(resume_with(0), resume_with(2_000));
    assert_eq!(seen_after, (Some(seen(0, true)), Some(seen(2_000, false))));
}

#[tokio::test]
async fn a_setting_that_outlasts_its_lease_is_removed() {
    let (node, _process, _alive) = two_seconds_ahead(Duration::from_secs(2)).await;
    until("it is removed", || node.seen() == Some(seen(0, true))).await;
}

#[tokio::test]
async fn a_restarted_node_gets_its_setting_for_the_rest_of_the_lease() {
    let folder = Folder::new();
    let (_, life) = folder.start();
    let node = NodeSetting::follow(folder.socket());
    node.set(clock(2_000), Duration::from_secs(3));
    node.shows(clock(2_000)).await;
    drop(life);
    until("it is gone", || node.seen().is_none()).await;
    let (process, life) = folder.start();
    node.shows(clock(2_000)).await;
    assert!(process.offsets() == [2_000] && process.lease_ms() < 3_000, "{process:?}");
    drop(life);
    sleep(Duration::from_secs(3)).await;
    let (process, _life) = folder.start();
    let strayed = Some(seen(0, true));
    until("its lease has ended", || node.seen() == strayed).await;
    assert!(process.offsets().is_empty(), "{process:?}");
}

/// The node can create any socket in its folder.
#[tokio::test]
async fn a_socket_that_never_answers_is_given_up() {
    let folder = Folder::new();
    let node = NodeSetting::follow(folder.socket());
    node.set(clock(2_000), LEASE);
    let path = fs::File::open(folder.socket().parent().unwrap()).unwrap();
    let short = format!("/proc/self/fd/{}/admin.sock", path.as_raw_fd());
    let listener = UnixListener::bind(short).unwrap();
    let (silent, _) = listener.accept().await.unwrap();
    let (again, _) = timeout(3 * CALL_LIMIT, listener.accept()).await.unwrap().unwrap();
    assert_eq!(node.seen(), None);
    drop((silent, again, listener));
    let (_, _life) = folder.start();
    node.shows(clock(2_000)).await;
}
