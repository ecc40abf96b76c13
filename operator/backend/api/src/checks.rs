//! What a backend does for a user's own checks: it follows logs, and runs scripts.

use std::{path::PathBuf, time::Duration};

use netsplit_node_shim::cpu_wait::CpuWait;
use tokio::sync::watch;

/// How much of a log's beginning [`LogSink::opened`] gets.
pub const LOG_BEGINNING_BYTES: u32 = 256 << 10;

/// Takes what a node logs. No method may block.
pub trait LogSink: Send + Sync {
    /// Each line from now on is passed, and no earlier one. `beginning` has the first 256 KiB of the log, or `None` if
    /// nothing was ever logged.
    fn opened(&self, beginning: Option<&[u8]>);

    /// The next bytes, which need not end with a line.
    fn text(&self, bytes: &[u8]);

    /// Lines may be missing here.
    fn lost(&self, why: String);

    /// All has been passed, or told as lost, that was logged before this number was [asked](LogAsks).
    fn whole(&self, number: u64);
}

/// A rising number. With each new one, a log is to be read up to its end.
pub type LogAsks = watch::Receiver<u64>;

/// A program of the user's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptRequest {
    /// Program and arguments.
    pub words: Vec<String>,
    /// On one machine: where it runs, and where a relative path of its program begins.
    pub folder: Option<PathBuf>,
    /// In a pod: its image, and its user unless that is the image's.
    pub image: Option<String>,
    pub user: Option<u32>,
    /// From its start.
    pub deadline: Option<Duration>,
    pub testnet: String,
    pub nodes: Vec<String>,
    /// Of each node.
    pub api_port: u16,
    pub metrics_port: u16,
}

/// `HOST:PORT` of a node's two ports, as a script reaches them.
#[derive(Debug)]
pub struct Reached {
    pub api: String,
    pub metrics: String,
}

impl ScriptRequest {
    /// `reached` has an entry for each node. docs/reference/custom-checks.md lists the variables.
    pub fn environment(&self, reached: &[Reached]) -> Vec<(String, String)> {
        let apis: Vec<&str> = reached.iter().map(|node| node.api.as_str()).collect();
        let mut all = vec![
            ("NETSPLIT_TESTNET".to_owned(), self.testnet.clone()),
            ("NETSPLIT_NODES".to_owned(), self.nodes.join(" ")),
            ("NETSPLIT_APIS".to_owned(), apis.join(" ")),
        ];
        for (name, Reached { api, metrics }) in self.nodes.iter().zip(reached) {
            let name = name.to_uppercase().replace('-', "_");
            all.push((format!("NETSPLIT_API_{name}"), api.clone()));
            all.push((format!("NETSPLIT_METRICS_{name}"), metrics.clone()));
        }
        all
    }
}

/// Takes what a script does. No method may block.
pub trait ScriptSink: Send + Sync {
    /// Its process exists.
    fn started(&self);

    /// The next bytes of its standard output and error.
    fn wrote(&self, bytes: &[u8]);

    /// Asked at its deadline. If so, it is not killed, and runs until it ends or the caller gives it up. A backend that
    /// cannot measure whether the script is starved does not ask.
    fn may_overrun(&self) -> bool;

    /// It still runs after its deadline, and has waited for a processor for so long since.
    fn overruns(&self, waited: CpuWait);
}

/// How a script that was started has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptExit {
    /// As a shell has it: 128 more than a signal that ended it.
    Code(i32),
    /// It was killed at its deadline.
    Late,
}
