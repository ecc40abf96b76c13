//! What a node gets in addition to its launch file, from a `join` until the next one.
//!
//! The backend *offers* the additions while the node is down. The launcher that deletes the node's data stores them
//! with the new data, so that they outlive the offer, the pod and the operator.

use std::{io, path::Path};

use crate::files;

/// The offer, in the folder that the launcher shares with its backend.
const OFFER: &str = "join";
/// The maximum size of an offer.
pub const MAX_BYTES: usize = files::MAX_BYTES as usize;

/// Replaces the offer by an [encoded](crate::launch::Launch::encode) launch, whose `command` has the additional arguments.
pub fn offer(shared: &Path, additions: &[u8]) -> io::Result<()> {
    files::replace_bytes(shared, OFFER, additions)
}

/// Returns the offer, which is empty if there is none.
pub fn read_offer(shared: &Path) -> io::Result<Vec<u8>> {
    files::read_bytes(shared, OFFER)
}
