//! The option `--images`, and the arguments of `netsplit images`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::JsonArgs;

/// Whether a declared chain on this machine runs in its images.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ImageMode {
    #[default]
    Auto,
    Always,
    Never,
}

#[derive(Debug, Args)]
pub struct ImagesArgs {
    #[command(subcommand)]
    pub command: Option<ImagesCommand>,
    #[command(flatten)]
    pub list: JsonArgs,
}

#[derive(Debug, Subcommand)]
pub enum ImagesCommand {
    /// List the cached images, which is the default
    #[command(after_help = "Example:\n  netsplit images list --json")]
    List(JsonArgs),
    /// Put images into the cache ahead of a run
    ///
    /// Each name is looked up as a run does it: in the local Docker or podman, among the loaded archives, and
    /// then in its registry.
    #[command(after_help = "Example:\n  netsplit images pull ghcr.io/our/chain:v1.4.0")]
    Pull {
        /// The names of the images
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Import the images of an archive, as `docker save` writes it or in the OCI layout
    #[command(
        after_help = "Examples:\n  netsplit images load chain.tar\n  netsplit images load chain.tar --name chain:dev"
    )]
    Load {
        /// The archive's file
        #[arg(value_name = "ARCHIVE")]
        archive: PathBuf,
        /// The name to give to the archive's only image [default: the names in the archive]
        #[arg(long, value_name = "NAME")]
        name: Option<String>,
    },
    /// Remove images from the cache, unless a running or stopped testnet needs them
    #[command(after_help = "Example:\n  netsplit images remove ghcr.io/our/chain:v1.4.0")]
    Remove {
        /// The names, IDs or digests of the images
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

impl ImageMode {
    /// The environment variable that has the default.
    pub const VARIABLE: &str = "NETSPLIT_IMAGES";
}
