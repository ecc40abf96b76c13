//! The examples and contracts that are embedded in the program, and the code that writes them to a directory.

use std::{borrow::Cow, fs::OpenOptions, io::Write as _, os::unix::fs::OpenOptionsExt as _, path::Path};

use anyhow::{Context as _, Result};

use crate::problem::Usage;

/// The name of the JSON Schema file. It is written next to the YAML files, which point editors to it.
const SCHEMA_FILE: &str = "netsplit.schema.json";

#[derive(Debug, PartialEq, Eq)]
pub struct Example {
    pub file: &'static str,
    /// The one-line description that `netsplit examples` prints.
    pub about: &'static str,
    /// The other files that the example needs.
    pub needs: &'static [&'static str],
    bytes: &'static [u8],
}

macro_rules! example {
    ($folder:literal, $file:literal, $about:literal $(, $needs:literal)*) => {
        Example {
            file: $file,
            about: $about,
            needs: &[$($needs),*],
            bytes: include_bytes!(concat!("../../../", $folder, "/", $file)),
        }
    };
}

/// All examples, in a suitable reading order for a newcomer.
#[rustfmt::skip]
pub static ALL: &[Example] = &[
    example!("examples", "quickstart.yaml", "four validators and two full nodes, without an experiment"),
    example!("examples", "split-brain.yaml", "splits the quickstart testnet in half; the chain must stall and then recover", "quickstart.yaml"),
    example!("examples", "crashes.yaml", "kills a validator three times, for four seconds each"),
    example!("examples", "far-apart.yaml", "degrades links instead of cutting them"),
    example!("examples", "world.yaml", "puts validators on four continents, using measured latencies"),
    example!("examples", "super-peers.yaml", "builds a layered topology, and kills a super-peer"),
    example!("examples", "discovery.yaml", "uses peer discovery, kills the seed node, and then partitions the network"),
    example!("examples", "churn.yaml", "lets nodes leave and join under load"),
    example!("examples", "byzantine.yaml", "runs a validator that double-signs, and four malicious peers"),
    example!("examples", "eclipse.yaml", "runs an eclipse attack: surrounds a node with fake peers, and restarts it"),
    example!("examples", "spies.yaml", "lets spies guess the origin of transfers; fails unless Dandelion++ is on"),
    example!("examples", "mining.yaml", "splits miners, so that the chain forks"),
    example!("examples", "mining-attacks.yaml", "runs a 51 % attack and selfish mining; both experiments fail"),
    example!("examples", "stake.yaml", "elects validators by stake, slashes one, and cuts off a third of the stake"),
    example!("examples", "market.yaml", "sends transfers, calls and trades while a validator crashes"),
    example!("examples", "files.yaml", "shares a file among ten nodes, three of which download but never upload"),
    example!("examples", "cosmos.yaml", "splits four Cosmos SDK validators in half, under signed load"),
    example!("examples", "cosmos-stake.yaml", "cuts off a Cosmos SDK validator with most of the stake, which goes on alone"),
    example!("examples", "cosmos-upgrade.yaml", "upgrades a Cosmos SDK chain by governance, while one validator is cut off"),
    example!("examples", "cosmos-faulty.yaml", "gives a Cosmos SDK validator a release with another app hash; the run fails"),
    example!("examples", "cosmos-pruning.yaml", "restarts Cosmos SDK nodes that prune differently, and cuts their power"),
    example!("examples", "cosmos-state-sync.yaml", "lets a Cosmos SDK node join from a snapshot, under a mixed load and queries"),
    example!("examples", "ethereum-devnet.yaml", "splits two Ethereum validators (geth and Prysm), under a mixed load"),
    example!("examples", "ethereum-devnet-power.yaml", "cuts the power of an Ethereum validator", "ethereum-devnet.yaml"),
    example!("examples", "ethereum-devnet-join.yaml", "lets an Ethereum node join by checkpoint sync and snap sync", "ethereum-devnet.yaml"),
    example!("examples", "ethereum-devnet-fork.yaml", "splits two Ethereum validators across the Fulu fork"),
    example!("examples", "ethereum-devnet-slashing.yaml", "runs two validator clients with the same keys; the run fails"),
    example!("examples", "cometbft.yaml", "splits four CometBFT validators in half"),
    example!("examples", "release.yaml", "gates a release: mixed versions, an upgrade, and runs to compare"),
    example!("examples", "sidecar.yaml", "runs CometBFT's application as a sidecar, and kills and pauses the sidecar"),
    example!("examples", "bitcoin.yaml", "splits bitcoind from btcd, two implementations in one testnet"),
    example!("examples", "litecoin.yaml", "splits four Litecoin Core nodes, so that the chain forks"),
    example!("examples", "etcd.yaml", "cuts off each etcd member in turn, which at some point includes the leader"),
    example!("examples", "power-loss.yaml", "gives etcd a slow disk and a wrong clock, and then cuts the power of all members"),
    example!("examples", "crash-points.yaml", "crashes etcd members exactly before chosen disk calls"),
    example!("examples", "ceremony.yaml", "generates keys and genesis with `cometbft testnet`, and lets a node join"),
    example!("examples", "swap.yaml", "defines the two chains and the faults that swap.sh uses", "swap.sh"),
    example!("examples", "swap.sh", "swaps tokens between the chains of swap.yaml, with a fault in each swap", "swap.yaml"),
    example!("examples", "transfer.py", "a client in Python that signs and sends a transfer"),
    example!("contracts/wasm", "counter.wasm", "a contract that counts"),
    example!("contracts/wasm", "ballot.wasm", "a contract that runs a ballot"),
    example!("contracts/wasm", "auction.wasm", "a contract that accepts and refunds bids"),
];

/// Finds an example by its file name, with or without the extension.
pub fn find(name: &str) -> Result<&'static Example, Usage> {
    ALL.iter().find(|example| example.file == name || example.name() == name).ok_or_else(|| {
        let mut names: Vec<String> = ALL.iter().map(|example| example.name().to_owned()).collect();
        names.dedup();
        Usage(format!("there is no example `{name}`{}", netsplit_spec::typo_hint(name, &names)))
    })
}

/// Returns a hint about how to create a missing file.
pub fn advice(missing: &Path) -> String {
    match missing.file_name().and_then(|name| find(name.to_str()?).ok()) {
        Some(example) => format!("`netsplit examples {}` writes {}", example.name(), example.file),
        None => "`netsplit init` writes a testnet and an experiment".to_owned(),
    }
}

impl Example {
    pub fn name(&self) -> &'static str {
        self.file.split_once('.').map_or(self.file, |(name, _)| name)
    }

    fn has_extension(&self, extension: &str) -> bool {
        Path::new(self.file).extension().is_some_and(|own| own == extension)
    }

    /// Returns the bytes to write. Each YAML document gets its own schema comment, because editors look for
    /// one in each document.
    pub fn contents(&self) -> Cow<'static, [u8]> {
        if !self.has_extension("yaml") {
            return Cow::Borrowed(self.bytes);
        }
        let comment = format!("# yaml-language-server: $schema={SCHEMA_FILE}\n");
        let documents = String::from_utf8_lossy(self.bytes).replace("\n---\n", &format!("\n---\n{comment}"));
        Cow::Owned((comment + &documents).into_bytes())
    }
}

/// Writes the examples and their schema, overwriting existing files, and prints the path of each file.
pub fn write(dir: &Path, examples: &[&Example]) -> Result<()> {
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let mut written = String::new();
    let mut write = |file: &str, bytes: &[u8], mode| {
        let path = dir.join(file);
        write_file(&path, bytes, mode).with_context(|| format!("cannot write {}", path.display()))?;
        let line = format!("wrote {}\n", path.display());
        written.push_str(&line);
        anyhow::Ok(())
    };
    for example in examples {
        write(example.file, &example.contents(), if example.has_extension("sh") { 0o777 } else { 0o666 })?;
    }
    if examples.iter().any(|example| example.has_extension("yaml")) {
        write(SCHEMA_FILE, format!("{:#}\n", netsplit_spec::crd::json_schema()).as_bytes(), 0o666)?;
    }
    // Print only at the end, because a closed standard output makes the command exit.
    print!("{written}");
    Ok(())
}

/// Creates or overwrites a file. The umask applies to `mode`.
fn write_file(path: &Path, bytes: &[u8], mode: u32) -> std::io::Result<()> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(path)?.write_all(bytes)
}
