//! `netsplit stop`: stops a testnet's processes and keeps its data.

use anyhow::{Result, bail};

use crate::{
    cli::StopArgs,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &StopArgs) -> Result<()> {
    let name = match args.name.name() {
        Some(name) => name.to_owned(),
        None => targets::find(target, None).await?.state.name,
    };
    if !target.names().await?.contains(&name) {
        bail!("there is no testnet `{name}`");
    }
    target.take_down(&name, true).await?;
    println!("{}", text(&name));
    Ok(())
}

pub fn text(name: &str) -> String {
    format!(
        "{name} is stopped, and its data is kept: `netsplit start {name}` resumes it, `netsplit down -t {name}` deletes it with its data"
    )
}
