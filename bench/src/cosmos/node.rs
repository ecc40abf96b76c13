//! A node that accepts every Cosmos SDK transfer without looking at it, and lists it in its next block.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use parking_lot::Mutex;
use serde_json::{Value, json};

/// The subcommand that must call [`run`].
pub const COMMAND: &str = "__accepting-node";
pub const BLOCK_MS: u64 = 500;

static MEMPOOL: Mutex<Vec<Value>> = Mutex::new(Vec::new());
/// The transactions of each block, starting at height 0.
static BLOCKS: Mutex<Vec<Vec<Value>>> = Mutex::new(Vec::new());

/// Returns the Chain of this node.
pub fn chain() -> Result<String> {
    Ok(format!(
        r#"apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {{name: accepting}}
spec:
  command: "'{}' {COMMAND}"
  height: rpc('height')
  block:
    id: rpc('id', height=height)
    transactions: rpc('transactions', height=height) | map('unbase64') | map('sha256')
    results: rpc('results', height=height)
  transfers:
    cosmos: {{chainId: bench, addressPrefix: cosmos, denom: stake}}"#,
        std::env::current_exe()?.display()
    ))
}

/// Runs the node, which has its own network namespace.
pub fn run() -> Result<()> {
    thread::spawn(|| {
        loop {
            let block = std::mem::take(&mut *MEMPOOL.lock());
            BLOCKS.lock().push(block);
            thread::sleep(Duration::from_millis(BLOCK_MS));
        }
    });
    let listener = TcpListener::bind("0.0.0.0:26601")?;
    loop {
        let (stream, _) = listener.accept()?;
        thread::spawn(move || serve(&stream).inspect_err(|error| eprintln!("{error:#}")));
    }
}

fn serve(mut stream: &TcpStream) -> Result<()> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    let mut length = 0;
    while reader.read_line(&mut line)? > 0 {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        } else if line == "\r\n" {
            let mut request = vec![0; std::mem::take(&mut length)];
            reader.read_exact(&mut request)?;
            let call: Value = serde_json::from_slice(&request)?;
            let body = json!({ "jsonrpc": "2.0", "id": call["id"], "result": answer(&call)? }).to_string();
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes())?;
        }
        line.clear();
    }
    Ok(())
}

fn answer(call: &Value) -> Result<Value> {
    let parameters = &call["params"];
    let block = || {
        let height = parameters["height"].as_u64().context("the call has no height")?;
        BLOCKS.lock().get(height as usize).cloned().context("there is no such block")
    };
    Ok(match call["method"].as_str().unwrap_or_default() {
        "height" => json!(BLOCKS.lock().len().saturating_sub(1)),
        "id" => json!(format!("block-{}", parameters["height"])),
        "transactions" => Value::Array(block()?),
        "results" => Value::from(vec![0; block()?.len()]),
        "broadcast_tx_sync" => {
            MEMPOOL.lock().push(parameters["tx"].clone());
            json!({ "code": 0, "data": "", "log": "", "codespace": "" })
        }
        "abci_query" => {
            // The request has only the address, as field 1. An unused account has the same encoding.
            let account = hex::decode(parameters["data"].as_str().context("the query has no data")?)?;
            let any = [field(1, b"/cosmos.auth.v1beta1.BaseAccount")?, field(2, &account)?].concat();
            json!({ "response": { "code": 0, "value": STANDARD.encode(field(1, &any)?) } })
        }
        other => bail!("there is no method `{other}`"),
    })
}

/// Encodes a Protobuf field of fewer than 128 bytes.
fn field(number: u8, bytes: &[u8]) -> Result<Vec<u8>> {
    let head = [(number << 3) | 2, i8::try_from(bytes.len())?.cast_unsigned()];
    Ok([head.as_slice(), bytes].concat())
}
