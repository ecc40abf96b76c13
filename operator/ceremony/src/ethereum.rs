//! Puts an Ethereum genesis into the nodes' folders. It is made only when the ceremony runs, because the steps
//! are rendered many times.

use std::{io, path::PathBuf};

use netsplit_chain_api::ArtifactFile;
use netsplit_ethereum_genesis::{Genesis, generate};
use netsplit_ethereum_settings::Settings;

use super::job::write;

const NETWORK_FOLDER: &str = "genesis";
const KEYS_FOLDER: &str = "validator-keys";

/// `folders` has the absolute folder of each node.
pub(super) async fn write_genesis(settings: Settings, folders: Vec<PathBuf>) -> io::Result<()> {
    // Thousands of keys take seconds.
    tokio::task::spawn_blocking(move || {
        let Genesis { network, keys } = generate(&settings).map_err(io::Error::other)?;
        let network: Vec<_> = network.into_iter().map(|file| artifact(file, 0o644)).collect();
        for (folder, keys) in folders.iter().zip(keys) {
            network.iter().try_for_each(|file| write(&folder.join(NETWORK_FOLDER), file))?;
            keys.into_iter().try_for_each(|file| write(&folder.join(KEYS_FOLDER), &artifact(file, 0o600)))?;
        }
        Ok(())
    })
    .await?
}

fn artifact(file: netsplit_ethereum_genesis::File, mode: u32) -> ArtifactFile {
    ArtifactFile { path: file.path.into(), bytes: file.bytes.into(), mode }
}
