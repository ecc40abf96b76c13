//! Tests that measurements detect link tables that were applied incorrectly.

use std::sync::Mutex as SyncMutex;

use async_trait::async_trait;
use netsplit_backend::{
    BackendError, Counters, ExecExit, ExecStdio, LinkEvidence, LinkRequest, LinksRequest, NodeArtifacts,
    NodePlace, NodeSignal, NodeStatus, NodeStream, Observed,
};
use netsplit_spec::Document;

use super::*;

const MS: Duration = Duration::from_millis(1);

/// A backend whose links follow the table, except for one injected error. All other operations fail.
#[derive(Debug)]
struct WrongLinks {
    mistake: fn(&mut LinkRequest),
    applied: SyncMutex<LinksRequest>,
}

fn unsupported<T>() -> Result<T, BackendError> {
    Err(BackendError::Invalid("only links are supported".to_owned()))
}

#[async_trait]
impl Backend for WrongLinks {
    async fn apply(&self, desired: Desired) -> Result<(), BackendError> {
        *self.applied.lock().unwrap() = desired.links;
        Ok(())
    }

    async fn links(&self) -> Result<LinksEvidence, BackendError> {
        let LinksRequest { base, faulted, .. } = self.applied.lock().unwrap().clone();
        let is_base = |link: &&LinkRequest| faulted.iter().all(|fault| fault.number != link.number);
        let measure = |link: &LinkRequest| {
            let mut link = link.clone();
            (self.mistake)(&mut link);
            LinkEvidence {
                from: link.from,
                to: link.to,
                sent: 200,
                received: 200,
                duplicated: 0,
                reordered: 0,
                latency_us: Some(link.state.latency.as_micros() as i64),
                samples: 33,
                spread_us: None,
                rate: None,
                late_us: 0,
                counters: Counters::default(),
            }
        };
        let links = base.iter().filter(is_base).chain(&faulted).map(measure).collect();
        Ok(LinksEvidence { links, ..LinksEvidence::default() })
    }

    async fn observe(&self) -> Observed {
        Observed { cuts: unsupported(), nodes: unsupported(), settings: unsupported() }
    }

    fn places(&self, _: &[String]) -> Result<Vec<NodePlace>, BackendError> {
        unsupported()
    }

    async fn start(&self, _: Vec<NodeArtifacts>) -> Result<(), BackendError> {
        unsupported()
    }

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError> {
        unsupported()
    }

    async fn connect(&self, _: &str, _: u16) -> Result<NodeStream, BackendError> {
        unsupported()
    }

    async fn renew(&self) -> Result<(), BackendError> {
        unsupported()
    }

    async fn exec(&self, _: &str, _: Vec<String>, _: ExecStdio) -> Result<ExecExit, BackendError> {
        unsupported()
    }

    async fn follow_log(
        &self,
        _: &str,
        _: netsplit_backend::LogAsks,
        _: &dyn netsplit_backend::LogSink,
    ) -> Result<(), BackendError> {
        unreachable!("faults read no log")
    }

    async fn run_script(
        &self,
        _: &netsplit_backend::ScriptRequest,
        _: &dyn netsplit_backend::ScriptSink,
    ) -> Result<netsplit_backend::ScriptExit, BackendError> {
        unreachable!("faults run no script")
    }

    async fn signal(&self, _: &str, _: NodeSignal) -> Result<(), BackendError> {
        unsupported()
    }

    async fn restart(&self, _: &str) -> Result<(), BackendError> {
        unsupported()
    }

    async fn stop(&self) -> Result<(), BackendError> {
        unsupported()
    }
}

/// Measures the links, and returns the problem of the base links and the state of a fault. The base latency
/// is 30 ms from v-0 to v-1, and 70 ms back. The fault sets the latency from v-0 to v-2 to 73 ms.
async fn measured(mistake: fn(&mut LinkRequest)) -> (Option<String>, String) {
    let text = "{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {name: t}, spec: {consensus: {bft: {blockTime: 1s}}, \
                nodes: [{name: v, role: validator, count: 3, regions: [x, y]}], \
                links: {matrix: [{from: x, to: y, latency: 30ms}, {from: y, to: x, latency: 70ms}]}}}";
    let Document::Testnet(testnet) = netsplit_spec::parse(text, "t.yaml").unwrap().remove(0) else {
        panic!("it is a testnet")
    };
    let backend = Arc::new(WrongLinks { mistake, applied: SyncMutex::default() });
    let table = FaultTable::new(Arc::clone(&backend) as Arc<dyn Backend>, LinkBook::new(&testnet), MS);
    table.begin().await.unwrap();
    let links = netsplit_spec::Links { latency: Some(73 * MS), ..netsplit_spec::Links::default() };
    let (from, to) = (vec!["v-0".to_owned()], vec!["v-2".to_owned()]);
    table.add(Shape::Link { from, to, one_way: true, links }, None).await.unwrap();
    let seen = backend.links().await.unwrap();
    table.judge_links(&mut *table.entries.lock().await, seen).await;
    let fault = table.watch().borrow()[0].clone();
    (table.links_seen().review.base_problem, format!("{}: {}", fault.stage().as_str(), fault.evidence_text()))
}

#[tokio::test]
async fn wrongly_applied_links_are_found_by_measuring() {
    let (base, fault) = measured(|_| {}).await;
    assert_eq!(base, None);
    assert!(fault.starts_with("proven: 1 links measured: 73.00 to 73.00 ms"), "{fault}");

    // A published tool has had this bug.
    let (base, fault) = measured(|link| link.state.latency = link.state.latency.min(7 * MS)).await;
    assert_eq!(base.as_deref(), Some("packets from v-0 to v-1 take 7.00 ms, not 30.00 ms"));
    assert_eq!(fault, "applying: packets from v-0 to v-2 take 7.00 ms, not 73.00 ms");

    let (base, fault) = measured(|link| std::mem::swap(&mut link.from, &mut link.to)).await;
    assert_eq!(base.as_deref(), Some("packets from v-1 to v-0 take 30.00 ms, not 70.00 ms"));
    assert_eq!(fault, "applying: the link from v-0 to v-2 is not measured");
}
