//! Scenarios that run both on this machine and on a cluster, each written once against a [`Place`].

pub mod by_hand;
pub mod checks;
pub mod clocks;
pub mod consensus;
pub mod crash_points;
pub mod discovery;
pub mod disks;
pub mod files;
pub mod halts;
pub mod implementations;
pub mod inside_nodes;
pub mod interposed;
pub mod lifecycle;
pub mod node_faults;
pub mod page;
pub mod peers;
pub mod ports;
pub mod pruning;
pub mod single_processes;
pub mod topologies;
pub mod verdicts;
pub mod wallet;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use netsplit_e2e::{Edit as _, Lab, NodeStatus};

/// An environment in which testnets run: this machine, or a namespace of a cluster.
pub trait Place {
    /// Returns the lab whose commands target this place.
    fn lab(&self) -> &Lab;

    /// Returns the time limit of a single step, which is far above what a step takes on an idle machine.
    fn limit(&self) -> Duration;

    /// Returns the process id of a running node. Even pods are processes of this machine.
    fn process(&self, testnet: &str, node: &str) -> i32;

    /// Returns the process id of a node, or `None` if it currently has no process.
    fn find_process(&self, testnet: &str, node: &str) -> Option<i32>;

    /// Returns the address at which the test can read a node's metrics.
    fn http(&self, node: &NodeStatus) -> SocketAddr;

    /// Returns the address at which the test can reach a node's API.
    fn api(&self, node: &NodeStatus) -> SocketAddr;

    /// Returns the path of a running node's admin socket.
    fn admin_socket(&self, testnet: &str, node: &str) -> PathBuf;

    /// Returns the mode, user and group that the admin socket should have.
    fn admin_rights(&self) -> (u32, u32, u32);

    /// Returns whether the testnet's own load is waiting for a manual load.
    fn own_load_waits(&self, testnet: &str) -> bool;

    /// Returns the path of the node's program, as `netsplit exec` finds it.
    fn program(&self) -> String;

    /// Waits until nothing is left of any testnet.
    fn nothing_left(&self);
}

/// Returns the Litecoin example without its load. Litecoin's wallet signs slowly and answers no other call
/// meanwhile, so on a busy machine the node that sends cannot be observed. `make soak SOAK_ONLY=examples`
/// runs the example with its load.
pub fn litecoin_example() -> String {
    include_str!("../../../examples/litecoin.yaml").edited("  load: {transfersPerSecond: 2}\n", "")
}
