//! Runs a script inside a node through the node's agent, and waits for its result.

use std::time::{Duration, Instant};

use netsplit_backend::{
    BackendError, Script, ScriptExit, ScriptTail,
    subreaper::{END_LIMIT, START_LIMIT},
};
use netsplit_proto::agent::{self as wire, script_report::End};
use tokio::{sync::watch, time::timeout};

use super::{CONFIRM_TIMEOUT, TestnetLinks, not_the_leader};

/// A script in an agent's table. Dropping this removes the script, which makes the agent kill it.
struct Listed<'a> {
    links: &'a TestnetLinks,
    node: &'a str,
    id: u64,
    reports: watch::Receiver<wire::ScriptReport>,
}

impl TestnetLinks {
    /// See [`Backend::run_script_in`](netsplit_backend::Backend::run_script_in).
    pub async fn run_script(
        &self,
        node: &str,
        script: &Script,
        within: Duration,
        output: &ScriptTail,
    ) -> Result<ScriptExit, BackendError> {
        let script = wire::Script { encoded: script.encode().into(), within_ms: within.as_millis() as u64 };
        let mut listed = timeout(CONFIRM_TIMEOUT, self.list_script(node, &script))
            .await
            .map_err(|_| BackendError::Failed("the pod's agent is not connected".to_owned()))??;
        timeout(START_LIMIT + within + END_LIMIT + CONFIRM_TIMEOUT, listed.result(output))
            .await
            .map_err(|_| BackendError::Failed("the pod's agent has reported no result".to_owned()))?
    }

    /// Waits until the node's agent is connected, and adds the script to its table.
    async fn list_script<'a>(
        &'a self,
        node: &'a str,
        script: &wire::Script,
    ) -> Result<Listed<'a>, BackendError> {
        let mut report_count = self.with(|testnet| testnet.report_count.subscribe())?;
        loop {
            let started = self.with(|testnet| testnet.start_script(node, script.clone(), Instant::now()))?;
            if let Some((id, reports)) = started {
                return Ok(Listed { links: self, node, id, reports });
            }
            report_count.changed().await.map_err(|_| not_the_leader())?;
        }
    }
}

impl Listed<'_> {
    async fn result(&mut self, output: &ScriptTail) -> Result<ScriptExit, BackendError> {
        while self.reports.changed().await.is_ok() {
            let report = self.reports.borrow_and_update();
            output.replace(report.dropped_bytes, &report.output);
            match &report.end {
                None => {}
                Some(End::ExitCode(code)) => return Ok(ScriptExit::Code(*code)),
                Some(End::Late(_)) => return Ok(ScriptExit::Late),
                Some(End::NotRun(why)) => return Err(BackendError::Failed(why.clone())),
            }
        }
        Err(BackendError::Failed(
            "the connection to the pod's agent was lost, which kills the script".to_owned(),
        ))
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        // This fails only if the streams are closed, which has killed the script too.
        self.links.with(|testnet| testnet.remove_script(self.node, self.id, Instant::now())).ok();
    }
}
