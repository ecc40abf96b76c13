//! `netsplit wallet`: uses accounts, tokens, contracts, the market and swaps on the built-in chain.

mod accounts;
mod actions;
mod args;
mod text;

use std::{cell::RefCell, cmp::Reverse, time::Duration};

use anyhow::{Result, bail, ensure};
use netsplit_builtin::ready_key;
use netsplit_builtin::wallet::{
    Ledger, Sender, Tell,
    swap::{Amounts, Ending, Swap},
};
use netsplit_cli_base::{
    errors::ChainFailed,
    output,
    targets::{self, Found, Target},
};
use netsplit_core::{Action, Address, Hash, ledger::LockState};
use netsplit_host::Usage;
use netsplit_plan::{PlannedNode, TestnetPlan, plan_testnet};
use netsplit_proto::control::NodeState;
use netsplit_report::table;
use serde::Serialize;
use serde_json::json;

pub use self::args::WalletArgs;
use self::{
    accounts::{Accounts, READY},
    args::{Change, Command, Read, SwapStep},
};

pub async fn run(target: &dyn Target, args: &WalletArgs) -> Result<()> {
    let accounts = Accounts::read(args.wallet.clone())?;
    let open = async || -> Result<User<'_>> {
        let found = targets::find(target, args.testnet.as_deref()).await?;
        let spec = found.handle.current_spec().await?;
        let plan = plan_testnet(&spec);
        Ok(User {
            ledger: ledger(&found, &plan, args.node.as_deref()).await?,
            plan,
            first_final: spec.first_final(),
            accounts: &accounts,
            args,
            target,
        })
    };
    match &args.command {
        Command::New { name } => {
            let address = accounts.add(name)?;
            args.print(
                &json!({ "name": name, "address": address }),
                &format!("{name} is {address}\nits key is in {}\n", accounts.file.display()),
            )
        }
        Command::Accounts => {
            let rows: Vec<_> = accounts
                .keys
                .accounts
                .iter()
                .map(|(name, one)| vec![name.clone(), one.address.to_string()])
                .collect();
            let all: Vec<_> = rows.iter().map(|row| json!({ "name": row[0], "address": row[1] })).collect();
            args.print(&json!({ "accounts": all }), &table::render(&["ACCOUNT", "ADDRESS"], &rows))
        }
        Command::Read(what) => open().await?.read(what).await,
        Command::Change(change) => {
            let user = open().await?;
            let action = user.action(change).await?;
            user.send(&user.sender()?, &user.ledger, action).await?;
            if let Change::Refund { lock } = change {
                user.warn_if_refund_pending(lock).await?;
            }
            Ok(())
        }
        Command::Swap(step) => open().await?.swap(step).await,
    }
}

/// Connects to the ledger through the testnet's honest full nodes. `pinned` selects one of them.
pub(crate) async fn ledger(found: &Found, plan: &TestnetPlan, pinned: Option<&str>) -> Result<Ledger> {
    ensure!(
        plan.chain == netsplit_spec::Chain::Netsplit,
        Usage(format!("testnet `{}` does not run the built-in chain", plan.name))
    );
    let mut nodes: Vec<_> = found
        .state
        .nodes
        .iter()
        .filter(|node| plan.node(&node.name).is_some_and(PlannedNode::serves_honestly))
        .collect();
    nodes.sort_by_key(|node| {
        Reverse((Some(&*node.name) == pinned, node.state() == NodeState::Running, node.final_height))
    });
    let names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
    if let Some(unknown) = pinned.filter(|pinned| !names.iter().any(|name| name == pinned)) {
        bail!(Usage(format!(
            "no honest full node is called `{unknown}`{}",
            netsplit_spec::typo_hint(unknown, &names)
        )));
    }
    let port = netsplit_builtin::API_PORT;
    Ok(Ledger::connect(
        nodes.iter().map(|node| (node.name.clone(), found.handle.connector(node, port))),
        pinned.is_some(),
    )
    .await?)
}

/// Shows a spinner while `work` waits for a transaction. The lines that `work` reports are printed to
/// standard error, above the spinner.
pub(crate) async fn with_spinner<T>(work: impl AsyncFnOnce(Tell<'_>) -> T) -> T {
    let spinner = output::spinner().with_message("waiting for its block");
    let done = work(&|line| spinner.suspend(|| eprintln!("{line}"))).await;
    spinner.finish_and_clear();
    done
}

impl WalletArgs {
    fn print(&self, json: &impl Serialize, text: &str) -> Result<()> {
        if self.json {
            println!("{}", serde_json::to_string_pretty(json)?);
        } else {
            print!("{text}");
        }
        Ok(())
    }
}

/// The wallet's connection to one testnet.
struct User<'a> {
    target: &'a dyn Target,
    args: &'a WalletArgs,
    accounts: &'a Accounts,
    plan: TestnetPlan,
    /// The extra time that the testnet's chain needs for its first final block.
    first_final: Duration,
    ledger: Ledger,
}

impl User<'_> {
    fn address(&self, account: &str) -> Result<Address, Usage> {
        match account {
            READY => Ok(ready_key(&self.plan).public()),
            _ if account.starts_with("ns1") => {
                account.parse::<Address>().map_err(|error| Usage(error.to_string()))
            }
            name => Ok(self.accounts.find(name)?.address),
        }
    }

    fn sender(&self) -> Result<Sender> {
        let WalletArgs { from, nonce, fuel, timeout, .. } = self.args;
        let key = if from == READY { ready_key(&self.plan) } else { self.accounts.key(from)? };
        let patience = self.target.default_timeout() + self.first_final;
        Ok(Sender { key, patience: timeout.map_or(patience, |given| given.0), nonce: *nonce, fuel: *fuel })
    }

    async fn send(&self, sender: &Sender, ledger: &Ledger, action: Action) -> Result<()> {
        let done = with_spinner(async |tell| sender.send(ledger, action, tell).await).await?;
        self.args.print(&done, &text::transaction(&done))?;
        ensure!(
            done.receipt.is_none_or(|receipt| receipt.failure.is_none()),
            ChainFailed("the transaction has failed, and paid only its fee".to_owned())
        );
        Ok(())
    }

    /// Warns if a refund only gave notice. The first refund of a maker's lock does not return the funds.
    async fn warn_if_refund_pending(&self, id: &Hash) -> Result<()> {
        if let LockState::Noticed { refund_at } = self.ledger.lock_record(id).await?.state {
            eprintln!(
                "the money is not back yet: this was the notice of the refund. Repeat the command after block {refund_at}"
            );
        }
        Ok(())
    }

    async fn read(&self, what: &Read) -> Result<()> {
        let (ledger, args) = (&self.ledger, self.args);
        match what {
            Read::Balance { account } => {
                let holdings = ledger
                    .holdings(&self.address(account.as_ref().unwrap_or(&args.from))?.to_string())
                    .await?;
                args.print(&holdings, &text::holdings(&holdings))
            }
            Read::Show { key } => {
                let found = ledger
                    .find(&self.address(key).map_or(key.clone(), |address| address.to_string()))
                    .await?;
                args.print(&found, &text::found(&found))
            }
            Read::Tokens => {
                let all = ledger.tokens().await?;
                args.print(&all, &text::tokens(&all.tokens))
            }
            Read::Offers => {
                let mut all = ledger.offers().await?;
                all.offers.sort_by_cached_key(text::pair_and_price);
                args.print(&all, &text::offers(&all.offers))
            }
            Read::Locks { account } => {
                let pending = ledger.pending(&self.address(account.as_ref().unwrap_or(&args.from))?).await?;
                args.print(&pending, &text::pending(&pending))
            }
            Read::Query(call) => {
                let receipt = ledger.try_out(&self.address(&args.from)?, &self.call(call).await?).await?;
                args.print(&receipt, &format!("{}\n", receipt.returned()))
            }
        }
    }

    async fn swap(&self, step: &SwapStep) -> Result<()> {
        let (SwapStep::Offer { other, .. } | SwapStep::Accept { other, .. } | SwapStep::Finish { other, .. }) =
            step;
        let found = targets::find(self.target, Some(&other.with)).await?;
        let there = ledger(&found, &plan_testnet(&found.handle.current_spec().await?), None).await?;
        let swap = Swap { sender: &self.sender()?, first: &self.ledger, second: &there };
        match step {
            SwapStep::Offer { taker, first, second, lasts, .. } => {
                let amounts =
                    Amounts { first: first.on(swap.first).await?, second: second.on(swap.second).await? };
                let lock = swap.offer(self.address(taker)?, amounts, lasts.0).await?;
                self.send(swap.sender, swap.first, lock.into()).await
            }
            SwapStep::Accept { id, first, second, .. } => {
                let amounts =
                    Amounts { first: first.on(swap.first).await?, second: second.on(swap.second).await? };
                let lock = swap.accept(id, amounts).await?;
                self.send(swap.sender, swap.second, lock.into()).await
            }
            SwapStep::Finish { id, .. } => self.finish(&swap, id).await,
        }
    }

    async fn finish(&self, swap: &Swap<'_>, id: &Hash) -> Result<()> {
        let last = RefCell::new(String::new());
        let print_if_changed = |line: &str| {
            if last.replace(line.to_owned()) != line {
                eprintln!("{line}");
            }
        };
        let limit = self.args.timeout.map_or(Duration::MAX, |given| given.0);
        let Ok(ending) = tokio::time::timeout(limit, swap.finish(id, &print_if_changed)).await else {
            bail!("the swap has not ended: repeat this command until it has")
        };
        let word = match ending? {
            Ending::Swapped => "swapped",
            Ending::Refunded => "refunded",
            Ending::Lost => bail!(ChainFailed("the other party has taken both amounts".to_owned())),
            Ending::HasBoth => {
                bail!(ChainFailed(
                    "this account has both amounts: send the other party the amount that it is owed"
                        .to_owned()
                ))
            }
            Ending::NeverAccepted => {
                bail!(Usage("the swap has expired, and this account has locked nothing for it".to_owned()))
            }
        };
        self.args.print(&json!({ "ending": word }), &format!("{word}\n"))
    }
}
