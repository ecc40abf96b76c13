//! What a person types after `netsplit wallet`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use netsplit_builtin::wallet::Written;
use netsplit_core::Hash;

use super::accounts::READY;
use crate::units::Duration;

const HELP: &str =
    "An amount is `100` coins, or `12.5GOLD`. An account is a name or an address. Each testnet funds the
account `ready`. The others ask for their passphrase, or read NETSPLIT_PASSPHRASE.

Exit codes: 0 final, 1 failed in its block, 2 refused and free of cost, 3 not known.

Examples:
  netsplit wallet new alice
  netsplit wallet send alice 100000
  netsplit wallet create 1000GOLD --decimals 2 --from alice
  netsplit wallet offer 10GOLD 500 --from alice
  netsplit examples counter
  netsplit wallet deploy counter.wasm 40";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct WalletArgs {
    #[command(subcommand)]
    pub command: Command,
    /// The account that acts
    #[arg(long, global = true, value_name = "ACCOUNT", default_value = READY)]
    pub from: String,
    /// The file of the keys [default: ~/.local/share/netsplit/wallet.json]
    #[arg(long, global = true, value_name = "FILE", env = "NETSPLIT_WALLET", hide_env_values = true)]
    pub wallet: Option<PathBuf>,
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Ask this node, and not the one that is furthest ahead
    #[arg(long, global = true)]
    pub node: Option<String>,
    /// In place of the account's next one
    #[arg(long, global = true, value_name = "N")]
    pub nonce: Option<u64>,
    /// Send without a trial, with this limit of fuel
    #[arg(long, global = true, value_name = "N")]
    pub fuel: Option<u64>,
    /// Stop waiting after this time (1m; on Kubernetes 5m; never for a swap's end)
    #[arg(long, global = true, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make an account; it is the same on all testnets
    New { name: String },
    /// List the accounts of the file
    Accounts,
    #[command(flatten)]
    Read(Read),
    #[command(flatten)]
    Change(Change),
    /// Trade with an account on another testnet, without trust
    #[command(subcommand)]
    Swap(SwapStep),
}

#[derive(Debug, Subcommand)]
pub enum Read {
    /// Show an account's coins and tokens
    Balance { account: Option<String> },
    /// Show a block, a transaction, an account, a contract and its events, a token, an offer or a lock
    Show {
        #[arg(value_name = "HEIGHT|ID|ACCOUNT|SYMBOL")]
        key: String,
    },
    /// List the tokens
    Tokens,
    /// List the offers; of each pair the cheapest first
    Offers,
    /// List an account's locks, its offers, and its transactions that are not final
    Locks { account: Option<String> },
    /// Run a method without a transaction, and print its result
    Query(CallArgs),
}

#[derive(Debug, Subcommand)]
pub enum Change {
    /// Send coins or tokens
    Send { to: String, amount: Written },
    /// Create a token, and get its supply
    Create {
        /// With the new symbol, such as 1000GOLD
        supply: Written,
        /// For people [default: the symbol]
        #[arg(long)]
        name: Option<String>,
        /// Digits after the point
        #[arg(long, default_value = "0", value_parser = clap::value_parser!(u8).range(..=18))]
        decimals: u8,
        /// Who may make more of it [default: nobody]
        #[arg(long, value_name = "ACCOUNT")]
        minter: Option<String>,
    },
    /// Make more of a token
    Mint { to: String, amount: Written },
    /// Destroy tokens
    Burn { amount: Written },
    /// Deploy a contract, and run its `init`
    Deploy {
        /// WebAssembly; `-` reads standard input
        file: PathBuf,
        #[command(flatten)]
        with: Arguments,
    },
    /// Call a contract's method
    Call(CallArgs),
    /// Offer one amount for another; the chain holds it meanwhile
    Offer {
        sells: Written,
        wants: Written,
        /// Until it expires
        #[arg(long = "for", value_name = "DURATION", default_value = "1h")]
        lasts: Duration,
    },
    /// Buy a part of an offer, or all that is left
    Buy { offer: Hash, amount: Option<Written> },
    /// Return the rest of an offer to its seller
    Cancel { offer: Hash },
    /// Take back a swap's expired lock when the other testnet is gone; a maker repeats it 50 blocks later
    Refund { lock: Hash },
}

#[derive(Debug, Args)]
pub struct CallArgs {
    pub contract: String,
    pub method: String,
    #[command(flatten)]
    pub with: Arguments,
}

#[derive(Debug, Args)]
pub struct Arguments {
    /// Numbers, addresses, @ACCOUNT and texts; '"5"' is a text
    pub values: Vec<String>,
    /// Pay this to the contract
    #[arg(long, value_name = "AMOUNT")]
    pub send: Option<Written>,
}

#[derive(Debug, Subcommand)]
pub enum SwapStep {
    /// As the maker: lock FIRST on the testnet of -t, for SECOND on that of --with
    Offer {
        taker: String,
        first: Written,
        second: Written,
        /// Until it can be refunded
        #[arg(long = "for", value_name = "DURATION", default_value = "10m")]
        lasts: Duration,
        #[command(flatten)]
        other: Other,
    },
    /// As the taker: check the maker's lock, and lock SECOND
    Accept {
        id: Hash,
        first: Written,
        second: Written,
        #[command(flatten)]
        other: Other,
    },
    /// As either: wait until the swap is done or refunded. It may be stopped and repeated
    Finish {
        id: Hash,
        #[command(flatten)]
        other: Other,
    },
}

#[derive(Debug, Args)]
pub struct Other {
    /// The testnet on which the taker pays
    #[arg(long, value_name = "NAME")]
    pub with: String,
}
