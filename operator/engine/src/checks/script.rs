//! Runs a user's script on the session's backend, and keeps the end of its output.

use std::{collections::VecDeque, path::PathBuf};

use netsplit_backend::{CpuWait, ScriptExit, ScriptRequest, ScriptSink};
use netsplit_plan::experiment::{self, Checked, ScriptEnd};
use netsplit_spec::checks::{Script, ValidScript};
use parking_lot::Mutex;

use super::shown;
use crate::Session;

const MAX_BYTES: usize = 16 << 10;

/// What a script has done so far.
#[derive(Default)]
pub(crate) struct Output(Mutex<Written>);

#[derive(Default)]
struct Written {
    has_started: bool,
    may_overrun: bool,
    overrun: Option<CpuWait>,
    end: VecDeque<u8>,
    /// The number of bytes that were dropped before `end`.
    dropped: usize,
}

impl Output {
    pub fn text(&self) -> String {
        let Written { end, dropped, .. } = &mut *self.0.lock();
        let end = String::from_utf8_lossy(end.make_contiguous());
        if *dropped == 0 {
            end.into_owned()
        } else {
            format!("({dropped} earlier bytes are left out)\n{end}")
        }
    }

    fn last_line(&self) -> String {
        shown(self.text().trim_end().lines().next_back().unwrap_or_default().as_bytes())
    }
}

impl ScriptSink for Output {
    fn started(&self) {
        self.0.lock().has_started = true;
    }

    fn wrote(&self, bytes: &[u8]) {
        let Written { end, dropped, .. } = &mut *self.0.lock();
        end.extend(bytes);
        let excess = end.len().saturating_sub(MAX_BYTES);
        end.drain(..excess);
        *dropped += excess;
    }

    fn may_overrun(&self) -> bool {
        self.0.lock().may_overrun
    }

    fn overruns(&self, waited: CpuWait) {
        self.0.lock().overrun = Some(waited);
    }
}

/// Returns the request to run a script, without a deadline.
pub(crate) fn request(session: &Session, script: &Script, folder: Option<PathBuf>) -> ScriptRequest {
    let ports = session.chain.ports();
    ScriptRequest {
        words: script.words(),
        folder,
        image: script.image.clone(),
        user: script.user,
        deadline: None,
        testnet: session.plan.name.clone(),
        nodes: session.plan.nodes.iter().map(|node| node.name.clone()).collect(),
        api_port: ports.api,
        metrics_port: ports.http,
    }
}

pub(super) async fn check(session: &Session, wanted: &ValidScript, output: &Output) -> ScriptEnd {
    let request = ScriptRequest {
        deadline: Some(wanted.within),
        ..request(session, &wanted.script, wanted.folder.clone())
    };
    output.end(session.backend.run_script(&request, output).await)
}

impl Output {
    pub fn has_started(&self) -> bool {
        self.0.lock().has_started
    }

    pub fn allow_overrun(&self, is_allowed: bool) {
        self.0.lock().may_overrun = is_allowed;
    }

    /// Returns the script's overrun, or `None` unless it was left running after its deadline.
    pub fn overrun(&self) -> Option<Checked> {
        let CpuWait { measured_ms, waited_ms } = self.0.lock().overrun?;
        Some(Checked::ScriptOverdue(experiment::CpuWait { measured_ms, waited_ms }))
    }

    /// Marks the script as not started, until it is started again.
    pub fn forget_start(&self) {
        self.0.lock().has_started = false;
    }

    pub fn end(&self, exit: Result<ScriptExit, netsplit_backend::BackendError>) -> ScriptEnd {
        match exit {
            Ok(ScriptExit::Code(code)) => ScriptEnd::Exited { code, last_line: self.last_line() },
            Ok(ScriptExit::Late) => ScriptEnd::Late { last_line: self.last_line() },
            Err(error) => ScriptEnd::NotRun(format!("{:#}", anyhow::Error::from(error))),
        }
    }
}
