//! Scenarios on real testnets, driven through the command line as a user does.
//!
//! One binary, one scenario at a time: testnets are judged by their timing.

mod by_hand;
mod chains;
mod checks;
mod clocks;
mod cometbft;
mod consensus;
mod crashes;
mod disks;
mod endings;
#[path = "../everywhere/mod.rs"]
mod everywhere;
mod explore;
mod files;
mod fork;
mod here;
mod ipv6;
mod leases;
mod links;
mod machine;
mod node_faults;
mod observe;
mod peers;
mod ping;
mod suites;
mod topologies;
mod upgrades;
mod validity;
mod verdicts;
mod wallet;
