//! Limits of this machine that a large testnet reaches.

use std::fs;

use netsplit_backend::Refusal;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The highest limit of open files that is requested. It is the default of `fs.nr_open`. A higher one would
/// also slow down programs that iterate over all descriptors up to the limit.
const MOST_FILES: u64 = 1 << 20;

/// Raises the limit of open files to the hard limit, for this process and those that it starts.
pub fn raise_open_files() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        let wanted = hard.min(MOST_FILES);
        if soft < wanted { setrlimit(Resource::RLIMIT_NOFILE, wanted, hard) } else { Ok(()) }
    });
    // A failure is not fatal, since `preflight` refuses a testnet that needs more files.
    if let Err(errno) = raised {
        tracing::warn!(%errno, "cannot raise the limit of open files");
    }
}

/// The machine's limits. A field is `None` if its limit cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limits {
    /// The hard limit of open files per process.
    pub(super) files: Option<u64>,
    pub(super) net_namespaces: Option<u64>,
}

impl Limits {
    pub(super) fn read() -> Self {
        let namespaces = fs::read_to_string("/proc/sys/user/max_net_namespaces");
        Self {
            files: getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(_, hard)| hard),
            net_namespaces: namespaces.ok().and_then(|text| text.trim().parse().ok()),
        }
    }

    /// Checks that a testnet with this number of nodes stays within the limits.
    pub(super) fn allow(self, nodes: usize) -> Result<(), Refusal> {
        let files = files_needed(nodes);
        if let Some(limit) = self.files.filter(|limit| *limit < files) {
            let missing =
                format!("{nodes} nodes need {files} open files in one process, and the limit is {limit}");
            return Err(Refusal::new(missing, raise_files(files)));
        }
        // The hub needs one more namespace.
        let namespaces = nodes as u64 + 1;
        if let Some(limit) = self.net_namespaces.filter(|limit| *limit < namespaces) {
            let missing = format!(
                "{nodes} nodes need {namespaces} network namespaces, and user.max_net_namespaces is {limit}"
            );
            let fix = format!("`sysctl -w user.max_net_namespaces={}` on the host", namespaces.max(15_000));
            return Err(Refusal::new(missing, fix));
        }
        Ok(())
    }
}

/// Returns how many open files the most demanding process needs for this number of nodes.
pub(super) fn files_needed(nodes: usize) -> u64 {
    FILES + FILES_OF_A_NODE * nodes as u64
}

const FILES: u64 = 200;
const FILES_OF_A_NODE: u64 = 8;

/// Returns advice on how to raise the limit of open files.
pub(super) fn raise_files(files: u64) -> String {
    format!(
        "raise the hard limit: `ulimit -n {files}` as root, `--ulimit nofile={files}` (docker, podman), `LimitNOFILE={files}` \
         (systemd), or `* hard nofile {files}` in /etc/security/limits.conf"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_limit_and_the_needed_number() {
        let small = Limits { files: Some(1_024), net_namespaces: Some(100) };
        assert_eq!(small.allow(10), Ok(()));
        let text = small.allow(1_000).unwrap_err().to_string();
        let needed = files_needed(1_000).to_string();
        assert!(text.contains("the limit is 1024") && text.contains(&format!("nofile={needed}")), "{text}");

        let few_namespaces = Limits { files: None, ..small };
        assert_eq!(few_namespaces.allow(99), Ok(()));
        let text = few_namespaces.allow(100).unwrap_err().to_string();
        assert!(text.contains("need 101 network namespaces"), "{text}");
        assert!(text.contains("`sysctl -w user.max_net_namespaces=15000`"), "{text}");
        assert_eq!(Limits { files: None, net_namespaces: None }.allow(1_000), Ok(()));
    }
}
