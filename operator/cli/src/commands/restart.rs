//! `netsplit restart`: restarts one node with its data.

use anyhow::Result;
use netsplit_proto::control::RestartRequest;
use netsplit_spec::FaultKind;

use crate::{
    cli::RestartArgs,
    problem::Usage,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &RestartArgs) -> Result<()> {
    let found = targets::find(target, args.testnet.testnet.as_deref()).await?;
    let nodes = vec![args.node.clone()];
    let kind =
        if args.kill { FaultKind::Kill { kill: nodes } } else { FaultKind::Restart { restart: nodes } };
    found.handle.current_spec().await?.allows_fault(&kind).map_err(Usage)?;
    found.handle.restart(RestartRequest { node: args.node.clone(), kill: args.kill }).await?;
    println!("{} was started again", args.node);
    Ok(())
}
