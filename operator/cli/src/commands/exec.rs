//! `netsplit exec`: runs a command in a node's network namespace.

use std::process::ExitCode;

use anyhow::Result;

use crate::{
    cli::ExecArgs,
    problem::Usage,
    targets::{self, Found, Target},
};

pub async fn run(target: &dyn Target, args: &ExecArgs) -> Result<ExitCode> {
    let found = targets::find(target, args.testnet.testnet.as_deref()).await?;
    has_node(&found, &args.node)?;
    found.handle.exec(&args.node, &args.command).await
}

/// Returns a usage error if the testnet has no node with this name.
fn has_node(found: &Found, node: &str) -> Result<(), Usage> {
    let names: Vec<String> = found.state.nodes.iter().map(|node| node.name.clone()).collect();
    if names.iter().any(|name| name == node) {
        return Ok(());
    }
    let hint = netsplit_spec::typo_hint(node, &names);
    Err(Usage(format!("testnet `{}` has no node `{node}`{hint}", found.name())))
}
