//! Scenarios that stop or reconfigure their operator, or need a namespace without one.

pub mod admission;
mod chains;
mod images;
mod kept_pods;
mod leases;
mod memory;
mod observe;
mod refused;
mod scripts;
mod setup;
mod succession;
mod upgrades;
mod waiting;
