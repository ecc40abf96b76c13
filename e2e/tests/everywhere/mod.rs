//! Scenarios that run both on this machine and on a cluster, each written once against a [`Place`].

pub mod by_hand;
pub mod checks;
pub mod clocks;
pub mod consensus;
pub mod discovery;
pub mod disks;
pub mod files;
pub mod node_faults;
pub mod page;
pub mod peers;
pub mod topologies;
pub mod verdicts;
pub mod wallet;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use netsplit_e2e::{Edit as _, Lab, NodeStatus};

/// Where testnets run.
pub trait Place {
    /// Its commands are about this place.
    fn lab(&self) -> &Lab;

    /// The limit of a single step, far above what it takes on an idle machine.
    fn limit(&self) -> Duration;

    /// The process of a node that runs: every place is on this machine.
    fn process(&self, testnet: &str, node: &str) -> i32;

    /// The same for a node that may have no process now.
    fn find_process(&self, testnet: &str, node: &str) -> Option<i32>;

    /// Where a node's metrics are read from here.
    fn http(&self, node: &NodeStatus) -> SocketAddr;

    /// Where a node's API is reached from here.
    fn api(&self, node: &NodeStatus) -> SocketAddr;

    /// The admin socket of a running node.
    fn admin_socket(&self, testnet: &str, node: &str) -> PathBuf;

    /// Its mode, user and group.
    fn admin_rights(&self) -> (u32, u32, u32);

    /// Whether the load of a testnet's spec waits for one by hand.
    fn own_load_waits(&self, testnet: &str) -> bool;

    /// The node's program, as `netsplit exec` finds it.
    fn program(&self) -> String;

    /// Waits until nothing is left of any testnet.
    fn nothing_left(&self);
}

/// The example without its load. Litecoin's wallet signs slowly and answers no other call meanwhile, so on a busy machine
/// the node that sends cannot be observed. `make soak SOAK_ONLY=examples` runs it with the load.
pub fn litecoin_example() -> String {
    include_str!("../../../examples/litecoin.yaml").edited("  load: {transfersPerSecond: 2}\n", "")
}
