//! Tests of leader election against a mock API server.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use http::{Method, Request, Response};
use kube::client::Body;

use super::*;

/// A mock API server that stores one Lease, and can delay its responses.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<Kept>>);

#[derive(Default)]
struct Kept {
    lease: Option<Lease>,
    version: u64,
    /// The delays of the next responses. The requests themselves take effect immediately.
    late: Vec<Duration>,
}

impl Server {
    fn client(&self) -> Client {
        let server = self.clone();
        let answer = move |request: Request<Body>| {
            let server = server.clone();
            async move { Ok::<_, Infallible>(server.answer(request).await) }
        };
        Client::new(tower::service_fn(answer), "ns")
    }

    fn stand(&self, identity: &str) -> Election {
        Election::new(self.client(), "ns", identity.to_owned(), None)
    }

    async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let method = request.method().clone();
        let sent = request.into_body().collect_bytes().await.expect("a request has a body");
        let (late, (code, lease)) = {
            let mut kept = self.0.lock().unwrap();
            (kept.late.pop(), kept.take(&method, &sent))
        };
        sleep(late.unwrap_or_default()).await;
        let body = match lease {
            Some(lease) => serde_json::to_vec(&lease),
            None => serde_json::to_vec(&serde_json::json!({
                "kind": "Status", "status": "Failure", "code": code, "message": "no",
                "reason": if code == 404 { "NotFound" } else { "Conflict" },
            })),
        };
        let body = Body::from(body.expect("it can be written"));
        Response::builder().status(code).body(body).expect("it is an answer")
    }

    fn holder(&self) -> Option<String> {
        self.0.lock().unwrap().lease.as_ref().and_then(holder).map(str::to_owned)
    }
}

impl Kept {
    fn take(&mut self, method: &Method, sent: &[u8]) -> (u16, Option<Lease>) {
        if *method == Method::GET {
            return (if self.lease.is_some() { 200 } else { 404 }, self.lease.clone());
        }
        let mut lease: Lease = serde_json::from_slice(sent).expect("a Lease is sent");
        let version = |lease: &Lease| lease.metadata.resource_version.clone();
        if self.lease.as_ref().and_then(version) != version(&lease) {
            return (409, None);
        }
        self.version += 1;
        lease.metadata.resource_version = Some(self.version.to_string());
        self.lease = Some(lease.clone());
        (200, Some(lease))
    }
}

async fn leads_for(election: &mut Election, time: Duration) -> Result<(), String> {
    timeout(time, election.keep()).await.map_or(Ok(()), Err)
}

#[tokio::test(start_paused = true)]
async fn slow_answers_do_not_end_leadership() {
    // The first two cases delay one response, and the third delays many.
    let one = |secs| vec![Duration::from_secs(secs)];
    for late in [one(3), one(60), vec![Duration::from_millis(2_500); 20]] {
        let server = Server::default();
        let mut election = server.stand("a");
        election.win().await;
        server.0.lock().unwrap().late.clone_from(&late);
        assert_eq!(leads_for(&mut election, Duration::from_secs(30)).await, Ok(()), "{late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_answers_gives_up_before_others_take_over_and_retakes_its_lease() {
    let server = Server::default();
    let mut election = server.stand("a");
    let (first, tenure) = election.win().await;
    server.0.lock().unwrap().late = vec![Duration::from_mins(1); 10];
    let began = Instant::now();
    let why = election.keep().await;
    assert!(why.contains("could not be renewed for 5.5 s") && began.elapsed() < LEASE, "{why}");
    assert!(tenure.end() <= Instant::now());

    server.0.lock().unwrap().late.clear();
    let began = Instant::now();
    let (second, _) = election.win().await;
    assert!(second > first && began.elapsed() < TRY_EVERY, "it waited for itself");
}

#[tokio::test(start_paused = true)]
async fn one_leads_and_another_one_takes_over() {
    let server = Server::default();
    let (mut one, mut other) = (server.stand("a"), server.stand("b"));
    one.win().await;
    timeout(LEASE.mul_f32(0.8), other.win()).await.map(drop).unwrap_err();
    other.win().await;
    assert_eq!(server.holder().as_deref(), Some("b"));
    // This simulates a process that was paused, and still believes that it is the leader.
    one.tenure.extend(Instant::now() + LEADS_FOR);
    assert_eq!(leads_for(&mut one, LEASE).await, Err("another operator leads".to_owned()));

    // A successor does not have to wait for a released Lease to expire.
    other.resign().await;
    assert_eq!(server.holder(), None);
    let began = Instant::now();
    one.win().await;
    assert!(began.elapsed() < TRY_EVERY);

    server.0.lock().unwrap().lease = None;
    assert_eq!(leads_for(&mut one, LEASE).await, Err("the Lease was deleted".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_is_not_netsplits_is_left_alone() {
    let server = Server::default();
    let metadata = ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() };
    server.0.lock().unwrap().lease = Some(Lease { metadata, spec: None });
    let why = server.stand("a").try_win().await.unwrap_err().to_string();
    assert!(why.contains("is not netsplit's") && why.contains("kubectl -n ns delete lease"), "{why}");
    assert_eq!(server.holder(), None);
}
