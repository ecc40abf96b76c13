//! The subcommands and arguments of `netsplit wallet`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use netsplit_builtin::wallet::Written;
use netsplit_cli_base::units::Duration;
use netsplit_core::Hash;

use super::accounts::READY;

const HELP: &str = "\
Write an amount as `100` for coins, or as `12.5GOLD` for a token. Refer to an account by its name or its \
address.

Every testnet funds the account `ready`. To act as any other account, enter its passphrase at the prompt, or \
set `NETSPLIT_PASSPHRASE`.

Exit codes:
  0  The transaction is final, and it succeeded.
  1  The transaction was included in a block, but failed there.
  2  The transaction was rejected, and cost nothing.
  3  The outcome is unknown, and the transaction may still become final.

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
    /// The account to act as
    #[arg(long, global = true, value_name = "ACCOUNT", default_value = READY)]
    pub from: String,
    /// The file that stores the keys [default: ~/.local/share/netsplit/wallet.json]
    #[arg(long, global = true, value_name = "FILE", env = "NETSPLIT_WALLET", hide_env_values = true)]
    pub wallet: Option<PathBuf>,
    /// The name of the testnet, which you can omit if only one is running
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Send requests to this node instead of the node that is furthest ahead
    #[arg(long, global = true)]
    pub node: Option<String>,
    /// Use this nonce instead of the account's next nonce
    #[arg(long, global = true, value_name = "N")]
    pub nonce: Option<u64>,
    /// Send the transaction with this fuel limit, without simulating it first
    #[arg(long, global = true, value_name = "N")]
    pub fuel: Option<u64>,
    /// How long to wait for the result [default: 1m, or 5m on Kubernetes; no limit for `swap finish`]
    #[arg(long, global = true, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the result as JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an account, which you can use on every testnet
    New {
        /// The name of the new account
        name: String,
    },
    /// List the accounts in the wallet file
    Accounts,
    #[command(flatten)]
    Read(Read),
    #[command(flatten)]
    Change(Change),
    /// Make an atomic swap with an account on another testnet
    #[command(subcommand)]
    Swap(SwapStep),
}

#[derive(Debug, Subcommand)]
pub enum Read {
    /// Show an account's coins and tokens
    Balance {
        /// The account to show [default: the account of `--from`]
        account: Option<String>,
    },
    /// Show a block, transaction, account, contract with its events, token, offer or lock
    Show {
        /// A block height, an ID, an account or a token symbol
        #[arg(value_name = "HEIGHT|ID|ACCOUNT|SYMBOL")]
        key: String,
    },
    /// List all tokens
    Tokens,
    /// List the offers on the market, with the cheapest first for each pair of tokens
    Offers,
    /// List an account's locks, offers and pending transactions
    Locks {
        /// The account to show [default: the account of `--from`]
        account: Option<String>,
    },
    /// Run a contract's method without sending a transaction, and print the result
    Query(CallArgs),
}

#[derive(Debug, Subcommand)]
pub enum Change {
    /// Send coins or tokens to an account
    Send {
        /// The account that receives the amount
        to: String,
        /// The amount to send, such as `100` or `12.5GOLD`
        amount: Written,
    },
    /// Create a token, and credit its initial supply to your account
    Create {
        /// The initial supply and the new symbol, such as `1000GOLD`
        supply: Written,
        /// The token's display name [default: the symbol]
        #[arg(long)]
        name: Option<String>,
        /// The number of decimal places
        #[arg(long, default_value = "0", value_parser = clap::value_parser!(u8).range(..=18))]
        decimals: u8,
        /// The account that may mint more of the token [default: none]
        #[arg(long, value_name = "ACCOUNT")]
        minter: Option<String>,
    },
    /// Mint more of a token
    Mint {
        /// The account that receives the new tokens
        to: String,
        /// The amount to mint, such as `12.5GOLD`
        amount: Written,
    },
    /// Destroy tokens
    Burn {
        /// The amount to destroy, such as `0.5GOLD`
        amount: Written,
    },
    /// Deploy a contract, and run its `init` method
    Deploy {
        /// The contract's WebAssembly file. Use `-` for standard input
        file: PathBuf,
        #[command(flatten)]
        with: Arguments,
    },
    /// Call a contract's method
    Call(CallArgs),
    /// Offer an amount for sale on the market, and place it in escrow
    Offer {
        /// The amount to sell, such as `10GOLD`
        sells: Written,
        /// The price of the whole amount, such as `500`
        wants: Written,
        /// The time until the offer expires
        #[arg(long = "for", value_name = "DURATION", default_value = "1h")]
        lasts: Duration,
    },
    /// Buy all or part of an offer
    Buy {
        /// The ID of the offer
        offer: Hash,
        /// The amount to buy [default: all that is left]
        amount: Option<Written>,
    },
    /// Cancel an offer, and return the unsold amount to the seller
    Cancel {
        /// The ID of the offer
        offer: Hash,
    },
    /// Refund the expired lock of a swap whose other testnet is gone permanently
    ///
    /// If you are the maker, the first call only gives notice of the refund. Run the command again 50 blocks
    /// later to get the amount back.
    Refund {
        /// The ID of the lock
        lock: Hash,
    },
}

#[derive(Debug, Args)]
pub struct CallArgs {
    /// The contract's address
    pub contract: String,
    /// The name of the method
    pub method: String,
    #[command(flatten)]
    pub with: Arguments,
}

#[derive(Debug, Args)]
pub struct Arguments {
    /// The arguments for the method: numbers, addresses, `@ACCOUNT` or strings. To pass a number as a string,
    /// write `'"5"'`
    pub values: Vec<String>,
    /// Pay this amount to the contract
    #[arg(long, value_name = "AMOUNT")]
    pub send: Option<Written>,
}

#[derive(Debug, Subcommand)]
pub enum SwapStep {
    /// Propose a swap as the maker, and lock FIRST on the testnet of `--testnet`
    Offer {
        /// The account that may accept the swap
        taker: String,
        /// The amount that the maker pays on the testnet of `--testnet`
        first: Written,
        /// The amount that the taker pays on the testnet of `--with`
        second: Written,
        /// The time after which the lock can be refunded
        #[arg(long = "for", value_name = "DURATION", default_value = "10m")]
        lasts: Duration,
        #[command(flatten)]
        other: Other,
    },
    /// Accept a swap as the taker: check the maker's lock, and then lock SECOND
    Accept {
        /// The ID of the swap, which `swap offer` printed
        id: Hash,
        /// The amount that the maker pays on the testnet of `--testnet`
        first: Written,
        /// The amount that the taker pays on the testnet of `--with`
        second: Written,
        #[command(flatten)]
        other: Other,
    },
    /// Complete a swap as either party, and wait until it is done or refunded
    ///
    /// You can interrupt this command and run it again at any time.
    Finish {
        /// The ID of the swap, which `swap offer` printed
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
