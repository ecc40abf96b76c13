//! The addresses at which this machine reaches a testnet's nodes. They stay the same across restarts as long
//! as they are free, because users write them into their applications and their Prometheus configuration. Every change
//! is noted for the command line.

use std::{collections::BTreeMap, io::ErrorKind, net::Ipv4Addr, ops::Range, path::Path};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

/// The range of derived ports. It is below the kernel's ephemeral ports, which start at 32768, and below the
/// node ports of Kubernetes.
const PORTS: Range<u16> = 20_000..30_000;
/// The number of derived ports to try for a service before falling back to any free port.
const TRIES: u32 = 16;

/// The addresses that the testnet used when it last started. If its directory has been removed, they are
/// derived from its name again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// The number of the testnet's address block. Only a testnet that root starts has one.
    #[serde(default)]
    pub block: Option<u8>,
    /// The loopback ports, keyed by `NODE/SERVICE`.
    #[serde(default)]
    ports: BTreeMap<String, u16>,
    /// The original ports of the services that had to move, to which they return once those are free.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    original: BTreeMap<String, u16>,
    /// What has moved in the testnet's last start, as sentences for the user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<String>,
    /// The ports that the user has chosen explicitly, which no other service may use.
    #[serde(skip)]
    pub reserved: Vec<u16>,
}

impl Addresses {
    pub fn read(file: &Path) -> Result<Self> {
        match std::fs::read(file) {
            Ok(text) => {
                serde_json::from_slice(&text).with_context(|| format!("{} is malformed", file.display()))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
        }
    }

    pub fn write(&self, file: &Path) -> Result<()> {
        let text = serde_json::to_vec_pretty(self).context("cannot write the addresses as JSON")?;
        std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    }

    /// Returns the address block to request.
    pub fn block_of(&self, testnet: &str) -> u8 {
        let [derived, ..] = stable_hash(testnet).to_le_bytes();
        self.block.unwrap_or(derived)
    }

    /// Remembers the address block that the testnet got, if it got one.
    pub fn set_block(&mut self, block: Option<u8>) {
        if self.block.zip(block).is_some_and(|(before, now)| before != now) {
            self.moves
                .push("the nodes have new IP addresses, because their earlier ones are in use".to_owned());
        }
        self.block = block.or(self.block);
    }

    /// Listens on the loopback port of a node's service, and remembers the port. A `fixed` port is never
    /// replaced by another one.
    pub async fn listen(
        &mut self,
        testnet: &str,
        node: &str,
        service: &str,
        fixed: Option<u16>,
    ) -> Result<TcpListener> {
        if let Some(port) = fixed {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
            return listener.with_context(|| format!("cannot listen on port {port} (--metrics-port)"));
        }
        let key = format!("{node}/{service}");
        let last = self.ports.get(&key).copied();
        let original = self.original.get(&key).copied().or(last);
        let any = 0;
        // A service that has to move must not displace one that has yet to listen.
        let known: Vec<u16> = self.ports.values().chain(self.original.values()).copied().collect();
        let new = derived(testnet, &key).filter(|port| !known.contains(port));
        let ports = original.into_iter().chain(last).chain(new).chain([any]);
        for port in ports.filter(|port| !self.reserved.contains(port)) {
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await {
                Ok(listener) => {
                    let port = listener.local_addr().context("cannot determine the loopback port")?.port();
                    let what = if node.is_empty() {
                        format!("the testnet's `{service}`")
                    } else {
                        format!("`{service}` of {node}")
                    };
                    if let Some(original) = original.filter(|original| *original != port) {
                        self.moves
                            .push(format!("{what} is on port {port}, because its port {original} is in use"));
                        self.original.insert(key.clone(), original);
                    } else if self.original.remove(&key).is_some() {
                        self.moves.push(format!("{what} is back on port {port}, which is free again"));
                    }
                    self.ports.insert(key, port);
                    return Ok(listener);
                }
                Err(error) if error.kind() == ErrorKind::AddrInUse && port != any => {}
                Err(error) => return Err(error).context("cannot listen on a loopback port"),
            }
        }
        anyhow::bail!("no loopback port is free")
    }
}

/// Returns the derived ports for one service of a node, in the order in which to try them.
fn derived(testnet: &str, key: &str) -> impl Iterator<Item = u16> + use<> {
    let name = format!("{testnet}/{key}");
    let width = u64::from(PORTS.end - PORTS.start);
    (0..TRIES).map(move |attempt| PORTS.start + (stable_hash(&format!("{name}/{attempt}")) % width) as u16)
}

/// Hashes a text. The result is evenly distributed, and the same in every version of netsplit.
fn stable_hash(text: &str) -> u64 {
    netsplit_spec::seed_of(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_has_the_same_port_each_time_unless_it_is_taken() {
        let listen = async |addresses: &mut Addresses| {
            let listener = addresses.listen("ports-of-a-test", "validator-0", "http", None).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            (listener, port)
        };
        let (first, port) = listen(&mut Addresses::default()).await;
        assert!(PORTS.contains(&port), "{port}");
        let mut second = Addresses::default();
        let (other, next) = listen(&mut second).await;
        assert_ne!(port, next, "it is taken");
        drop((first, other));
        assert_eq!(listen(&mut Addresses::default()).await.1, port, "it is derived again");
        assert_eq!(listen(&mut second).await.1, next, "it is remembered");
        assert!(second.moves.is_empty());
    }

    #[tokio::test]
    async fn a_port_that_is_taken_moves_with_a_note_until_it_is_free_again() {
        let mut addresses = Addresses::default();
        let mut start = async || {
            let listener = addresses.listen("moves-of-a-test", "v-0", "api", None).await.unwrap();
            (listener.local_addr().unwrap().port(), listener, std::mem::take(&mut addresses.moves))
        };
        let (original, holder, _) = start().await;
        for _ in 0..2 {
            let (port, _listener, moves) = start().await;
            assert_eq!(
                moves,
                [format!("`api` of v-0 is on port {port}, because its port {original} is in use")]
            );
        }
        drop(holder);
        assert_eq!(
            start().await.2,
            [format!("`api` of v-0 is back on port {original}, which is free again")]
        );
        assert!(start().await.2.is_empty());
    }

    #[test]
    fn written_addresses_are_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("addresses.json");
        assert_eq!(Addresses::read(&file).unwrap(), Addresses::default());
        let ports = BTreeMap::from([("validator-0/api".to_owned(), 20_123)]);
        let known = Addresses { block: Some(7), ports, ..Addresses::default() };
        known.write(&file).unwrap();
        let read = Addresses::read(&file).unwrap();
        assert_eq!((read.block_of("any"), read), (7, known));
        assert_eq!(Addresses::default().block_of("a"), Addresses::default().block_of("a"));
    }
}
