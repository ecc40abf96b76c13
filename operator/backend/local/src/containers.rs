//! Runs the nodes of a testnet in their images, with [`netsplit_container::image_root`].
//!
//! * `assigned.rs` decides in the supervisor which container each process gets, also after an upgrade.
//! * `calls.rs` asks the sandbox to replace a container, or to run a command of a ceremony.
//! * `mounted.rs` holds a node's containers in the sandbox.
//! * `overlay.rs` identifies the files of the host that are put into an image.
//! * `setup.rs` runs the commands of a ceremony.
//! * `trial.rs` checks that programs can start in a container.

mod assigned;
mod calls;
mod mounted;
mod overlay;
pub(crate) mod setup;
pub(crate) mod trial;

use std::{collections::BTreeMap, fmt, io, net::IpAddr, path::PathBuf};

use netsplit_backend::Runs;
use netsplit_container::image_root::{Layout, Root};
use serde::{Deserialize, Serialize};

pub use self::overlay::OverlayFile;
pub(crate) use self::{assigned::Assigned, mounted::Mounted};

/// The folder with the writable layers of all containers. Those of the nodes last as long as their data.
pub(crate) const LAYERS: &str = "layers";
/// The folder below [`LAYERS`] for the containers of the ceremony, which last until the testnet stops.
pub(crate) const SETUP_LAYERS: &str = ".setup";

/// The containers of a node. The keys are [`MAIN_PROCESS`](netsplit_shim_protocol::launch::MAIN_PROCESS) and the name
/// of each sidecar that has an image. The map is empty for a node that runs the host's programs.
pub(crate) type Containers = BTreeMap<String, Container>;

/// Finds the images of a testnet, and keeps them on disk while it runs. The methods may block.
pub trait Images: fmt::Debug + Send + Sync {
    /// Returns the container that a node is configured with. Its overlay has the host's files as they are now.
    fn of_node(&self, node: &str) -> io::Result<Container>;

    /// Returns a container of another image for this node. It has no overlay.
    fn named(&self, image: &str, node: &str) -> io::Result<Container>;
}

/// Everything that determines the files and the user that a process sees.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// The image's name as the user wrote it.
    pub image: String,
    pub digest: String,
    /// The folder with the unpacked image.
    pub root: PathBuf,
    /// The user and group ID.
    pub user: (u32, u32),
    /// The image's `ENV`.
    pub environment: Vec<(String, String)>,
    pub overlay: Vec<OverlayFile>,
    /// Whether `/etc/passwd` names the node's folder as the user's home.
    pub has_own_home: bool,
}

/// The parts of a [`Layout`] that do not depend on the [`Container`].
#[derive(Debug, Default)]
struct Site {
    layer: PathBuf,
    /// Whether the layer is that of an earlier start of the testnet.
    is_kept: bool,
    folder: PathBuf,
    shared: Option<PathBuf>,
    address: Option<IpAddr>,
}

impl Container {
    /// Returns what the testnet's file says about the container, which stays the same if a file is rebuilt.
    pub(crate) fn configuration(&self) -> String {
        let files = self.overlay.iter().map(|file| format!("{}={}", file.path, file.source.display()));
        [self.image.clone()].into_iter().chain(files).collect::<Vec<_>>().join(" ")
    }

    /// Records that a process was started in this container.
    pub(crate) fn describe(&self, runs: &mut Runs) {
        let files = || self.overlay.iter();
        runs.image.clone_from(&self.image);
        runs.digest.clone_from(&self.digest);
        // Otherwise an upgrade that only drops or adds a copy of the image's own file would count as proven.
        let changed = files().filter(|file| file.change != overlay::Change::Nothing);
        runs.overlay = changed.map(|file| (file.path.clone(), file.digest.clone())).collect();
        runs.files = files().map(|file| (file.source.display().to_string(), file.digest.clone())).collect();
    }

    fn mount(&self, site: Site) -> io::Result<Root> {
        let Site { layer, is_kept, folder, shared, address } = site;
        let mount = if is_kept { Root::resume } else { Root::mount };
        let root = mount(&Layout {
            image: self.root.clone(),
            layer,
            folder,
            shared,
            files: self.overlay.iter().map(|file| (PathBuf::from(&file.path), file.source.clone())).collect(),
            address,
            user: self.user,
            environment: self.environment.clone(),
            has_own_home: self.has_own_home,
        })?;
        self.overlay.iter().try_for_each(OverlayFile::ensure_unchanged)?;
        Ok(root)
    }

    /// Works like [`Self::mount`] on another thread, because copying an overlay may take long.
    async fn mount_in_background(&self, site: Site) -> Result<Root, String> {
        let container = self.clone();
        tokio::task::spawn_blocking(move || container.mount(site))
            .await
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| format!("cannot create a container of the image {}: {error}", self.image))
    }
}
