//! The arguments of the commands that make and heal faults by hand.

use clap::Args;

use super::TestnetArg;
use crate::units::{Bits, Duration, Share};

#[derive(Debug, Args)]
pub struct SplitArgs {
    /// Two or more sides: comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    #[arg(required = true, num_args = 2.., value_name = "GROUP")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct CutArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub from: String,
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub to: String,
    /// Cut only what FROM sends to TO. TCP then stops both ways, since its acknowledgements are cut; UDP goes
    /// on from TO to FROM
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    #[arg(requires = "QualityArgs")]
    pub from: String,
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub to: String,
    #[command(flatten)]
    pub quality: QualityArgs,
    /// Change only what FROM sends to TO
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct HoldArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub nodes: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

/// What links do to packets; what is left out stays as the testnet has it.
#[derive(Clone, Copy, Debug, Args)]
pub struct QualityArgs {
    /// One way, such as 80ms
    #[arg(long, value_name = "DURATION")]
    pub latency: Option<Duration>,
    /// Largest deviation from the latency, both ways
    #[arg(long, value_name = "DURATION")]
    pub jitter: Option<Duration>,
    /// Packets that are lost, such as 2%
    #[arg(long, value_name = "SHARE")]
    pub loss: Option<Share>,
    /// Bits a second, such as 10mbit
    #[arg(long, value_name = "RATE")]
    pub rate: Option<Bits>,
    /// Packets that come twice
    #[arg(long, value_name = "SHARE")]
    pub duplicate: Option<Share>,
    /// Packets that skip the latency
    #[arg(long, value_name = "SHARE")]
    pub reorder: Option<Share>,
    /// Packets in which a bit is flipped
    #[arg(long, value_name = "SHARE")]
    pub corrupt: Option<Share>,
}

/// So that a line can be repeated with `heal` in place of its verb.
const MADE_WITH: &str = "Options of the fault that make no difference here";

#[derive(Debug, Args)]
pub struct HealArgs {
    /// The arguments of the command that made the fault; without any, all faults made by hand
    pub groups: Vec<String>,
    /// The fault was made one-way
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time
    #[arg(long = "for", value_name = "DURATION", help_heading = MADE_WITH)]
    pub duration: Option<Duration>,
    #[command(flatten, next_help_heading = MADE_WITH)]
    pub quality: QualityArgs,
}
