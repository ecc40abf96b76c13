//! Changes the prefix of Bech32 addresses. Templates are rendered before any command runs, so they cannot use a
//! prefix that only the chain's program knows.

use std::{fs, io, path::Path};

use bech32::{Bech32, Hrp, primitives::decode::CheckedHrpstring};
use netsplit_patch::KeyPath;

/// Returns the prefix of the address at `key` in a JSON file.
pub(super) fn read_prefix(file: &Path, key: &KeyPath) -> io::Result<Hrp> {
    let value = netsplit_patch::json_value(&fs::read(file)?, key).map_err(io::Error::other)?;
    CheckedHrpstring::new::<Bech32>(value.trim().trim_matches('"'))
        .map(|address| address.hrp())
        .map_err(|_| io::Error::other(format!("`{key}` is not a Bech32 address: correct the step's `key`")))
}

/// Rewrites each word of a text file that has a valid Bech32 checksum.
pub(super) fn set_prefix(file: &Path, prefix: Hrp) -> io::Result<()> {
    let ends_word = |character: char| !character.is_ascii_alphanumeric();
    let mut changed = String::new();
    for piece in fs::read_to_string(file)?.split_inclusive(ends_word) {
        let word = piece.trim_end_matches(ends_word);
        if let Ok(address) = CheckedHrpstring::new::<Bech32>(word) {
            let bytes: Vec<u8> = address.byte_iter().collect();
            changed += &bech32::encode::<Bech32>(prefix, &bytes).map_err(io::Error::other)?;
            changed += &piece[word.len()..];
        } else {
            changed += piece;
        }
    }
    fs::write(file, changed)
}
