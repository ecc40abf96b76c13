//! Changes single values in JSON, TOML and YAML files. This crate is pure.
//!
//! Comments and layout are lost, but every other value keeps its exact meaning. JSON and YAML scalars are
//! therefore never parsed: a genesis has numbers beyond 64 bits, and a YAML file may rely on `0x01000000`
//! staying as it is.

mod json;
#[cfg(test)]
mod tests;
mod toml;
mod tree;
mod yaml;

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use self::tree::Tree;

/// The deepest nesting of a file, a value or a path. It bounds every recursion.
const MAX_DEPTH: usize = 64;

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, borsh::BorshSerialize, borsh::BorshDeserialize,
)]
pub enum Format {
    Json,
    Toml,
    Yaml,
}

/// One change of a file. New values are JSON text, whatever the file's format is.
#[derive(
    Clone, Debug, PartialEq, Eq, Serialize, Deserialize, borsh::BorshSerialize, borsh::BorshDeserialize,
)]
pub enum Edit {
    /// Replaces a value that must exist.
    Set(KeyPath, String),
    /// Replaces or creates a value, and the maps that lead to it. In a list, the key `-` appends an item.
    Add(KeyPath, String),
    /// Removes a value that must exist.
    Remove(KeyPath),
}

/// The keys and list indices that lead to a value, written as `a.0.b`. A backslash escapes the next
/// character.
#[derive(
    Clone, Debug, PartialEq, Eq, Serialize, Deserialize, borsh::BorshSerialize, borsh::BorshDeserialize,
)]
pub struct KeyPath(Vec<String>);

impl FromStr for KeyPath {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut keys = Vec::new();
        let mut key = String::new();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '.' => keys.push(std::mem::take(&mut key)),
                '\\' => key.push(characters.next().ok_or(Error::Path)?),
                _ => key.push(character),
            }
        }
        keys.push(key);
        if keys.len() > MAX_DEPTH {
            return Err(Error::TooDeep);
        }
        if keys.iter().any(String::is_empty) { Err(Error::Path) } else { Ok(Self(keys)) }
    }
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<_> = self.0.iter().map(|key| key.replace('\\', r"\\").replace('.', r"\.")).collect();
        f.write_str(&keys.join("."))
    }
}

/// The reason why a file cannot be patched. It never quotes the file's values, which may be secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("is not a path: join keys and list indices with dots, as in `p2p.seeds` or `accounts.0.name`")]
    Path,
    #[error("it is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("it is not valid {format}: {why}")]
    Syntax { format: &'static str, why: String },
    #[error("it has {0}, which patches do not support: provide the whole file instead")]
    Unsupported(&'static str),
    #[error("TOML has no `null` and no number beyond 64 bits: write a string instead")]
    NotToml,
    #[error("`{path}`: {why}")]
    NotFound { path: KeyPath, why: String },
}

/// Returns the contents of a file after these edits.
pub fn apply(format: Format, file: &[u8], edits: &[Edit]) -> Result<String, Error> {
    let text = utf8(file)?;
    match format {
        Format::Json => Ok(json::write(&edited(json::read(text)?, edits, json::read)?)),
        Format::Toml => toml::write(edited(toml::read(text)?, edits, toml::from_json)?),
        Format::Yaml => Ok(yaml::write(&edited(yaml::read(text)?, edits, yaml::from_json)?)),
    }
}

/// Returns one value of a JSON file, as JSON text.
pub fn json_value(file: &[u8], path: &KeyPath) -> Result<String, Error> {
    let mut tree = json::read(utf8(file)?)?;
    let value = tree.find(&path.0).map_err(|why| Error::NotFound { path: path.clone(), why })?;
    Ok(json::write(value))
}

/// Returns a JSON file with the values of another. Maps are merged, lists are concatenated, and any other value is
/// replaced.
pub fn merge_json(file: &[u8], other: &[u8]) -> Result<String, Error> {
    let mut tree = json::read(utf8(file)?)?;
    tree.merge(json::read(utf8(other)?)?);
    Ok(json::write(&tree))
}

fn utf8(file: &[u8]) -> Result<&str, Error> {
    str::from_utf8(file).map_err(|error| Error::Syntax { format: "UTF-8", why: error.to_string() })
}

/// Encodes edits for [`apply_encoded`], which may run in another process.
pub fn encode(format: Format, edits: &[Edit]) -> Vec<u8> {
    borsh::to_vec(&(format, edits)).expect("writing to memory cannot fail")
}

/// Works like [`apply`] for the result of [`encode`]. The error is a message for the user.
pub fn apply_encoded(edits: &[u8], file: &[u8]) -> Result<Vec<u8>, String> {
    let (format, edits): (Format, Vec<Edit>) =
        borsh::from_slice(edits).map_err(|error| format!("the patch is malformed: {error}"))?;
    apply(format, file, &edits).map(String::into_bytes).map_err(|error| error.to_string())
}

fn edited<S>(
    mut tree: Tree<S>,
    edits: &[Edit],
    from_json: fn(&str) -> Result<Tree<S>, Error>,
) -> Result<Tree<S>, Error> {
    for edit in edits {
        let (Edit::Set(path, _) | Edit::Add(path, _) | Edit::Remove(path)) = edit;
        let not_found = |why| Error::NotFound { path: path.clone(), why };
        match edit {
            Edit::Set(_, value) => *tree.find(&path.0).map_err(not_found)? = from_json(value)?,
            Edit::Add(_, value) => *tree.find_or_create(&path.0).map_err(not_found)? = from_json(value)?,
            Edit::Remove(_) => tree.remove(&path.0).map_err(not_found)?,
        }
    }
    Ok(tree)
}
