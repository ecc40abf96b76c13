//! Scenarios that break their cluster, manage all of it, or need another kind of cluster.

mod ipv6;
mod monitors;
mod oldest;
mod outage;
mod scope;
mod test_cluster;
