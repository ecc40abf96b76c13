//! `netsplit restart`: restarts one node with its data.

use anyhow::Result;
use netsplit_proto::control::RestartRequest;

use crate::{
    cli::RestartArgs,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &RestartArgs) -> Result<()> {
    let found = targets::find(target, args.testnet.testnet.as_deref()).await?;
    found.handle.restart(RestartRequest { node: args.node.clone(), kill: args.kill }).await?;
    println!("{} was started again", args.node);
    Ok(())
}
