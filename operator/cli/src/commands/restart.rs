//! `netsplit restart`: restarts one node with its data.

use anyhow::Result;
use netsplit_proto::control::RestartRequest;

use crate::{
    cli::RestartArgs,
    problem::Usage,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &RestartArgs) -> Result<()> {
    let found = targets::find(target, args.testnet.testnet.as_deref()).await?;
    let chain = found.handle.current_spec().await?.capabilities();
    chain.allows_fault(if args.kill { "kill" } else { "restart" }).map_err(Usage)?;
    found.handle.restart(RestartRequest { node: args.node.clone(), kill: args.kill }).await?;
    println!("{} was started again", args.node);
    Ok(())
}
