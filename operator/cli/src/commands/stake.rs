//! `netsplit stake`.

use anyhow::{Context as _, Result};
use netsplit_chains::netsplit::stake::{Candidate, StakeAction, StakeError, Staker};
use netsplit_engine::table;
use netsplit_plan::plan_testnet;
use netsplit_spec::Consensus;

use super::start;
use crate::{
    cli::{StakeArgs, StakeChange},
    nearest,
    problem::Usage,
    targets::{self, Target},
};

pub async fn run(target: &dyn Target, args: &StakeArgs) -> Result<()> {
    let found = targets::find(target, args.testnet.as_deref()).await?;
    let plan = plan_testnet(&found.handle.current_spec().await?);
    if !matches!(plan.consensus, Some(Consensus::Dpos { .. })) {
        return Err(Usage(format!(
            "testnet `{}` has no stake: that needs `consensus: {{dpos: {{validators: 4}}}}`",
            found.name()
        ))
        .into());
    }
    let serving = found
        .state
        .nodes
        .iter()
        .zip(&plan.nodes)
        .filter(|(node, planned)| node.state == "running" && planned.serves_honestly());
    let (node, _) = serving.max_by_key(|(node, _)| node.final_height).context("no honest full node runs")?;
    let connector = found.handle.connector(node, netsplit_chains::of(plan.chain).ports().api);
    let staker = Staker::new(&plan, &node.name, connector, args.delegator);

    if let Some(change) = &args.change {
        let spinner = start::spinner().with_message("waiting for its block");
        let changed = tokio::time::timeout(target.patience(), apply(&staker, change)).await;
        spinner.finish_and_clear();
        changed.context("the change is not final yet, and may still be: see `netsplit status`")??;
    }
    let candidates = staker.candidates().await?;
    if args.json {
        println!("{:#}", serde_json::json!({ "candidates": candidates }));
    } else {
        let columns = [
            "NODE",
            "STANDING",
            ">STAKE",
            ">VOTES",
            if args.delegator { ">DELEGATED" } else { ">OWN" },
            ">UNBONDING",
        ];
        print!("{}", table::render(&columns, &candidates.into_iter().map(row).collect::<Vec<_>>()));
    }
    Ok(())
}

async fn apply(staker: &Staker<'_>, change: &StakeChange) -> Result<()> {
    let (node, action) = match change {
        StakeChange::Bond { node, amount } => (node, StakeAction::Bond { amount: *amount }),
        StakeChange::Unbond { node, amount } => (node, StakeAction::Unbond { amount: *amount }),
        StakeChange::Withdraw { node } => (node, StakeAction::Withdraw),
    };
    let candidates = staker.candidates().await?;
    let names: Vec<String> = candidates.iter().map(|one| one.node.clone()).collect();
    let unknown = || Usage(format!("no validator is called `{node}`{}", nearest::hint(node, &names)));
    match staker.act(candidates.iter().find(|one| one.node == *node).ok_or_else(unknown)?, action).await {
        Err(StakeError::Refused(why)) => Err(Usage(why).into()),
        done => Ok(done?),
    }
}

fn row(one: Candidate) -> Vec<String> {
    [one.node, one.standing]
        .into_iter()
        .chain([one.stake, one.power, one.bonded, one.unbonding].map(|number| number.to_string()))
        .collect()
}
