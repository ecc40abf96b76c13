//! `netsplit stake`: shows or changes the stakes in a testnet that uses `dpos` consensus.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use netsplit_builtin::wallet::Tell;
use netsplit_builtin::wallet::stake::{Candidate, StakeAction, Staker};
use netsplit_cli_base::targets::{self, Target};
use netsplit_host::Usage;
use netsplit_plan::plan_testnet;
use netsplit_report::table;
use netsplit_spec::Consensus;

use super::wallet::with_spinner;

#[derive(Debug, Args)]
pub struct StakeArgs {
    #[command(subcommand)]
    pub change: Option<StakeChange>,
    /// Act as the testnet's delegator account instead of the validator's own account
    #[arg(long, global = true)]
    pub delegator: bool,
    /// The name of the testnet, which you can omit if only one is running
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Print the result as JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum StakeChange {
    /// Add coins to a validator's stake
    ///
    /// A validator that was set aside for inactivity can be elected again after it bonds stake from its own
    /// account.
    Bond {
        /// The validator to bond the coins to
        node: String,
        /// The number of coins, which must be at least 100
        #[arg(value_parser = clap::value_parser!(u64).range(100..))]
        amount: u64,
    },
    /// Remove coins from a stake, so that they can be withdrawn after the unbonding time
    Unbond {
        /// The validator that the coins are bonded to
        node: String,
        /// The number of coins
        amount: u64,
    },
    /// Move the coins that have finished unbonding back to the account
    Withdraw {
        /// The validator that the coins were bonded to
        node: String,
    },
}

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
    let staker = Staker::new(&plan, super::wallet::ledger(&found, &plan, None).await?, args.delegator);
    if let Some(change) = &args.change {
        with_spinner(async |tell| apply(&staker, change, target.default_timeout(), tell).await).await?;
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

async fn apply(staker: &Staker<'_>, change: &StakeChange, patience: Duration, tell: Tell<'_>) -> Result<()> {
    let (node, action) = match change {
        StakeChange::Bond { node, amount } => (node, StakeAction::Bond { amount: *amount }),
        StakeChange::Unbond { node, amount } => (node, StakeAction::Unbond { amount: *amount }),
        StakeChange::Withdraw { node } => (node, StakeAction::Withdraw),
    };
    let candidates = staker.candidates().await?;
    let names: Vec<String> = candidates.iter().map(|one| one.node.clone()).collect();
    let unknown =
        || Usage(format!("no validator is called `{node}`{}", netsplit_spec::typo_hint(node, &names)));
    Ok(staker
        .act(candidates.iter().find(|one| one.node == *node).ok_or_else(unknown)?, action, patience, tell)
        .await?)
}

fn row(one: Candidate) -> Vec<String> {
    [one.node, one.standing]
        .into_iter()
        .chain([one.stake, one.power, one.bonded, one.unbonding].map(|number| number.to_string()))
        .collect()
}
