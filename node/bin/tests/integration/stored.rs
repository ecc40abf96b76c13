//! Tests that a node opens a data folder from an earlier release without losing anything, and continues the
//! chain.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{Network, Node, key};

/// The storage formats that have a fixture. A new format gets its own folder, and an existing fixture is
/// never rewritten. These commits wrote the fixtures:
///
/// * `format-1`: the node of 4d9412f (store and log of schema 1).
/// * `format-2`: the node of 849b7e6 (store of schema 2, log of schema 1).
///
/// A fixture is the folder of a stopped node from `Network::new(1, 0, 2, 100)`, which has transferred 7 units
/// to the key `receiver` and reached [`HEIGHT`].
const FORMATS: [&str; 2] = ["format-1", "format-2"];
/// The address on which the node in the fixtures listened.
const STORED_IP: &str = "127.2.0.1";
const HEIGHT: u64 = 5;
/// The file that lists a fixture's blocks, in the format that [`blocks`] produces.
const BLOCKS: &str = "blocks.txt";

fn fixture(format: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(format)
}

/// Returns one line for each stored block, with its height, its id and the state root after it.
async fn blocks(node: &Node) -> String {
    let mut text = String::new();
    let hex = |bytes: &[u8]| bytes.iter().fold(String::new(), |hex, byte| format!("{hex}{byte:02x}"));
    for height in 1..=HEIGHT {
        let block = node.block(height).await.block.expect("a stored block");
        writeln!(text, "{height} {} {}", hex(&block.id), hex(&block.executed_root))
            .expect("a string takes all");
    }
    text
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap_or_else(|error| panic!("{}: {error}", from.display())) {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(&path, &target).unwrap();
        }
    }
}

#[tokio::test]
async fn a_folder_of_each_format_opens_whole() {
    for format in FORMATS {
        let mut network = Network::new(1, 0, 2, 100);
        let node = &mut network.nodes[0];
        copy(&fixture(format), &node.folder);
        let config = node.folder.join("node.toml");
        let text = fs::read_to_string(&config).unwrap().replace(STORED_IP, &node.ip);
        fs::write(&config, text).unwrap();

        node.start();
        assert!(node.status().await.final_height >= HEIGHT, "{format}");
        assert_eq!(blocks(node).await, fs::read_to_string(fixture(format).join(BLOCKS)).unwrap(), "{format}");
        assert_eq!(node.account(&key("receiver", 0).public()).await.balance, 7, "{format}");
        node.reach(node.status().await.final_height + 2).await;
    }
}
