//! How much an untrusted image may ask of this machine.

use crate::Error;

/// The size of a JSON document, and of an image's `/etc/passwd` or `/etc/group`.
pub(crate) const DOCUMENT_BYTES: u64 = 8 << 20;

/// The size of the headers of one tar entry, which the `tar` crate reads into memory.
pub(crate) const HEADER_BYTES: u64 = 1 << 20;

/// Docker itself stops at about 125 layers.
pub(crate) const LAYERS: usize = 512;

/// The nesting of folders. Removing a tree takes one file descriptor for each level.
pub(crate) const DEPTH: usize = 256;

/// The limits for one image. They count all layers, including files that a later layer deletes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Applies separately to the download or archive, the uncompressed layers, and the files in them.
    pub bytes: u64,
    /// Counts files, folders, links and whiteouts.
    pub files: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes: 32 << 30, files: 2_000_000 }
    }
}

impl Limits {
    pub(crate) fn check_bytes(self, what: &str, bytes: u64) -> Result<(), Error> {
        if bytes > self.bytes { Err(too_many_bytes(what, self.bytes)) } else { Ok(()) }
    }

    pub(crate) fn check_files(self, files: u64) -> Result<(), Error> {
        if files > self.files { Err(too_many("the image", self.files, "files")) } else { Ok(()) }
    }
}

pub(crate) fn too_many(what: &str, limit: u64, unit: &str) -> Error {
    Error::TooLarge { what: what.to_owned(), limit: format!("{limit} {unit}") }
}

pub(crate) fn too_many_bytes(what: &str, limit: u64) -> Error {
    match limit.trailing_zeros() {
        30.. => too_many(what, limit >> 30, "GiB"),
        20.. => too_many(what, limit >> 20, "MiB"),
        _ => too_many(what, limit, "bytes"),
    }
}
