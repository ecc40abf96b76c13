//! Runs the scripts of the newest table inside the pod's node, through its shim.

use std::{collections::HashMap, path::PathBuf, sync::Arc, time::Duration};

use netsplit_backend::{ScriptExit, ScriptTail, subreaper};
use netsplit_host::error_chain;
use netsplit_proto::agent::{Script, ScriptReport, ScriptReports, script_report::End};
use tokio::{
    net::UnixStream,
    task::{AbortHandle, JoinSet},
};

pub(super) struct Scripts {
    socket: PathBuf,
    /// A script stays here after its end for as long as tables list it, so that it does not start again.
    listed: HashMap<u64, Listed>,
    tasks: JoinSet<(u64, End)>,
}

struct Listed {
    output: Arc<ScriptTail>,
    end: Option<End>,
    task: AbortHandle,
}

impl Scripts {
    pub(super) fn new(socket: PathBuf) -> Self {
        Self { socket, listed: HashMap::new(), tasks: JoinSet::new() }
    }

    /// Starts the scripts that are new, and kills those that are no longer wanted.
    pub(super) fn apply(&mut self, wanted: &HashMap<u64, Script>) {
        self.listed.extract_if(|id, _| !wanted.contains_key(id)).for_each(|(_, gone)| gone.task.abort());
        for (&id, script) in wanted {
            self.listed.entry(id).or_insert_with(|| {
                let output = Arc::default();
                let ended = run(self.socket.clone(), script.clone(), Arc::clone(&output));
                Listed { output, end: None, task: self.tasks.spawn(async move { (id, ended.await) }) }
            });
        }
    }

    pub(super) fn kill_all(&mut self) {
        self.listed.clear();
        // Results that have not been collected go too, because the next leader may use the same ids.
        self.tasks = JoinSet::new();
    }

    /// Waits until a script has ended.
    pub(super) async fn changed(&mut self) {
        while let Some(joined) = self.tasks.join_next().await {
            if let Ok((id, end)) = joined
                && let Some(script) = self.listed.get_mut(&id)
            {
                script.end = Some(end);
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    pub(super) fn report(&self) -> ScriptReports {
        let report = |(id, script): (&u64, &Listed)| {
            let (dropped_bytes, output) = script.output.last(ScriptTail::MAX_BYTES);
            (*id, ScriptReport { output: output.into(), dropped_bytes, end: script.end.clone() })
        };
        ScriptReports { by_id: self.listed.iter().map(report).collect() }
    }
}

async fn run(socket: PathBuf, script: Script, output: Arc<ScriptTail>) -> End {
    let shim = match UnixStream::connect(socket).await {
        Ok(shim) => shim,
        Err(error) => {
            return End::NotRun(format!(
                "the node's container is not running, or its shim is too old to run scripts: {error}"
            ));
        }
    };
    match subreaper::run(shim, &script.encoded, Duration::from_millis(script.within_ms), &*output).await {
        Ok(ScriptExit::Code(code)) => End::ExitCode(code),
        Ok(ScriptExit::Late) => End::Late(true),
        Err(error) => End::NotRun(error_chain(&error)),
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt as _, net::UnixListener, time::timeout};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn a_script_starts_once_and_is_killed_when_no_table_lists_it() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let mut scripts = Scripts::new(socket.clone());
        let table = |id| HashMap::from([(id, Script::default())]);
        scripts.apply(&table(1));
        timeout(LIMIT, scripts.changed()).await.unwrap();
        scripts.apply(&table(1));
        assert!(scripts.tasks.is_empty());
        assert!(matches!(&scripts.report().by_id[&1].end, Some(End::NotRun(why)) if why.contains("too old")));

        let shim = UnixListener::bind(socket).unwrap();
        scripts.apply(&table(2));
        let (mut connection, _) = timeout(LIMIT, shim.accept()).await.unwrap().unwrap();
        scripts.apply(&HashMap::new());
        timeout(LIMIT, connection.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    }
}
