//! `netsplit init`: writes a testnet and an experiment to start from.

use anyhow::Result;
use netsplit_cli_base::errors::already_exists;
use netsplit_host::shell::quoted;

use crate::{cli::InitArgs, examples};

pub fn run(args: &InitArgs) -> Result<()> {
    let experiment = examples::find("split-brain")?;
    let both = [examples::find("quickstart")?, experiment];
    if !args.force
        && let Some(there) = both.iter().map(|example| args.dir.join(example.file)).find(|path| path.exists())
    {
        return Err(already_exists(&there).into());
    }
    examples::write(&args.dir, &both)?;
    println!("next: netsplit run {}", quoted(&args.dir.join(experiment.file).to_string_lossy()));
    println!("more: netsplit examples");
    Ok(())
}
