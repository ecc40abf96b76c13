//! Compiles the .proto files with protox, so that no protoc has to be installed.

use std::path::PathBuf;

use prost::Message as _;

const FILES: &[&str] = &[
    "proto/netsplit/peer/v1/peer.proto",
    "proto/netsplit/node/v1/node.proto",
    "proto/netsplit/ledger/v1/ledger.proto",
    "proto/netsplit/files/v1/files.proto",
    "proto/netsplit/control/v1/control.proto",
    "proto/netsplit/agent/v1/agent.proto",
    "proto/netsplit/admin/v1/admin.proto",
];

const JSON: &str = r#"#[derive(serde::Serialize)] #[serde(rename_all = "camelCase")]"#;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("netsplit.descriptors.bin"), descriptors.encode_to_vec())?;
    // Generate `bytes` fields as `Bytes`, so that a frame or a transaction is passed on without being copied.
    tonic_prost_build::configure()
        .bytes(".")
        .message_attribute(".netsplit.files.v1.File", JSON)
        .message_attribute(".netsplit.files.v1.File", "#[derive(serde::Deserialize)]")
        .message_attribute(".netsplit.ledger", JSON)
        .field_attribute("Lock.record", "#[serde(skip)]")
        .field_attribute("TryOutRequest.operation", "#[serde(skip)]")
        .include_file("netsplit.rs")
        .compile_fds(descriptors)?;
    Ok(())
}
