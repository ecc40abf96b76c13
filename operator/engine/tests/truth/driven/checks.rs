//! The model's logs, metrics, answers and script.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use netsplit_backend::{BackendError, LogAsks, LogSink, ScriptExit};
use netsplit_chain_api::{ClientError, Inspector};
use netsplit_plan::experiment::Answer;
use tokio::time::sleep;

use super::{Shared, now_ms};
use crate::checks::Check;

const POLL: Duration = Duration::from_millis(50);

fn check(shared: &Shared) -> Check {
    shared.model().chain.world.check.clone().expect("only a check asks")
}

pub async fn follow_log(shared: &Shared, node: usize, asks: LogAsks, sink: &dyn LogSink) {
    let check = check(shared);
    let mut read_ms = now_ms();
    sink.opened(Some(b"started\n"), false);
    while asks.has_changed().is_ok() {
        sleep(POLL).await;
        let line_ms = check.line_ms(node).filter(|at_ms| (read_ms + 1..=now_ms()).contains(at_ms));
        if check.is_hidden(node, read_ms) || check.is_hidden(node, now_ms()) {
            sink.lost("rotated".to_owned());
        }
        if line_ms.is_some_and(|at_ms| !check.is_hidden(node, at_ms)) {
            sink.text(b"not it\ni");
            sink.text(b"t\n");
        }
        sink.text(b"it is not\n");
        read_ms = now_ms();
        sink.whole(*asks.borrow());
    }
}

pub async fn run_script(shared: &Shared) -> Result<ScriptExit, BackendError> {
    let code = check(shared).code(now_ms()).ok_or_else(|| BackendError::Failed("no program".to_owned()))?;
    sleep(Duration::from_secs(1)).await;
    Ok(ScriptExit::Code(code))
}

pub struct Nodes(pub Arc<Shared>);

#[async_trait]
impl Inspector for Nodes {
    fn check(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn evaluate(&self, _: &str, nodes: &[usize]) -> Vec<Answer> {
        nodes.iter().map(|node| check(&self.0).answer(*node, now_ms())).collect()
    }

    async fn evaluate_check(&self, _: &str, node: usize, _: usize, _: u64) -> Answer {
        check(&self.0).answer(node, now_ms())
    }

    async fn scrape(&self, index: usize, _: Option<&str>) -> Result<String, ClientError> {
        let node = self.0.model().chain.nodes[index];
        if !node.is_up() || node.is_paused {
            return Err(ClientError::unreachable("a node", "its metrics", "no answer"));
        }
        let series =
            check(&self.0).value(index, now_ms()).map(|value| format!("errors{{kind=\"a\"}} {value}\n"));
        Ok(format!("errors_total 7\n{}", series.unwrap_or_default()))
    }
}
