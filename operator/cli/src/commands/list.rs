//! `netsplit list`: prints one line for each testnet, whether it is running or not.

use anyhow::Result;
use netsplit_proto::control::{NodeState, Testnet as State};
use netsplit_report::table;
use serde::Serialize;
use serde_json::json;

use crate::{cli::JsonArgs, targets::Target};

/// One testnet in the list. Only a running testnet has counts. The field names are the keys of `--json`, so
/// do not rename them.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    name: String,
    /// The state as `status` shows it, `stopped` if the testnet can be resumed, or `ended` if only its logs
    /// are left.
    state: String,
    nodes: Option<usize>,
    running_nodes: Option<usize>,
    faults: Option<usize>,
    experiment: Option<String>,
}

impl Listed {
    fn running(state: State) -> Self {
        let shown = state.state().to_string();
        Self {
            nodes: Some(state.nodes.len()),
            running_nodes: Some(state.nodes.iter().filter(|node| node.state() == NodeState::Running).count()),
            faults: Some(state.faults.len()),
            experiment: Some(state.experiment).filter(|name| !name.is_empty()),
            name: state.name,
            state: shown,
        }
    }

    fn row(self) -> Vec<String> {
        let nodes = self.running_nodes.zip(self.nodes).map(|(running, all)| format!("{running}/{all}"));
        let faults = self.faults.map(|count| count.to_string());
        let cells = [Some(self.name), Some(self.state), nodes, faults, self.experiment];
        cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
    }
}

pub async fn run(target: &dyn Target, args: &JsonArgs) -> Result<()> {
    let mut all: Vec<Listed> =
        target.all().await?.into_iter().map(|found| Listed::running(found.state)).collect();
    let stopped = target.stopped().await?;
    for name in target.names().await? {
        if all.iter().all(|listed| listed.name != name) {
            let state = if stopped.contains(&name) { "stopped" } else { "ended" };
            all.push(Listed { name, state: state.to_owned(), ..Listed::default() });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    if args.json {
        println!("{:#}", json!({ "testnets": all }));
    } else if all.is_empty() {
        eprintln!("there is no testnet {}: `{} up FILE` starts one", target.place(), target.command());
    } else {
        let rows: Vec<_> = all.into_iter().map(Listed::row).collect();
        print!("{}", table::render(&["NAME", "STATE", ">NODES", ">FAULTS", "EXPERIMENT"], &rows));
    }
    Ok(())
}
