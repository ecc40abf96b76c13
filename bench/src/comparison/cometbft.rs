//! CometBFT: unsigned writes to 1,000 keys of its key-value store, over JSON-RPC.

use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::{BATCH, CONSENSUS, Contender, NODES};
use crate::lab::{Lab, Testnet};

const BUILD: &str = "scripts/cometbft.sh";
const BUNDLED: &str = include_str!("../../../operator/spec/chains/cometbft.yaml");
/// What differs from the bundled Chain, all for speed: each text, and what replaces it.
const CHANGES: [[&str; 2]; 6] = [
    ["{name: cometbft}", "{name: tuned}"],
    ["\"persistent_kvstore\"", "\"kvstore\"\n      log_level = \"error\""],
    ["\"max_bytes\": \"2097152\"", "\"max_bytes\": \"4194304\""],
    ["[mempool]", "[tx_index]\n      indexer = \"null\"\n      [mempool]\n      recheck = false"],
    [
        "[p2p]",
        "[storage]\n      discard_abci_responses = true\n      [p2p]\n      send_rate = 100000000\n      recv_rate = 100000000",
    ],
    // The observer would make each node encode the results of all transactions.
    ["state: rpc(", "# state: rpc("],
];
const KEYS: usize = 1_000;
/// With its key, a transaction is about as long as a transfer.
const VALUE_BYTES: usize = 180;

pub(super) struct CometBft {
    group: String,
    chain: String,
}

impl CometBft {
    pub fn new() -> Result<Self> {
        let built = Command::new(BUILD).stderr(Stdio::inherit()).output();
        let built = built.with_context(|| format!("cannot run {BUILD}"))?;
        ensure!(built.status.success(), "{BUILD} ended with {}", built.status);
        let folder = String::from_utf8(built.stdout)?;
        let program = format!("{}/cometbft", folder.trim());
        let group = format!("{{name: validator, role: validator, count: {NODES}, program: {program:?}}}");
        let mut chain = BUNDLED.to_owned();
        for [text, instead] in CHANGES {
            ensure!(chain.contains(text), "the bundled Chain has no {text} any more");
            chain = chain.replace(text, instead);
        }
        Ok(Self { group, chain })
    }
}

impl Contender for CometBft {
    const NAME: &str = "CometBFT";
    const COUNTER: &str = "cometbft_consensus_total_txs{chain_id=\"bench\"}";
    type Request = String;
    type Connection = SendRequest<String>;

    fn launch<'a>(&self, lab: &'a Lab) -> Result<Testnet<'a>> {
        lab.launch(CONSENSUS, &self.group, &format!("chain: {{name: tuned}}\n---\n{}", self.chain))
    }

    fn prepare(&self, node: usize, requests: usize) -> Vec<String> {
        let call = |number: usize| {
            let unique = number * NODES + node;
            let write = BASE64_STANDARD.encode(format!("{}={unique:0VALUE_BYTES$}", unique % KEYS));
            format!(r#"{{"jsonrpc":"2.0","id":{number},"method":"broadcast_tx_async","params":["{write}"]}}"#)
        };
        let request = |first| format!("[{}]", (first..first + BATCH).map(call).collect::<Vec<_>>().join(","));
        (0..requests * BATCH).step_by(BATCH).map(request).collect()
    }

    async fn connect(address: &str) -> Result<Self::Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // Its error also fails the next request.
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn send(connection: &mut Self::Connection, request: String) -> Result<()> {
        connection.ready().await?;
        let answer =
            connection.send_request(hyper::Request::post("/").header("host", "node").body(request)?).await?;
        ensure!(answer.status().is_success(), "it answers {}", answer.status());
        Ok(answer.into_body().collect().await.map(drop)?)
    }
}
