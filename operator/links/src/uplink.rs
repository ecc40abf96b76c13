//! Filters traffic between the hub and its machine: the machine may connect to nodes, and nodes may not
//! connect to it.

use crate::{
    family::Family,
    netlink::{Batch, NetlinkError, Socket},
    nft,
};

/// The name of the uplink's table. It is separate, because each new agent replaces the agent's table.
const TABLE: &str = "netsplit-uplink";

/// The error returned if the uplink's rules cannot be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot filter traffic from the nodes to this machine")]
pub struct UplinkError(#[source] NetlinkError);

/// Drops what the nodes of this namespace send through `link`, except for replies: ICMP, and TCP packets that
/// do not open a connection.
pub fn guard(link: &str, family: Family) -> Result<(), UplinkError> {
    let mut batch = Batch::new();
    nft::uplink_table(&mut batch, TABLE, link, family);
    Socket::open().and_then(|mut socket| socket.commit(batch)).map_err(UplinkError)
}
