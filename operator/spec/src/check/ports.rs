//! Checks a Chain's ports, the paths on them, and its `tls`.

use std::collections::{BTreeMap, BTreeSet};

use super::software;
use crate::declaration::{ChainPorts, Declaration};
use crate::ports::{API_PORT, Tls};
use crate::report::Report;
use crate::software::MAIN_PROCESS;
use crate::suggest;
use crate::units::clip;

/// The ports that the link agent uses for its probes and for answering the kubelet.
const RESERVED_PORTS: std::ops::RangeInclusive<u16> = 26_603..=26_605;
const RESERVED_NAMES: [&str; 4] = ["peer", API_PORT, "http", "metrics"];
/// The chart's NetworkPolicy and PodMonitor list this many named ports.
const MAX_NAMED: usize = 8;

pub(super) fn check(report: &mut Report, chain: &Declaration) {
    numbers(report, &chain.ports);
    paths(report, "spec", chain.rpc_path.as_deref(), chain.metrics_path.as_deref());
    named(report, chain);
    if let Some(tls) = &chain.tls {
        tls_files(report, chain, tls);
        https_ports(report, chain);
    }
}

fn numbers(report: &mut Report, ports: &ChainPorts) {
    if ports.peer.is_empty() {
        report.problem("spec.ports.peer", "names no port: write for example `peer: [26600]`");
    }
    for port in &ports.peer {
        refuse_reserved(report, "spec.ports.peer", port.number);
    }
    let mut taken = BTreeMap::new();
    for (name, port) in ports.metrics.map(|port| ("metrics", port)).into_iter().chain([(API_PORT, ports.api)])
    {
        refuse_reserved(report, &format!("spec.ports.{name}"), port);
        taken.insert(port, name);
    }
    for (name, named) in &ports.named {
        let path = format!("spec.ports.named.{}.port", clip(name));
        refuse_reserved(report, &path, named.port);
        if let Some(other) = taken.insert(named.port, name).filter(|_| report.was_read(&path)) {
            report.problem(
                &path,
                format!("{} is already the port `{}`: declare it once", named.port, clip(other)),
            );
        }
    }
}

fn refuse_reserved(report: &mut Report, path: &str, port: u16) {
    if RESERVED_PORTS.contains(&port) {
        report.problem(
            path,
            format!("netsplit's probes use 26603 to 26605: give the node a port other than {port}"),
        );
    }
}

fn paths(report: &mut Report, place: &str, rpc: Option<&str>, metrics: Option<&str>) {
    for (field, path) in [("rpcPath", rpc), ("metricsPath", metrics)] {
        if path.is_some_and(|path| !path.starts_with('/')) {
            report
                .problem(&format!("{place}.{field}"), "must be a path on the node itself: begin it with `/`");
        }
    }
}

fn named(report: &mut Report, chain: &Declaration) {
    let count = chain.ports.named.len();
    if count > MAX_NAMED {
        report.problem("spec.ports.named", format!("has {count} ports: at most {MAX_NAMED} are allowed"));
    }
    let names: BTreeSet<&str> = chain.sidecars.iter().map(|sidecar| sidecar.name.as_str()).collect();
    let processes: Vec<&str> = names.into_iter().chain([MAIN_PROCESS]).collect();
    // A script's variable joins the names of a port and a node with `_`, in upper case.
    let mut taken = BTreeSet::from(RESERVED_NAMES.map(str::to_owned));
    for (name, port) in &chain.ports.named {
        let path = format!("spec.ports.named.{}", clip(name));
        if !name.starts_with(char::is_alphabetic) || !name.chars().all(|one| one.is_ascii_alphanumeric()) {
            report.problem(
                &path,
                "a port's name is a letter, followed by letters and digits, such as `beaconApi`",
            );
        } else if !taken.insert(name.to_lowercase()) {
            report
                .problem(&path, "the name is reserved, or differs from another only in case: choose another");
        }
        paths(report, &path, port.rpc_path.as_deref(), port.metrics_path.as_deref());
        if let Some(process) = port.process.as_deref().filter(|process| !processes.contains(process)) {
            report.problem(&format!("{path}.process"), suggest::unknown("process", process, &processes));
        }
    }
}

fn tls_files(report: &mut Report, chain: &Declaration, tls: &Tls) {
    let mut taken: Vec<&String> = chain.files.keys().collect();
    for (field, file) in [("spec.tls.certificate", &tls.certificate), ("spec.tls.key", &tls.key)] {
        let overlaps = |other: &&String| std::path::Path::new(file).starts_with(other);
        let problem = software::wrong_path(file, taken.iter().copied())
            .or_else(|| taken.iter().any(overlaps).then_some("another file has this path: choose another"));
        if !report.was_read(field) {
            continue;
        }
        match problem {
            Some(problem) => report.problem(field, problem),
            None => taken.push(file),
        }
    }
}

fn https_ports(report: &mut Report, chain: &Declaration) {
    for name in chain.https_ports() {
        let has_metrics = if name == API_PORT {
            Ok(chain.metrics_path().is_some()
                && chain.ports.metrics.is_none_or(|port| port == chain.ports.api))
        } else {
            chain.named_port(name).map(|port| port.metrics_path.is_some())
        };
        match has_metrics {
            Ok(false) => {}
            Ok(true) => report.problem(
                "spec.tls",
                format!("the port `{}` has metrics, which are scraped over plain HTTP: serve them on another port", clip(name)),
            ),
            Err(unknown) => report.problem("spec.tls.ports", unknown),
        }
    }
}
