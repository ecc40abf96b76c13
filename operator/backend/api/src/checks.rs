//! What a backend does for a user's own checks: it follows logs, and runs scripts.

use std::{path::PathBuf, time::Duration};

use netsplit_shim_protocol::cpu_wait::CpuWait;
use tokio::sync::watch;

/// A receiver of a node's log. No method may block.
pub trait LogSink: Send + Sync {
    /// Returns the maximum number of bytes from the beginning of the log that [`Self::opened`] is to receive.
    fn beginning_bytes(&self) -> u32;

    /// Reports that the log is open. Every later line is passed to the sink, and no earlier one. `beginning`
    /// contains the first bytes of the log, or is `None` if nothing was ever logged. `is_partial` is set if
    /// the backend knows that `beginning` lacks some of the earlier lines.
    fn opened(&self, beginning: Option<&[u8]>, is_partial: bool);

    /// Receives the next bytes, which may end in the middle of a line.
    fn text(&self, bytes: &[u8]);

    /// Reports that lines may be missing at this point.
    fn lost(&self, why: String);

    /// Reports that the node's container has exited, and that the next lines are from a later one. The lines of
    /// any container in between are missing.
    fn restarted(&self);

    /// Reports that the [flush request](LogAsks) with this number is complete. Everything that was logged
    /// before the request has been passed to the sink or reported as lost.
    fn whole(&self, number: u64);
}

/// The number of the latest flush request. Each time it increases, the log must be read up to its end.
pub type LogAsks = watch::Receiver<u64>;

/// A request to run a user's script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptRequest {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// The script's working directory on the local backend. A relative program path is resolved against it.
    pub folder: Option<PathBuf>,
    /// The image of the script's pod on Kubernetes. `user`, if set, overrides the image's user.
    pub image: Option<String>,
    pub user: Option<u32>,
    /// The time limit, counted from the script's start.
    pub deadline: Option<Duration>,
    pub testnet: String,
    pub nodes: Vec<String>,
    /// The ports that the script can reach, in the order of the nodes.
    pub ports: Vec<ScriptPort>,
}

/// A port of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptPort {
    pub node: String,
    pub kind: PortKind,
    pub number: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortKind {
    Api,
    Metrics,
    Named(String),
}

impl ScriptRequest {
    /// Returns the script's environment variables, which docs/reference/expectations.md lists. `addresses`
    /// must have the `HOST:PORT` at which the script reaches each of `ports`.
    pub fn environment(&self, addresses: &[String]) -> Vec<(String, String)> {
        let ports = || self.ports.iter().zip(addresses);
        let apis: Vec<&str> = ports()
            .filter(|(port, _)| port.kind == PortKind::Api)
            .map(|(_, address)| address.as_str())
            .collect();
        let mut all = vec![
            ("NETSPLIT_TESTNET".to_owned(), self.testnet.clone()),
            ("NETSPLIT_NODES".to_owned(), self.nodes.join(" ")),
            ("NETSPLIT_APIS".to_owned(), apis.join(" ")),
        ];
        for (ScriptPort { node, kind, .. }, address) in ports() {
            let name = match kind {
                PortKind::Api => format!("NETSPLIT_API_{node}"),
                PortKind::Metrics => format!("NETSPLIT_METRICS_{node}"),
                PortKind::Named(name) => format!("NETSPLIT_PORT_{name}_{node}"),
            };
            all.push((name.to_uppercase().replace('-', "_"), address.clone()));
        }
        all
    }
}

/// A receiver of a script's output and progress. No method may block.
pub trait ScriptSink: Send + Sync {
    /// Reports that the script's process has started.
    fn started(&self);

    /// Receives the next bytes of the script's standard output and standard error.
    fn wrote(&self, bytes: &[u8]);

    /// Returns whether the script may run past its deadline. If so, it is not killed, and runs until it exits
    /// or the caller cancels it. The backend calls this at the deadline, and only if it can measure whether
    /// the script is starved.
    fn may_overrun(&self) -> bool;

    /// Reports that the script is still running after its deadline, and how long it has waited for a
    /// processor since then.
    fn overruns(&self, waited: CpuWait);
}

/// The outcome of a script that was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptExit {
    /// The script exited with this code. As in a shell, a signal is reported as 128 plus its number.
    Code(i32),
    /// The script was killed at its deadline.
    Late,
}
