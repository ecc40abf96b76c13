//! `netsplit files`: shares files between the nodes of the built-in chain.

mod add;
mod args;
mod get;
mod progress;

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use indicatif::DecimalBytes;
use netsplit_builtin::files::{File, Files, ask_all};
use netsplit_chain_api::ClientError;
use netsplit_cli_base::targets::{self, Target};
use netsplit_host::Usage;
use netsplit_plan::{PlannedNode, plan_testnet};
use netsplit_report::table;
use netsplit_spec::{Chain, Role};
use serde::Serialize;

pub use self::args::FilesArgs;
use self::{add::Source, args::Command, get::Download};

/// A file on one node. The field names are the keys of `--json`, so do not rename them.
#[derive(Serialize)]
struct HeldFile<'a> {
    node: &'a str,
    #[serde(flatten)]
    file: File,
}

/// Returns whether the path stands for standard input or output.
fn is_standard(path: &Path) -> bool {
    path == Path::new("-")
}

pub async fn run(target: &dyn Target, args: &FilesArgs) -> Result<()> {
    let prints_file = matches!(&args.command, Command::Get { output: Some(path), .. } if is_standard(path));
    ensure!(
        !(prints_file && args.json),
        Usage(
            "the file and the JSON cannot both go to standard output: leave out `--json`, or name a file"
                .to_owned()
        )
    );
    let found = targets::find(target, args.testnet.as_deref()).await?;
    let spec = found.handle.current_spec().await?;
    let (plan, port) = (plan_testnet(&spec), netsplit_builtin::API_PORT);
    let named = args
        .nodes
        .as_deref()
        .map(|words| netsplit_spec::select(&spec, &[words.split(',').map(str::to_owned).collect()]))
        .transpose()
        .map_err(Usage)?
        .map(|lists| lists.concat());
    let clients = |is_meant: &dyn Fn(&PlannedNode) -> bool| -> Vec<Files> {
        let meant = found.state.nodes.iter().filter(|node| {
            plan.node(&node.name).is_some_and(|node| node.role != Role::Light && is_meant(node))
        });
        meant.map(|node| Files::new(&node.name, found.handle.connector(node, port))).collect()
    };
    let takes_attackers = matches!(args.command, Command::List | Command::Rm { .. });
    let nodes = clients(&|node| {
        named.as_ref().map_or(takes_attackers || node.is_honest(), |named| named.contains(&node.name))
    });
    ensure!(
        spec.chain == Chain::Netsplit && !nodes.is_empty(),
        Usage("only full nodes of the built-in chain share files".to_owned())
    );

    let held = match &args.command {
        Command::Add { file } => {
            let source = Source::open(file)?;
            source.add(if named.is_some() { &nodes } else { first_that_answers(&nodes).await? }).await?
        }
        Command::Get { id, output, timeout } => {
            let id = complete(id, &clients(&|_| true)).await?;
            let download =
                Download { nodes: &nodes, id, needs_all: named.is_some(), idle_timeout: timeout.0 };
            download.run(output.as_deref()).await?
        }
        Command::List => list(&nodes).await,
        Command::Rm { id } => remove(&nodes, &complete(id, &nodes).await?).await?,
    };
    match args.command {
        _ if prints_file => {}
        _ if args.json => println!("{:#}", serde_json::json!({ "files": held })),
        Command::Add { .. } => println!("{}", held[0].file.id),
        Command::Rm { .. } => println!("removed from {} of {} nodes", held.len(), nodes.len()),
        Command::Get { .. } | Command::List => print!(
            "{}",
            table::render(
                &["ID", "NAME", ">SIZE", "NODE", "STATE"],
                &held.iter().map(row).collect::<Vec<_>>()
            )
        ),
    }
    Ok(())
}

/// Converts a client error. A request that a node rejects is a usage error, because the user has to change
/// it.
fn explained(error: ClientError) -> anyhow::Error {
    if matches!(error, ClientError::Refused { .. }) { Usage(error.to_string()).into() } else { error.into() }
}

/// Returns the first node that responds, as a slice of length one.
async fn first_that_answers(nodes: &[Files]) -> Result<&[Files]> {
    let place = ask_all(nodes, Files::list).await.iter().position(Result::is_ok);
    let place = place.context("no node answers: see `netsplit status`")?;
    Ok(&nodes[place..=place])
}

/// Returns the files of all nodes. Prints a warning for each node that does not respond, and skips it.
async fn list(nodes: &[Files]) -> Vec<HeldFile<'_>> {
    let mut all = Vec::new();
    for (client, listed) in nodes.iter().zip(ask_all(nodes, Files::list).await) {
        match listed {
            Ok(files) => all.extend(files.into_iter().map(|file| HeldFile { node: &client.node, file })),
            Err(error) => eprintln!("warning: {error}"),
        }
    }
    all.sort_by(|a, b| a.file.id.cmp(&b.file.id));
    all
}

async fn complete(start: &str, nodes: &[Files]) -> Result<String> {
    if let Ok(id) = start.parse::<netsplit_core::Hash>() {
        return Ok(id.to_string());
    }
    ensure!(start.len() >= 4, Usage("give at least four digits of the id".to_owned()));
    let mut ids: BTreeSet<_> =
        list(nodes).await.into_iter().map(|held| held.file.id).filter(|id| id.starts_with(start)).collect();
    match (ids.len(), ids.pop_first()) {
        (1, Some(id)) => Ok(id),
        (count, _) => {
            bail!(Usage(format!("the ids of {count} files begin with `{start}`: see `netsplit files list`")))
        }
    }
}

async fn remove<'a>(nodes: &'a [Files], id: &str) -> Result<Vec<HeldFile<'a>>> {
    let mut held = list(nodes).await;
    held.retain(|held| held.file.id == id);
    ensure!(!held.is_empty(), Usage(format!("none of the nodes that answer has file {id}")));
    let holders = nodes.iter().filter(|client| held.iter().any(|held| held.node == client.node));
    try_join_all(holders.map(|node| node.remove(id))).await?;
    Ok(held)
}

fn row(HeldFile { node, file }: &HeldFile<'_>) -> Vec<String> {
    let size = file.size.map_or("-".to_owned(), |size| DecimalBytes(size).to_string());
    vec![
        format!("{:.12}", file.id),
        file.name.clone(),
        size,
        (*node).to_owned(),
        state(file) + if file.is_carried { ", for others" } else { "" },
    ]
}

fn state(file: &File) -> String {
    match (&file.problem, file.size) {
        (Some(problem), _) => problem.clone(),
        _ if file.is_whole => "whole".to_owned(),
        (_, None) => "searching".to_owned(),
        (_, Some(size)) => {
            let left = size
                .saturating_sub(file.bytes)
                .checked_div(file.bytes_per_second)
                .map_or("stalled".to_owned(), |seconds| format!("{} s left", seconds + 1));
            format!(
                "{}%, peers: {}, {}/s, {left}",
                100 * file.bytes / size.max(1),
                file.peers,
                DecimalBytes(file.bytes_per_second)
            )
        }
    }
}
