//! The arguments of the commands that inject and heal manual faults.

use clap::Args;

use super::TestnetArg;
use crate::units::{Bits, Duration, Share};

#[derive(Debug, Args)]
pub struct SplitArgs {
    /// Two or more sides of the partition. Each side is a comma-separated list of node names, group names,
    /// `role:ROLE`, `region:REGION` or `GROUP/random:N`
    #[arg(required = true, num_args = 2.., value_name = "GROUP")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal the fault after this time. By default, the fault lasts until you run `netsplit heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct CutArgs {
    /// The nodes at one end of the links, as a comma-separated list of node names, group names, `role:ROLE`,
    /// `region:REGION` or `GROUP/random:N`
    pub from: String,
    /// The nodes at the other end of the links, in the same form as FROM
    pub to: String,
    /// Drop only the packets that FROM sends to TO. TCP still stalls in both directions, because its
    /// acknowledgements are dropped. UDP packets from TO still reach FROM
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal the fault after this time. By default, the fault lasts until you run `netsplit heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct LinkArgs {
    /// The nodes at one end of the links, as a comma-separated list of node names, group names, `role:ROLE`,
    /// `region:REGION` or `GROUP/random:N`
    #[arg(requires = "QualityArgs")]
    pub from: String,
    /// The nodes at the other end of the links, in the same form as FROM
    pub to: String,
    #[command(flatten)]
    pub quality: QualityArgs,
    /// Affect only the packets that FROM sends to TO
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal the fault after this time. By default, the fault lasts until you run `netsplit heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct SuspendArgs {
    /// The nodes, as a comma-separated list of node names, group names, `role:ROLE`, `region:REGION` or
    /// `GROUP/random:N`
    pub nodes: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal the fault after this time. By default, the fault lasts until you run `netsplit heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct PowerOffArgs {
    #[command(flatten)]
    pub suspend: SuspendArgs,
    /// Let a part of the unsynced changes survive, as after torn writes
    #[arg(long)]
    pub torn: bool,
}

/// The quality of a link. Settings that are left out keep the testnet's values.
#[derive(Clone, Copy, Debug, Args)]
pub struct QualityArgs {
    /// The one-way delay, such as `80ms`
    #[arg(long, value_name = "DURATION")]
    pub latency: Option<Duration>,
    /// The largest deviation from the latency, up or down
    #[arg(long, value_name = "DURATION")]
    pub jitter: Option<Duration>,
    /// The percentage of packets to drop, such as `2%`
    #[arg(long, value_name = "SHARE")]
    pub loss: Option<Share>,
    /// The bandwidth limit in bits per second, such as `10mbit`
    #[arg(long, value_name = "RATE")]
    pub rate: Option<Bits>,
    /// The percentage of packets to deliver twice
    #[arg(long, value_name = "SHARE")]
    pub duplicate: Option<Share>,
    /// The percentage of packets that skip the latency, and so arrive out of order
    #[arg(long, value_name = "SHARE")]
    pub reorder: Option<Share>,
    /// The percentage of packets in which to flip a bit
    #[arg(long, value_name = "SHARE")]
    pub corrupt: Option<Share>,
}

/// The heading of the options that `heal` accepts only so that it can replace the verb of a command line.
const MADE_WITH: &str = "Options that are ignored, so that you can reuse the arguments of the fault";

#[derive(Debug, Args)]
pub struct HealArgs {
    /// The nodes, as you passed them to the command that injected the fault. If you pass none, the command
    /// heals all manual faults
    pub groups: Vec<String>,
    /// Heal a fault that was injected with `--one-way`
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// The duration of the fault
    #[arg(long = "for", value_name = "DURATION", help_heading = MADE_WITH)]
    pub duration: Option<Duration>,
    /// Whether the power loss had torn writes
    #[arg(long, help_heading = MADE_WITH)]
    pub torn: bool,
    #[command(flatten, next_help_heading = MADE_WITH)]
    pub quality: QualityArgs,
}
