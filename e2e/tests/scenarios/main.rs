//! Scenarios on real testnets, driven through the command line as a user does.
//!
//! `make test` runs them side by side, so none may need a quiet machine. `make test-all` adds the module
//! `extended`, and `make soak` the module `soak`. `make test-chains` runs the module `real_chains`.

mod by_hand;
mod chains;
mod checks;
mod clocks;
mod crashes;
mod disks;
mod endings;
#[path = "../everywhere/mod.rs"]
mod everywhere;
mod explore;
mod extended;
mod fork;
mod here;
mod images;
mod inside_nodes;
mod leases;
mod lifecycle;
mod links;
mod machine;
mod node_faults;
mod page;
mod peers;
mod ports;
mod real_chains;
mod secrets;
mod setup;
mod sidecars;
mod soak;
mod suites;
mod topologies;
mod upgrades;
mod validators;
mod validity;
mod verdicts;
mod wallet;
