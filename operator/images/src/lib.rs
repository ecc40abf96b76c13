//! Finds, fetches, verifies, unpacks and caches container images. All calls block.
//!
//! [`Cache::resolve`] turns a name into an [`Image`], whose layers are flattened into one folder. The name is
//! looked up in the local Docker or podman, among the archives that [`Cache::load`] has imported, and then in
//! its registry.
//!
//! An image is untrusted input. Its ID is the digest of its configuration, which lists the digest of each
//! uncompressed layer. An image enters the cache only after all of these were verified, so an ID stands for
//! the same files wherever the image came from.
//!
//! | module | job |
//! |---|---|
//! | `lookup` | Tries the sources in order. |
//! | `engine`, `archive`, `registry` | Each reads one kind of source, and yields a configuration and layers. |
//! | `unpack` | Verifies layers and applies them to a folder. |
//! | `cache` | Keeps the unpacked images and their names, and coordinates the processes that use them. |

mod archive;
mod cache;
mod digest;
mod documents;
mod engine;
mod error;
mod image;
mod limits;
mod lookup;
mod name;
mod program;
mod progress;
mod registry;
mod sources;
mod unpack;

pub use cache::{Cache, Listed};
pub use engine::Engine;
pub use error::Error;
pub use image::Image;
pub use limits::Limits;
pub use lookup::Resolved;
pub use progress::{Progress, Silent};
pub use registry::Proxy;
pub use sources::{Source, Sources};
