//! `netsplit scale`: changes the number of nodes in the groups of a running testnet.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use netsplit_plan::plan_testnet;
use netsplit_spec::{Role, Testnet};

use super::status;
use crate::{
    cli::{ScaleArgs, StatusArgs},
    output::spinner,
    problem::Usage,
    targets::{self, Found, Need, Target},
};

const POLL: Duration = Duration::from_millis(100);

pub fn parse(text: &str) -> Result<(String, u32), &'static str> {
    let parsed =
        text.split_once('=').and_then(|(group, count)| Some((group.to_owned(), count.parse().ok()?)));
    parsed.ok_or("write a group and its count, such as `full=10`")
}

pub async fn run(target: &dyn Target, args: &ScaleArgs) -> Result<()> {
    let (found, began) = (targets::find(target, args.testnet.testnet.as_deref()).await?, Instant::now());
    let (name, current) = (found.name(), found.handle.current_spec().await?);
    let netsplit = target.command();
    let wanted = with_counts(current.clone(), &args.counts, &netsplit)?;
    ensure_idle(&found, &netsplit)?;
    found.handle.fetch_images(&wanted, Need::Testnet).await?;

    let (plan, spinner) = (plan_testnet(&wanted), spinner());
    let height = found.state.nodes.iter().map(|node| node.final_height).max().unwrap_or(0);
    let scale = async {
        spinner.set_message("starting the nodes");
        if wanted != current {
            found.handle.scale(&wanted).await?;
        }
        loop {
            let nodes = targets::find(target, Some(name)).await?.state.nodes;
            let mut honest = nodes.iter().zip(&plan.nodes).filter(|(_, planned)| planned.is_honest());
            let Some((late, _)) = honest.find(|(node, _)| node.final_height < height) else {
                return anyhow::Ok(());
            };
            spinner.set_message(format!(
                "{} is {} at height {} of {height}",
                late.name, late.state_text, late.final_height
            ));
            tokio::time::sleep(POLL).await;
        }
    };
    let timeout = args.timeout.map_or(target.default_timeout(), |given| given.0);
    let scaled = tokio::time::timeout(timeout, scale).await;
    spinner.finish_and_clear();
    let Ok(scaled) = scaled else {
        bail!(
            "after {} s {}; scaling continues, see `{netsplit} status -t {name}`\n{}",
            timeout.as_secs(),
            spinner.message(),
            found.handle.diagnosis().await
        );
    };
    scaled?;
    if !args.json {
        println!(
            "{name} has {} nodes: all at height {height} after {:.1} s",
            plan.nodes.len(),
            began.elapsed().as_secs_f64()
        );
    }
    status::run(target, &StatusArgs { name: args.testnet.clone().into(), json: args.json }).await
}

fn with_counts(mut testnet: Testnet, counts: &[(String, u32)], netsplit: &str) -> Result<Testnet, Usage> {
    let names: Vec<String> = testnet.nodes.iter().map(|group| group.name.clone()).collect();
    for (name, count) in counts {
        let group = testnet.nodes.iter_mut().find(|group| group.name == *name);
        let group = group.ok_or_else(|| {
            Usage(format!("no group is called `{name}`{}", netsplit_spec::typo_hint(name, &names)))
        })?;
        if group.role == Role::Validator && group.count != *count {
            return Err(Usage(format!(
                "the genesis names the validators of `{name}`, so the group cannot be scaled: edit the \
                 file and run `{netsplit} up --fresh`, which deletes its data and starts a new chain"
            )));
        }
        group.count = *count;
    }
    netsplit_spec::validate_testnet(&testnet).map_err(|problems| Usage(problems.to_string()))?;
    Ok(testnet)
}

/// Fails while an experiment or a fault is active. A new node would be on no side of a partition, and would
/// therefore bridge it.
fn ensure_idle(found: &Found, netsplit: &str) -> Result<(), Usage> {
    let name = found.name();
    if found.belongs_to_run || !found.state.experiment.is_empty() {
        return Err(Usage(format!("an experiment runs on testnet `{name}`: scale it afterwards")));
    }
    if let Some(fault) = found.state.faults.first() {
        return Err(Usage(format!(
            "a fault is active ({}): run `{netsplit} heal -t {name}` first",
            fault.description
        )));
    }
    Ok(())
}
