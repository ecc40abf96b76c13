//! Resolves the seeds concurrently, so that a lookup that hangs does not delay the others.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use netsplit_config::DiscoveryConfig;
use tracing::warn;

use crate::dns;

/// The delay between lookups while the node does not know its own address.
const RETRY: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
enum Source {
    /// A `host:port` that is resolved by the system's resolver.
    Host(String),
    Dns {
        server: SocketAddr,
        name: String,
        port: u16,
    },
}

impl Source {
    async fn addresses(self) -> io::Result<Vec<SocketAddr>> {
        Ok(match self {
            Self::Host(host) => tokio::net::lookup_host(host).await?.collect(),
            Self::Dns { server, name, port } => {
                dns::ask(server, &name).await?.into_iter().map(|ip| SocketAddr::new(ip, port)).collect()
            }
        })
    }
}

struct Seed {
    source: Source,
    is_asked: bool,
    has_failed: bool,
}

type LookUp = BoxFuture<'static, (usize, io::Result<Vec<SocketAddr>>)>;

pub(crate) struct Seeds {
    seeds: Vec<Seed>,
    look_ups: FuturesUnordered<LookUp>,
}

impl Seeds {
    pub(crate) fn new(config: &DiscoveryConfig, port: u16) -> Self {
        let mut sources: Vec<_> = config.seeds.iter().cloned().map(Source::Host).collect();
        if let Some(name) = &config.dns_seed {
            sources.extend(config.dns_servers.iter().map(|&server| Source::Dns {
                server,
                name: name.clone(),
                port,
            }));
            sources.extend(config.dns_servers.is_empty().then(|| Source::Host(format!("{name}:{port}"))));
        }
        let seeds = sources.into_iter().map(|source| Seed { source, is_asked: false, has_failed: false });
        Self { seeds: seeds.collect(), look_ups: FuturesUnordered::new() }
    }

    pub(crate) fn look_up(&mut self) {
        for (place, seed) in self.seeds.iter_mut().enumerate().filter(|(_, seed)| !seed.is_asked) {
            seed.is_asked = true;
            let source = seed.source.clone();
            self.look_ups.push(Box::pin(async move { (place, source.addresses().await) }));
        }
    }

    /// Returns the result of the next lookup that finishes, or `None` if no lookup is running. Only the first
    /// of a seed's consecutive failures is logged.
    pub(crate) async fn next(&mut self) -> Option<Vec<SocketAddr>> {
        let (place, found) = self.look_ups.next().await?;
        let seed = &mut self.seeds[place];
        if let (Err(error), false) = (&found, seed.has_failed) {
            warn!(seed = ?seed.source, %error, "cannot look a seed up");
        }
        (seed.is_asked, seed.has_failed) = (false, found.is_err());
        Some(found.unwrap_or_default())
    }

    /// Returns the local address from which this machine reaches one of `others`, or else a seed. Waits until
    /// there is such an address.
    pub(crate) async fn own_address(&mut self, mut others: Vec<SocketAddr>) -> IpAddr {
        loop {
            for other in others {
                if let Ok(own) = dns::socket_to(other).await.and_then(|socket| socket.local_addr()) {
                    return own.ip();
                }
            }
            if self.look_ups.is_empty() {
                tokio::time::sleep(RETRY).await;
                self.look_up();
            }
            others = self.next().await.unwrap_or_default();
        }
    }
}
