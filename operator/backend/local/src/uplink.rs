//! Connects the host's network to the hub with a veth, so that this machine reaches the nodes' addresses.
//! This needs root.
//!
//! The host's end is named after its address block, so that creating the veth claims the block. The veth is
//! removed with the hub's namespace. [`netsplit_links::uplink`] refuses connections from a node to the host.

use std::{io, net::IpAddr};

use futures::TryStreamExt;
use netlink_packet_route::{
    link::{InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
    route::{RouteAddress, RouteAttribute, RouteFlags, RouteMessage},
};
use netsplit_host::error_chain;
use netsplit_links::Family;
use rtnetlink::Handle;

use super::{
    network::Network,
    topology::{
        UPLINK, add_address, address_family, gateway, link_index, neighbour, route_through, uplink_mac,
    },
};

#[derive(Debug, thiserror::Error)]
pub(super) enum UplinkError {
    #[error("cannot open a netlink socket")]
    Socket(#[source] io::Error),
    #[error("cannot {what}")]
    Route {
        what: &'static str,
        #[source]
        source: rtnetlink::Error,
    },
    #[error("every {0} address block for testnets is used by another testnet or by a route of this machine")]
    NoBlock(Family),
}

/// The host's end of the veth.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uplink {
    /// The address block that the veth has claimed.
    pub network: Network,
    /// The interface index, which identifies the veth. If the hub dies, another testnet may claim the veth's
    /// name, but the kernel does not reuse the index.
    index: u32,
}

/// Connects the network of this process to the hub, which is the namespace of process `sandbox`. It claims
/// the block of addresses with number `first` if that is free.
pub(super) async fn open(sandbox: u32, family: Family, first: u8) -> Result<Uplink, UplinkError> {
    let (connection, handle, _) = rtnetlink::new_connection().map_err(UplinkError::Socket)?;
    let driver = tokio::spawn(connection);
    let uplink = claim(&handle, sandbox, family, first).await;
    driver.abort();
    uplink
}

/// Removes the veth before the hub ends. The kernel would remove it with the hub's namespace, but only after
/// a delay, so the next testnet would find the address block still in use.
pub(super) async fn close(uplink: Uplink) -> Result<(), UplinkError> {
    let (connection, handle, _) = rtnetlink::new_connection().map_err(UplinkError::Socket)?;
    let driver = tokio::spawn(connection);
    let removed = handle.link().del_ifindex(uplink.index).execute().await;
    driver.abort();
    removed.map_err(|source| UplinkError::Route { what: "remove the veth to the hub", source })
}

async fn claim(handle: &Handle, sandbox: u32, family: Family, first: u8) -> Result<Uplink, UplinkError> {
    let routes = routes(handle, family).await?;
    let is_free = |network: &Network| !routes.iter().any(|(base, prefix)| network.overlaps(*base, *prefix));
    for network in Network::all_from(family, first).filter(is_free) {
        match handle.link().add(veth(network, sandbox)).execute().await {
            Ok(()) => {
                let index = link_index(handle, name(network))
                    .await
                    .map_err(|source| UplinkError::Route { what: "find the veth to the hub", source })?;
                let linked = route_to_hub(handle, network, index).await;
                if linked.is_err()
                    && let Err(error) = handle.link().del_ifindex(index).execute().await
                {
                    tracing::warn!("cannot remove {}: {}", name(network), error_chain(&error));
                }
                return linked.map(|()| Uplink { network, index });
            }
            // Another testnet has just claimed the block.
            Err(error) if is_errno(&error, libc::EEXIST) => {}
            Err(source) => return Err(UplinkError::Route { what: "create the veth to the hub", source }),
        }
    }
    Err(UplinkError::NoBlock(family))
}

async fn route_to_hub(handle: &Handle, network: Network, link: u32) -> Result<(), UplinkError> {
    let fail = |what| move |source| UplinkError::Route { what, source };
    let gateway = gateway(network.family());
    add_address(handle, link, network.host()).await.map_err(fail("set this machine's address"))?;
    neighbour(handle, link, gateway, uplink_mac(0)).await.map_err(fail("set the hub as neighbour"))?;
    let mut route = route_through(gateway, link, Some(network.block()), Some(network.host()));
    route.header.flags |= RouteFlags::OnLink;
    handle.route().add_static(route).execute().await.map_err(fail("route to the nodes"))
}

fn name(network: Network) -> String {
    // Each family has its own block numbers.
    match network.family() {
        Family::V4 => format!("netsplit{}", network.number()),
        Family::V6 => format!("netsplit6-{}", network.number()),
    }
}

fn veth(network: Network, sandbox: u32) -> LinkMessage {
    let mut peer = LinkMessage::default();
    peer.attributes = vec![
        LinkAttribute::IfName(UPLINK.to_owned()),
        LinkAttribute::Address(uplink_mac(0).to_vec()),
        LinkAttribute::NetNsPid(sandbox),
    ];
    let mut message = LinkMessage::default();
    message.header.flags = LinkFlags::Up;
    message.header.change_mask = LinkFlags::Up;
    message.attributes = vec![
        LinkAttribute::IfName(name(network)),
        LinkAttribute::Address(uplink_mac(1).to_vec()),
        LinkAttribute::LinkInfo(vec![
            LinkInfo::Kind(InfoKind::Veth),
            LinkInfo::Data(InfoData::Veth(vec![InfoVeth::Peer(peer)])),
        ]),
    ];
    message
}

/// Returns the address blocks that this machine already routes, except for the default route.
async fn routes(handle: &Handle, family: Family) -> Result<Vec<(IpAddr, u8)>, UplinkError> {
    let destination = |route: RouteMessage| {
        let base = route.attributes.iter().find_map(|attribute| match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(base)) => Some(IpAddr::V4(*base)),
            RouteAttribute::Destination(RouteAddress::Inet6(base)) => Some(IpAddr::V6(*base)),
            _ => None,
        });
        base.map(|base| (base, route.header.destination_prefix_length))
    };
    let listed: Result<Vec<_>, _> =
        handle.route().dump().match_family(address_family(family)).execute().try_collect().await;
    let listed = listed.map_err(|source| UplinkError::Route { what: "list the routes", source })?;
    Ok(listed.into_iter().filter_map(destination).filter(|(_, prefix)| *prefix > 0).collect())
}

fn is_errno(error: &rtnetlink::Error, errno: i32) -> bool {
    matches!(error, rtnetlink::Error::NetlinkError(message) if message.code == -errno)
}
