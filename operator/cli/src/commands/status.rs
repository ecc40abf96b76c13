//! `netsplit status`: shows a testnet's nodes and active faults.

mod processes;

use anyhow::Result;
use netsplit_engine::unix_ms;
use netsplit_outcome::{short_digest, with_overlay};
use netsplit_proto::control::{Fault, LinkCounts, Node, NodeState, Testnet};
use netsplit_report::table;
use netsplit_spec::{Feature, ports::API_PORT};
use serde_json::{Value, json};

use crate::{
    cli::StatusArgs,
    targets::{self, Handle, Target},
};

const UNKNOWN: &str = "?";
/// The footnote for unknown values, which only occur on Kubernetes.
const WHY_UNKNOWN: &str = "?: not known. Nodes are queried through the API server on TCP port 26602, which needs the permission \
     `pods/proxy`\n";

pub async fn run(target: &dyn Target, args: &StatusArgs) -> Result<()> {
    if args.name.name().is_none() && !args.json {
        let all = target.all().await?;
        if all.len() > 1 {
            for found in all {
                let reports_peers = supports(&*found.handle, Feature::Peers).await;
                println!("{}", text(&found.state, reports_peers));
            }
            return print_stopped(target).await;
        }
    }
    let found = targets::find(target, args.name.name()).await?;
    let reports_peers = supports(&*found.handle, Feature::Peers).await;
    if args.json {
        println!("{:#}", json(&found.state, reports_peers));
    } else {
        print!("{}", text(&found.state, reports_peers));
        if args.name.name().is_none() {
            return print_stopped(target).await;
        }
    }
    Ok(())
}

async fn print_stopped(target: &dyn Target) -> Result<()> {
    let stopped = target.stopped().await?;
    if !stopped.is_empty() {
        println!("\nstopped, `netsplit start NAME` resumes: {}", stopped.join(", "));
    }
    Ok(())
}

/// Returns whether the testnet's chain has a feature. The answer only decides what to print, so it is `true`
/// if the testnet's definition cannot be read: the status of such a testnet must still be shown.
pub(super) async fn supports(handle: &dyn Handle, feature: Feature) -> bool {
    match handle.current_spec().await {
        Ok(spec) => spec.capabilities().has(feature),
        Err(_) => true,
    }
}

/// Returns the status as text. The column of peers has only dashes unless the chain `reports_peers`.
pub fn text(testnet: &Testnet, reports_peers: bool) -> String {
    let mut out = format!("testnet {}  {}", testnet.name, testnet.state());
    if !testnet.experiment.is_empty() {
        out.push_str("  experiment ");
        out.push_str(&testnet.experiment);
    }
    if let Some(load) = &testnet.load {
        let (rate, p50, p99) = (load.committed_per_second, load.latency_p50_ms, load.latency_p99_ms);
        let latency =
            if load.committed > 0 { format!(", p50 {p50:.0} ms, p99 {p99:.0} ms") } else { String::new() };
        let load = format!("  load {rate:.0}/s final{latency}");
        out.push_str(&load);
    }
    out.push('\n');
    if !testnet.problem.is_empty() {
        out.push_str("problem: ");
        out.push_str(&testnet.problem);
        out.push('\n');
    }
    let rows: Vec<Vec<String>> = testnet
        .nodes
        .iter()
        .map(|node| {
            vec![
                node.name.clone(),
                node.role.clone(),
                node.state_text.clone(),
                if node.pid == 0 { "-".to_owned() } else { node.pid.to_string() },
                node.address.clone(),
                known(node, node.final_height.to_string()).unwrap_or_else(|| UNKNOWN.to_owned()),
                if reports_peers {
                    known(node, node.peers.to_string()).unwrap_or_else(|| UNKNOWN.to_owned())
                } else {
                    "-".to_owned()
                },
                with_scheme(node, API_PORT, &node.api),
            ]
        })
        .collect();
    out += &table::render(&["NODE", "ROLE", "STATE", ">PID", "ADDRESS", ">FINAL", ">PEERS", "API"], &rows);
    if testnet.nodes.iter().any(|node| node.is_unknown && node.state() == NodeState::Running) {
        out.push_str(WHY_UNKNOWN);
    }
    let pruned = testnet.nodes.iter().filter(|node| node.lowest_height > 1);
    out.extend(pruned.map(|node| {
        format!("{} has skipped or pruned the blocks below {}\n", node.name, node.lowest_height)
    }));
    out += &named_ports(&testnet.nodes);
    out += &processes::table(&testnet.nodes);
    out += &software(&testnet.nodes);
    if !testnet.upgraded.is_empty() {
        out.extend(["an upgrade is in effect on ", &netsplit_backend::first_few(&testnet.upgraded, 8), "\n"]);
    }
    if !testnet.faults.is_empty() {
        let rows: Vec<Vec<String>> = testnet.faults.iter().map(fault_row).collect();
        out.push('\n');
        out += &table::render(&["FAULT", "LINKS", "STATE", "ENDS", "WHAT", "EVIDENCE"], &rows);
    }
    if let Some(LinkCounts { measured, as_asked }) = testnet.links {
        let off = measured.saturating_sub(as_asked);
        let line =
            format!("\n{measured} links are measured, {off} of them not as configured: `netsplit links`\n");
        out.push_str(&line);
    }
    out
}

/// Returns a table with one row for each set of nodes that run the same software. Returns an empty string if
/// no node's software is known yet.
pub(super) fn software(nodes: &[Node]) -> String {
    let mut groups: Vec<([String; 4], Vec<String>)> = Vec::new();
    for node in nodes.iter().filter(|node| !node.digest.is_empty()) {
        let own = ("", [&node.version, &node.program, &node.image, &node.digest], &node.overlay);
        let sidecars = node
            .processes
            .iter()
            .filter(|it| it.name != netsplit_spec::MAIN_PROCESS && !it.digest.is_empty());
        let sidecars = sidecars
            .map(|it| (it.name.as_str(), [&it.version, &it.program, &it.image, &it.digest], &it.overlay));
        for (sidecar, [version, program, image, digest], overlay) in [own].into_iter().chain(sidecars) {
            let what = if image.is_empty() { program.clone() } else { with_overlay(image, overlay) };
            let runs = [sidecar.to_owned(), version.clone(), what, short_digest(digest).to_owned()];
            match groups.iter_mut().find(|(other, _)| *other == runs) {
                Some((_, names)) => names.push(node.name.clone()),
                None => groups.push((runs, vec![node.name.clone()])),
            }
        }
    }
    let row = |([sidecar, runs @ ..], names): &([String; 4], Vec<String>)| {
        let names = if names.len() == nodes.len() { "all".to_owned() } else { names.join(", ") };
        let names = if sidecar.is_empty() { names } else { format!("{sidecar} of {names}") };
        runs.iter().cloned().chain([names]).collect()
    };
    let rows: Vec<Vec<String>> = groups.iter().map(row).collect();
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{}", table::render(&["VERSION", "RUNS", "DIGEST", "NODES"], &rows))
    }
}

/// Returns a table of the addresses of the nodes' named ports, or an empty string if there are none.
fn named_ports(nodes: &[Node]) -> String {
    let mut rows = Vec::new();
    for node in nodes {
        let mut ports: Vec<_> = node.ports.iter().collect();
        ports.sort_unstable();
        for (name, address) in ports {
            rows.push(vec![node.name.clone(), name.clone(), with_scheme(node, name, address)]);
        }
    }
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{}", table::render(&["NODE", "PORT", "ADDRESS"], &rows))
    }
}

/// Marks the address of a port that uses HTTPS.
fn with_scheme(node: &Node, port: &str, address: &str) -> String {
    let is_https = !address.is_empty() && node.https_ports.iter().any(|name| name == port);
    if is_https { format!("https://{address}") } else { address.to_owned() }
}

/// Returns `figure`, or `None` if the node could not be queried.
fn known<T>(node: &Node, figure: T) -> Option<T> {
    (!node.is_unknown).then_some(figure)
}

fn fault_row(fault: &Fault) -> Vec<String> {
    let ends = match fault.until_ms {
        0 => "on heal".to_owned(),
        until => format!("in {} s", until.saturating_sub(unix_ms()).div_ceil(1000)),
    };
    vec![
        fault.id.clone(),
        fault.links.to_string(),
        fault.state().to_string(),
        ends,
        fault.description.clone(),
        fault.evidence.clone(),
    ]
}

/// Returns the status as JSON. Scripts rely on the keys, so do not rename them.
pub fn json(testnet: &Testnet, reports_peers: bool) -> Value {
    let node = |node: &Node| {
        json!({
            "name": node.name, "role": node.role, "state": node.state_text, "pid": node.pid, "address": node.address,
            "height": known(node, node.height), "finalHeight": known(node, node.final_height),
            "lowestHeight": (node.lowest_height > 0).then_some(node.lowest_height),
            "peers": known(node, node.peers).filter(|_| reports_peers),
            "restarts": node.restarts, "api": node.api, "http": node.http,
            "ports": node.ports, "httpsPorts": node.https_ports,
            "version": node.version, "program": node.program, "image": node.image, "digest": node.digest,
            "overlay": node.overlay,
            "processes": node.processes.iter().map(processes::json).collect::<Vec<_>>(),
        })
    };
    let fault = |fault: &Fault| {
        json!({
            "id": fault.id, "description": fault.description, "owner": fault.owner, "sinceMs": fault.since_ms,
            "untilMs": (fault.until_ms != 0).then_some(fault.until_ms), "state": fault.state().to_string(), "links": fault.links,
            "dropped": fault.dropped, "evidence": fault.evidence,
        })
    };
    json!({
        "name": testnet.name,
        "state": testnet.state().to_string(),
        "problem": (!testnet.problem.is_empty()).then_some(&testnet.problem),
        "startedMs": testnet.started_ms,
        "experiment": (!testnet.experiment.is_empty()).then_some(&testnet.experiment),
        "nodes": testnet.nodes.iter().map(node).collect::<Vec<_>>(),
        "upgraded": testnet.upgraded,
        "faults": testnet.faults.iter().map(fault).collect::<Vec<_>>(),
        "load": testnet.load.as_ref().map(super::load::json),
        "links": testnet.links.as_ref().map(|links| json!({ "measured": links.measured, "asAsked": links.as_asked })),
    })
}

#[cfg(test)]
mod tests {
    use netsplit_proto::control::LoadProgress;

    use super::*;

    #[test]
    fn figures_that_were_not_measured_are_left_out() {
        let nodes = vec![Node { pid: 7, peers: 33, ..Node::default() }];
        let testnet = Testnet { nodes, load: Some(LoadProgress::default()), ..Testnet::default() };
        assert!(text(&testnet, true).contains("33"));
        assert_eq!(json(&testnet, false)["nodes"][0].get("peers"), Some(&Value::Null));
        let text = text(&testnet, false);
        assert!(text.contains("load 0/s final\n") && !text.contains("33"), "{text}");
    }

    #[test]
    fn the_figures_of_a_node_that_could_not_be_asked_are_unknown() {
        let node = |name: &str, is_unknown| Node {
            name: name.to_owned(),
            state: NodeState::Running.into(),
            final_height: 41,
            is_unknown,
            ..Node::default()
        };
        let testnet = Testnet { nodes: vec![node("a-0", false), node("a-1", true)], ..Testnet::default() };
        let text = text(&testnet, true);
        assert_eq!((text.matches("41").count(), text.matches(" ?").count()), (1, 2), "{text}");
        assert!(text.ends_with(WHY_UNKNOWN), "{text}");
        let nodes = &json(&testnet, true)["nodes"];
        assert_eq!(nodes[0]["finalHeight"], 41);
        for key in ["height", "finalHeight", "peers"] {
            assert_eq!(nodes[1].get(key), Some(&Value::Null), "{key}");
        }
    }
}
