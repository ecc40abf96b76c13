//! `netsplit down`: removes a testnet. With `--keep-data`, it does the same as `netsplit stop`.

use anyhow::Result;

use super::stop;
use crate::{
    cli::DownArgs,
    problem::Usage,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &DownArgs) -> Result<()> {
    let all = target.names().await?;
    let meant = match args.name.name() {
        _ if args.all => all,
        Some(name) if all.iter().any(|known| known == name) => vec![name.to_owned()],
        Some(name) => return Err(Usage(format!("there is no testnet `{name}`")).into()),
        None if all.len() > 1 => vec![targets::find(target, None).await?.state.name],
        None => all,
    };
    if meant.is_empty() {
        println!("nothing to take down");
    }
    let mut failed = None;
    for name in meant {
        match target.take_down(&name, args.keep_data).await {
            Ok(()) if args.keep_data => println!("{}", stop::text(&name)),
            Ok(()) => println!("{name} is down"),
            // Continue after a failure, so that the other testnets are still taken down.
            Err(error) => {
                if let Some(before) = failed.replace(error) {
                    eprintln!("error: {before:#}");
                }
            }
        }
    }
    failed.map_or(Ok(()), Err)
}
