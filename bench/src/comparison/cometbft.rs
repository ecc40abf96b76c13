//! Drives CometBFT with unsigned writes to 1,000 keys of its key-value store, over JSON-RPC.

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::{BATCH, CONSENSUS, ComparedChain, NODES};
use crate::cometbft::{Change, CometBft};
use crate::harness::{Harness, Testnet};

/// These changes to the bundled Chain raise CometBFT's throughput.
pub(super) const CHANGES: [Change; 3] = [
    ["\"max_bytes\": \"2097152\"", "\"max_bytes\": \"4194304\""],
    ["[mempool]", "[tx_index]\n      indexer = \"null\"\n      [mempool]\n      recheck = false"],
    [
        "[p2p]",
        "[storage]\n      discard_abci_responses = true\n      [p2p]\n      send_rate = 100000000\n      recv_rate = 100000000",
    ],
];
const KEYS: usize = 1_000;
/// The length of a value. Together with its key, it makes a transaction about as long as a transfer.
const VALUE_BYTES: usize = 180;

impl ComparedChain for CometBft {
    const NAME: &str = "CometBFT";
    const COUNTER: &str = "cometbft_consensus_total_txs{chain_id=\"bench\"}";
    type Request = String;
    type Connection = SendRequest<String>;

    fn launch<'a>(&self, harness: &'a Harness) -> Result<Testnet<'a>> {
        self.start(harness, CONSENSUS, NODES)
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
        // The task's result is not needed, because an error of the connection also fails the next request.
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
