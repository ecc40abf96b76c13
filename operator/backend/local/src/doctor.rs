//! Checks whether this machine can run a testnet. Trials run in a child process and do not change the host.

use std::path::Path;

use netsplit_backend::{BackendError, Check, CheckStatus, Refusal};
use netsplit_host::error_chain;
use netsplit_links::{Family, cuts::Renewal};
use nix::sys::{statvfs::statvfs, utsname::uname};

use super::{
    backend::LocalBackend,
    config::LocalConfig,
    containers,
    limits::{self, Limits},
    listener,
    network::Network,
    topology::Hub,
    trials,
    wire::{Request, Response},
};

/// The oldest kernel on which all features are known to work.
const OLDEST_KERNEL: (u32, u32) = (5, 10);
/// The number of nodes in a large testnet.
const MANY_NODES: usize = 100;
/// The free bytes that a testnet's blocks and logs need.
const WANTED_DISK: u64 = 1 << 30;

fn check(name: &str, status: CheckStatus, detail: impl Into<String>, fix: &str) -> Check {
    let fix = if status == CheckStatus::Ok { String::new() } else { fix.to_owned() };
    Check { name: name.to_owned(), status, detail: detail.into(), fix }
}

/// Converts the result of a trial into a check. A failed trial gets the status `otherwise`.
fn tried(name: &str, result: Result<impl Into<String>, Refusal>, otherwise: CheckStatus) -> Check {
    match result {
        Ok(detail) => check(name, CheckStatus::Ok, detail, ""),
        Err(Refusal { missing, fix }) => check(name, otherwise, missing, &fix),
    }
}

/// Tests everything that a testnet needs. `config` names the program to run and the directory for testnets.
pub async fn doctor(config: LocalConfig) -> Vec<Check> {
    let mut checks = vec![kernel(), files(), disk(&config.state_dir)];
    match LocalBackend::launch(config).await {
        Ok(backend) => {
            let how = if backend.is_rootless() { "in a user namespace (rootless)" } else { "as root" };
            checks.push(check("namespaces", CheckStatus::Ok, how, ""));
            checks.push(host_reach(&backend));
            match backend.call(Request::Doctor { scratch: backend.config.state_dir.clone() }).await {
                Ok(Response::Checks(found)) => checks.extend(found),
                Ok(other) => {
                    checks.push(check("network", CheckStatus::Fail, format!("{other:?}"), "report this"));
                }
                Err(error) => {
                    checks.push(check(
                        "network",
                        CheckStatus::Fail,
                        error_chain(&error),
                        "see the line above",
                    ));
                }
            }
        }
        Err(BackendError::Machine(refusal)) => {
            checks.push(tried("namespaces", Err::<String, _>(refusal), CheckStatus::Fail));
        }
        Err(error) => {
            checks.push(check(
                "namespaces",
                CheckStatus::Fail,
                error_chain(&error),
                "check that the program can run itself",
            ));
        }
    }
    checks
}

fn kernel() -> Check {
    let release = uname().map(|name| name.release().to_string_lossy().into_owned());
    let release = release.unwrap_or_else(|errno| format!("unknown ({errno})"));
    let mut numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let status = if version >= OLDEST_KERNEL { CheckStatus::Ok } else { CheckStatus::Warn };
    let fix = format!("use Linux {}.{} or newer", OLDEST_KERNEL.0, OLDEST_KERNEL.1);
    check("kernel", status, format!("Linux {release}"), &fix)
}

fn files() -> Check {
    const NAME: &str = "open files";
    let wanted = limits::files_needed(MANY_NODES);
    match Limits::read().files {
        Some(limit) if limit >= wanted => check(NAME, CheckStatus::Ok, format!("up to {limit}"), ""),
        Some(limit) => {
            let detail = format!("up to {limit}, and a testnet of {MANY_NODES} nodes needs {wanted}");
            check(NAME, CheckStatus::Warn, detail, &limits::raise_files(wanted))
        }
        None => check(NAME, CheckStatus::Warn, "the limit cannot be read", "check `ulimit -n`"),
    }
}

fn disk(directory: &Path) -> Check {
    // The directory may not exist yet, so its closest existing ancestor determines the file system.
    let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    match statvfs(existing) {
        Ok(found) => {
            let free = found.blocks_available().saturating_mul(found.fragment_size());
            let status = if free >= WANTED_DISK { CheckStatus::Ok } else { CheckStatus::Warn };
            let detail = format!("{} MiB free for {}", free >> 20, directory.display());
            check("disk", status, detail, "free at least 1 GiB")
        }
        Err(errno) => {
            check("disk", CheckStatus::Warn, format!("{}: {errno}", existing.display()), "check the path")
        }
    }
}

fn host_reach(backend: &LocalBackend) -> Check {
    match backend.answers_host() {
        Ok(()) => check("node addresses", CheckStatus::Ok, "answer from this machine", ""),
        // This is not a problem with the machine, since loopback ports lead to every node.
        Err(_) if backend.is_rootless() => {
            check("node addresses", CheckStatus::Ok, "through loopback ports (as root also directly)", "")
        }
        Err(reason) => {
            let detail = format!("only through loopback ports: {reason}");
            check(
                "node addresses",
                CheckStatus::Warn,
                detail,
                "free a part of 10.77.0.0/16, or use the ports",
            )
        }
    }
}

/// Runs the checks that need the hub's namespace. The sandbox calls this.
pub(super) async fn checks_in_hub(scratch: &Path) -> Vec<Check> {
    use CheckStatus::{Fail, Warn};
    let cuts = trials::cuts(Family::V4).map(|renewal| match renewal {
        Renewal::InPlace => "cuts work, leases are renewed in place",
        Renewal::Replace => "cuts work, leases are renewed by replacing the rules",
    });
    let mut checks = vec![tried("nf_tables", cuts, Fail)];
    let network = Network::private(Family::V4);
    match trials::hub(network).await {
        Ok(hub) => {
            checks.push(tried("forwarding", Ok("ip_forward works in a namespace of its own"), Fail));
            let joined = trials::node(&hub, network, 0).await;
            checks.push(tried("veth", joined.map(|()| bursts(&hub)), Fail));
        }
        Err(refusal) => checks.push(tried("forwarding", Err::<String, _>(refusal), Fail)),
    }
    checks.push(tried("IPv6", ipv6().await, Warn));
    checks.push(shaping());
    let listens = listener::trial().map(|()| "any node can have power losses, disk faults and clock faults");
    checks.push(tried("seccomp listener", listens, Warn));
    let mounts = containers::trial::of_machine(scratch).map(|()| "a declared chain can run in its images");
    checks.push(tried("images", mounts, Warn));
    checks
}

fn bursts(hub: &Hub) -> String {
    let bytes = hub.burst();
    let limit = bytes.map_or_else(
        || "64 KiB (Linux 6.3 allows longer ones, which halves the cost of fast links)".to_owned(),
        |bytes| format!("{} KiB", bytes >> 10),
    );
    format!("a node can be joined to the hub, with bursts of up to {limit}")
}

async fn ipv6() -> Result<&'static str, Refusal> {
    let network = Network::private(Family::V6);
    let hub = trials::hub(network).await?;
    // The IPv4 trial has place 0.
    trials::node(&hub, network, 1).await?;
    Ok("a testnet can have IPv6 addresses")
}

/// Checks whether links can be shaped. A failure is only a warning, since testnets without shaped links still
/// work.
fn shaping() -> Check {
    const NAME: &str = "packet queue";
    match trials::shaping(Family::V4) {
        Ok(true) => check(NAME, CheckStatus::Ok, "links can have latency, loss and a rate", ""),
        Ok(false) => {
            let detail = "links can have latency, loss and a rate, but cannot `duplicate` packets";
            check(NAME, CheckStatus::Warn, detail, "load the module on the host: `modprobe nft_dup_ipv4`")
        }
        refused => tried(NAME, refused.map(|_| ""), CheckStatus::Warn),
    }
}
