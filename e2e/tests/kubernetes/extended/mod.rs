//! The scenarios that `make test-all` adds. They use the shared operator, except those of `own_operator` and
//! `own_cluster`.

mod blocked;
mod changes;
mod chart;
mod checks;
mod clocks;
mod command_line;
mod crash_points;
mod declared;
mod edits;
mod evicted;
mod experiments;
mod images;
mod inside_nodes;
mod interposed;
mod lifecycle;
mod limits;
mod listeners;
mod memory;
pub mod mock_chain;
mod neighbours;
mod node_faults;
mod own_cluster;
mod own_operator;
mod peers;
mod ports;
mod precision;
mod restored;
mod secrets;
mod setup;
mod sidecar_images;
mod single_processes;
