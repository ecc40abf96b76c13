//! Builds the network: a hub that routes between the nodes, each behind its own veth.
//!
//! The hub is not a bridge, because all namespaces share the kernel's neighbour table, and a hundred nodes
//! that resolve each other overflow it. Here, every route leads to one address and every neighbour is
//! permanent, so nothing needs to be resolved.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::{AsFd, AsRawFd, OwnedFd},
};

use futures::TryStreamExt;
use netlink_packet_route::{
    AddressFamily,
    address::AddressHeaderFlags,
    link::{InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
    neighbour::NeighbourState,
    route::{RouteAttribute, RouteMessage, RouteScope},
};
use netsplit_backend::Refusal;
use netsplit_links::{Family, kernel::Answers};
use rtnetlink::{Handle, NeighbourMessageBuilder, RouteMessageBuilder};

use super::{namespaces, network::Network, refusal};

/// The settings that enable IPv4 forwarding. `default` applies to links that are created later.
const ROUTER_V4: &[Setting] = &[("ipv4/ip_forward", "1"), ("ipv4/conf/default/forwarding", "1")];
/// The optional settings that turn off reverse path filtering and redirects. A new namespace inherits the
/// host's values, and strict ones do no harm, since the routes are symmetric.
const QUIET_ROUTER_V4: &[Setting] = &[
    ("ipv4/conf/all/rp_filter", "0"),
    ("ipv4/conf/default/rp_filter", "0"),
    ("ipv4/conf/all/send_redirects", "0"),
    ("ipv4/conf/default/send_redirects", "0"),
];
/// The settings that enable IPv6 forwarding. Addresses are usable at once, and routers are not discovered.
const ROUTER_V6: &[Setting] = &[
    ("ipv6/conf/all/disable_ipv6", "0"),
    ("ipv6/conf/default/disable_ipv6", "0"),
    ("ipv6/conf/all/accept_dad", "0"),
    ("ipv6/conf/default/accept_dad", "0"),
    ("ipv6/conf/all/forwarding", "1"),
    ("ipv6/conf/default/forwarding", "1"),
];
const HOST_V6: &[Setting] = &[
    ("ipv6/conf/all/disable_ipv6", "0"),
    ("ipv6/conf/default/disable_ipv6", "0"),
    ("ipv6/conf/all/accept_dad", "0"),
    ("ipv6/conf/default/accept_dad", "0"),
    ("ipv6/conf/default/accept_ra", "0"),
];
const LOOPBACK: u32 = 1;
/// The interface index of the node's end of its veth.
const NODE_LINK: u32 = 2;
/// The hub's end of the veth to the host, if there is one.
pub(super) const UPLINK: &str = "uplink";
/// The first interface index of the hub's ends of the nodes' veths.
const HUB_LINKS: u32 = 10;

/// A file below `/proc/sys/net`, and its value.
type Setting = (&'static str, &'static str);

/// The namespace that routes between the nodes.
#[derive(Debug)]
pub(super) struct Hub {
    handle: Handle,
    /// The longest burst of TCP segments that stays one packet, in bytes. `None` means the kernel's default.
    burst: Option<u32>,
}

impl Hub {
    pub(super) fn burst(&self) -> Option<u32> {
        self.burst
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum TopologyError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("cannot {what}")]
    System {
        what: String,
        #[source]
        source: io::Error,
    },
    #[error("cannot {what}")]
    Route {
        what: String,
        #[source]
        source: rtnetlink::Error,
    },
}

/// Returns the MAC address of the hub's end (0) or the host's end (1) of the uplink.
pub(super) fn uplink_mac(side: u8) -> [u8; 6] {
    mac(3, side.into())
}

fn mac(side: u8, index: usize) -> [u8; 6] {
    // The second bit of the first byte marks a locally administered address.
    [0x02, side, 0, 0, (index >> 8) as u8, index as u8]
}

/// Configures the hub, which is the namespace of the calling process.
pub(super) async fn build_hub(network: Network) -> Result<Hub, TopologyError> {
    match network.family() {
        Family::V4 => {
            set(ROUTER_V4)?;
            // Containers often have a read-only /proc/sys.
            if let Err(refusal) = set(QUIET_ROUTER_V4) {
                tracing::debug!(%refusal, "a setting cannot be changed");
            }
        }
        Family::V6 => set(ROUTER_V6)?,
    }
    let answers = Answers::ask().map_err(|error| TopologyError::System {
        what: "read the features of the kernel".into(),
        source: io::Error::other(error),
    })?;
    let (connection, handle, _) = rtnetlink::new_connection().map_err(|source| TopologyError::System {
        what: "open a netlink socket in the hub".into(),
        source,
    })?;
    tokio::spawn(connection);
    let fail = |what: &str| {
        let what = format!("{what} in the hub");
        move |source| TopologyError::Route { what, source }
    };
    up(&handle, LOOPBACK).await.map_err(fail("bring up loopback"))?;
    add_address(&handle, LOOPBACK, network.hub()).await.map_err(fail("add an address"))?;
    Ok(Hub { handle, burst: answers.means(network.family()).burst })
}

/// Changes the settings of the calling thread's network namespace that do not have the wanted value yet.
fn set(settings: &[Setting]) -> Result<(), Refusal> {
    settings.iter().try_for_each(|(key, wanted)| {
        let path = format!("/proc/sys/net/{key}");
        let refused = |found: &str, error: &io::Error| {
            refusal::of_setting(&format!("net.{}", key.replace('/', ".")), found, wanted, error)
        };
        let found = fs::read_to_string(&path).map_err(|error| refused("", &error))?;
        if found.trim() == *wanted {
            return Ok(());
        }
        fs::write(&path, wanted).map_err(|error| refused(found.trim(), &error))
    })
}

/// Routes to the host over the uplink, which the supervisor created.
pub(super) async fn join_host(hub: &Hub, network: Network) -> Result<(), TopologyError> {
    let hub = &hub.handle;
    let fail = |what: &str| {
        let what = format!("{what} in the hub");
        move |source| TopologyError::Route { what, source }
    };
    netsplit_links::uplink::guard(UPLINK, network.family()).map_err(|error| TopologyError::System {
        what: "guard the uplink of the hub".to_owned(),
        source: io::Error::other(error),
    })?;
    let uplink = link_index(hub, UPLINK.to_owned()).await.map_err(fail("find the uplink"))?;
    up(hub, uplink).await.map_err(fail("bring up the uplink"))?;
    let to_host = route_to(network.host(), uplink, Some(network.hub()));
    hub.route().add_static(to_host).execute().await.map_err(fail("route to the host"))?;
    neighbour(hub, uplink, network.host(), uplink_mac(1)).await.map_err(fail("set the host as neighbour"))
}

/// Creates a node's namespace and connects it to the hub.
pub(super) async fn build_node(
    hub: &Hub,
    network: Network,
    index: usize,
    name: &str,
) -> Result<OwnedFd, TopologyError> {
    let system = |what: &'static str| {
        let what = format!("{what} of {name}");
        move |source| TopologyError::System { what, source }
    };
    let namespace = namespaces::create().map_err(system("create the network namespace"))?;
    if network.family() == Family::V6 {
        namespaces::within(namespace.as_fd(), || Ok(set(HOST_V6)))
            .map_err(system("set up the network"))??;
    }
    let runtime = tokio::runtime::Handle::current();
    let (connection, node, _) = namespaces::within(namespace.as_fd(), || {
        let _context = runtime.enter();
        rtnetlink::new_connection()
    })
    .map_err(system("open a netlink socket in the namespace"))?;
    let driver = tokio::spawn(connection);
    let result = join(hub, &node, &namespace, network, index).await;
    driver.abort();
    result.map_err(|(what, source)| TopologyError::Route { what: format!("{what} of {name}"), source })?;
    Ok(namespace)
}

async fn join(
    hub: &Hub,
    node: &Handle,
    namespace: &OwnedFd,
    network: Network,
    index: usize,
) -> Result<(), (&'static str, rtnetlink::Error)> {
    let fail = |what| move |source| (what, source);
    let own = network.node(index);
    let hub_link = HUB_LINKS + index as u32;
    let Hub { handle: hub, burst } = hub;
    let veth = veth(namespace, index, hub_link, *burst);
    hub.link().add(veth).execute().await.map_err(fail("create the veth"))?;
    up(node, LOOPBACK).await.map_err(fail("bring up loopback"))?;
    up(node, NODE_LINK).await.map_err(fail("bring up the link"))?;
    let gateway = gateway(network.family());
    add_address(node, NODE_LINK, own).await.map_err(fail("set the address"))?;
    let to_gateway = route_to(gateway, NODE_LINK, None);
    node.route().add_static(to_gateway).execute().await.map_err(fail("route to the hub"))?;
    let default = route_through(gateway, NODE_LINK, None, None);
    node.route().add_static(default).execute().await.map_err(fail("set the default route"))?;
    neighbour(node, NODE_LINK, gateway, mac(1, index)).await.map_err(fail("set the hub as neighbour"))?;
    let from_hub = route_to(own, hub_link, Some(network.hub()));
    hub.route().add_static(from_hub).execute().await.map_err(fail("set the hub's route"))?;
    neighbour(hub, hub_link, own, mac(2, index)).await.map_err(fail("set the hub's neighbour"))
}

/// Returns the address at which every node reaches the hub. It is used only on the veths.
pub(super) fn gateway(family: Family) -> IpAddr {
    match family {
        Family::V4 => IpAddr::V4(Ipv4Addr::new(169, 254, 1, 1)),
        Family::V6 => IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1)),
    }
}

/// Returns the number of bits in an address.
fn length(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

/// Adds an address without the check for duplicates, so that it is usable at once.
pub(super) async fn add_address(handle: &Handle, link: u32, address: IpAddr) -> Result<(), rtnetlink::Error> {
    let mut request = handle.address().add_ip(link, address, length(address));
    if address.is_ipv6() {
        request.message_mut().header.flags |= AddressHeaderFlags::NoDad;
    }
    request.execute().await
}

/// Builds a route to one address at the other end of a link, with `source` as the preferred source address.
fn route_to(address: IpAddr, link: u32, source: Option<IpAddr>) -> RouteMessage {
    let mut route = route(Family::of(address), link, source);
    route.header.destination_prefix_length = length(address);
    route.header.scope = RouteScope::Link;
    route.attributes.push(RouteAttribute::Destination(address.into()));
    route
}

/// Builds a route to a block of addresses, or the default route, through a gateway at the other end of a
/// link.
pub(super) fn route_through(
    gateway: IpAddr,
    link: u32,
    block: Option<(IpAddr, u8)>,
    source: Option<IpAddr>,
) -> RouteMessage {
    let mut route = route(Family::of(gateway), link, source);
    route.attributes.push(RouteAttribute::Gateway(gateway.into()));
    if let Some((base, prefix)) = block {
        route.header.destination_prefix_length = prefix;
        route.attributes.push(RouteAttribute::Destination(base.into()));
    }
    route
}

fn route(family: Family, link: u32, source: Option<IpAddr>) -> RouteMessage {
    let mut route = RouteMessageBuilder::<IpAddr>::new().output_interface(link).build();
    route.header.address_family = address_family(family);
    route.attributes.extend(source.map(|source| RouteAttribute::PrefSource(source.into())));
    route
}

pub(super) fn address_family(family: Family) -> AddressFamily {
    match family {
        Family::V4 => AddressFamily::Inet,
        Family::V6 => AddressFamily::Inet6,
    }
}

/// Finds a link by name. A veth's second end can have a chosen index only if the first has one.
pub(super) async fn link_index(handle: &Handle, name: String) -> Result<u32, rtnetlink::Error> {
    let found = handle.link().dump().match_name(name).execute().try_next().await?;
    Ok(found.ok_or(rtnetlink::Error::RequestFailed)?.header.index)
}

async fn up(handle: &Handle, link: u32) -> Result<(), rtnetlink::Error> {
    let mut message = LinkMessage::default();
    message.header.index = link;
    message.header.flags = LinkFlags::Up;
    message.header.change_mask = LinkFlags::Up;
    handle.link().set(message).execute().await
}

pub(super) async fn neighbour(
    handle: &Handle,
    link: u32,
    address: IpAddr,
    mac: [u8; 6],
) -> Result<(), rtnetlink::Error> {
    let entry = NeighbourMessageBuilder::new().ifindex(link).destination(address).link_layer_address(&mac);
    handle.neighbour().add(entry.state(NeighbourState::Permanent).build()).execute().await
}

/// Returns the attributes that limit bursts. Both ends of a veth need them, since a burst is split if it is
/// longer than either end allows.
fn bursts(limit: u32) -> [LinkAttribute; 4] {
    [
        LinkAttribute::GsoMaxSize(limit),
        LinkAttribute::GroMaxSize(limit),
        LinkAttribute::GsoIpv4MaxSize(limit),
        LinkAttribute::GroIpv4MaxSize(limit),
    ]
}

fn veth(namespace: &OwnedFd, index: usize, hub_link: u32, burst: Option<u32>) -> LinkMessage {
    let mut peer = LinkMessage::default();
    peer.header.index = NODE_LINK;
    peer.attributes = vec![
        LinkAttribute::IfName("eth0".to_owned()),
        LinkAttribute::Address(mac(2, index).to_vec()),
        LinkAttribute::NetNsFd(namespace.as_raw_fd()),
    ];
    peer.attributes.extend(burst.into_iter().flat_map(bursts));
    let mut message = LinkMessage::default();
    message.header.index = hub_link;
    message.header.flags = LinkFlags::Up;
    message.header.change_mask = LinkFlags::Up;
    message.attributes = vec![
        LinkAttribute::IfName(format!("node{index}")),
        LinkAttribute::Address(mac(1, index).to_vec()),
        LinkAttribute::LinkInfo(vec![
            LinkInfo::Kind(InfoKind::Veth),
            LinkInfo::Data(InfoData::Veth(vec![InfoVeth::Peer(peer)])),
        ]),
    ];
    message.attributes.extend(burst.into_iter().flat_map(bursts));
    message
}
