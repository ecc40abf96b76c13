//! Chooses a testnet's directory, and classifies its contents. Call these functions and act on their results
//! under the same [lock](netsplit_host::lock::lock_directory).

use anyhow::{Result, bail};
use netsplit_host::{
    lock,
    paths::{self, TestnetDir},
};

/// The number of names that a run tries for its testnet: `NAME`, `NAME-2`, and so on.
const MAX_RUNS: u32 = 100;

/// The contents of a testnet's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The directory contains nothing that has to be kept.
    Free,
    /// The data of a testnet that was stopped, or whose machine was shut down.
    Kept,
    /// A testnet that is running, starting or shutting down.
    Taken,
    /// The files of another user. The text says what to do about them.
    Foreign(String),
    /// Files that do not belong to a testnet.
    Unrelated,
}

pub fn contents(dir: &TestnetDir) -> Result<Contents> {
    if dir.is_unrelated() {
        return Ok(Contents::Unrelated);
    }
    if let Some(obstacle) = paths::obstacle(&dir.root)? {
        return Ok(Contents::Foreign(obstacle));
    }
    // The second lock belongs to the command that owns the testnet, which may still be reading the logs.
    if !lock::is_free(&dir.lock_file())? || !lock::is_free(&dir.ephemeral_file())? {
        return Ok(Contents::Taken);
    }
    Ok(if has_kept_data(dir) { Contents::Kept } else { Contents::Free })
}

/// Returns whether the directory has data from which its testnet would resume. Without the lock, this is only a
/// forecast of [`contents`].
pub fn has_kept_data(dir: &TestnetDir) -> bool {
    dir.has_nodes() && dir.spec_file().exists() && !dir.ephemeral_file().exists()
}

/// Returns the directory for a testnet that a run starts. If the testnet's own name is not free, uses
/// `NAME-2` and so on, and also returns the reason.
pub fn for_run(name: &str) -> Result<(TestnetDir, Option<String>)> {
    let (name, why) = first_free(name, |name| contents(&TestnetDir::of(name)?))?;
    Ok((TestnetDir::of(&name)?, why))
}

fn first_free(name: &str, look: impl Fn(&str) -> Result<Contents>) -> Result<(String, Option<String>)> {
    let mut why = None;
    for number in 1..=MAX_RUNS {
        let own = if number == 1 { name.to_owned() } else { format!("{name}-{number}") };
        let reason = match look(&own)? {
            Contents::Free => return Ok((own, why)),
            Contents::Taken => format!("testnet `{own}` is in use"),
            Contents::Kept => format!("testnet `{own}` is stopped, and its data is kept"),
            Contents::Foreign(_) => format!("the directory of testnet `{own}` is another user's"),
            Contents::Unrelated => format!("the directory of testnet `{own}` contains unrelated files"),
        };
        why.get_or_insert(reason);
    }
    bail!(
        "{MAX_RUNS} testnets are called `{name}` or `{name}-N`: `netsplit status` shows them, `netsplit down` deletes them with their data"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(root: &std::path::Path) -> TestnetDir {
        TestnetDir::at(&root.join("net")).unwrap()
    }

    #[test]
    fn a_run_takes_the_first_name_that_is_neither_in_use_nor_kept() {
        let of = |places: &[Contents]| {
            first_free("net", |name| {
                let number = name.strip_prefix("net-").map_or(1, |number| number.parse::<usize>().unwrap());
                Ok(places.get(number - 1).cloned().unwrap_or(Contents::Free))
            })
            .unwrap()
        };
        assert_eq!(of(&[]), ("net".to_owned(), None));
        let why = |text: &str| Some(text.to_owned());
        assert_eq!(of(&[Contents::Taken]), ("net-2".to_owned(), why("testnet `net` is in use")));
        let kept = why("testnet `net` is stopped, and its data is kept");
        assert_eq!(
            of(&[Contents::Kept, Contents::Taken, Contents::Foreign(String::new())]),
            ("net-4".to_owned(), kept)
        );
        assert!(first_free("net", |_| Ok(Contents::Taken)).is_err());
    }

    #[test]
    fn a_directory_with_other_files_is_not_free() {
        let root = tempfile::tempdir().unwrap();
        let dir = dir(root.path());
        std::fs::create_dir_all(dir.nodes()).unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Free, "its removal was interrupted");
        std::fs::write(dir.spec_file(), "kind: Testnet").unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Unrelated, "a user has written this file");
        std::fs::write(dir.lock_file(), "").unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Free);
    }

    #[test]
    fn only_a_stopped_testnet_with_nodes_is_kept() {
        let root = tempfile::tempdir().unwrap();
        let dir = dir(root.path());
        assert_eq!(contents(&dir).unwrap(), Contents::Free);
        std::fs::create_dir_all(dir.nodes()).unwrap();
        std::fs::write(dir.spec_file(), "{}").unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Free, "no node was placed");
        std::fs::create_dir(dir.nodes().join("validator-0")).unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Kept);
        let supervisor = lock::take(&dir.lock_file()).unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Taken);
        drop(supervisor);
        let command = lock::mark(&dir.ephemeral_file(), "run").unwrap();
        assert_eq!(contents(&dir).unwrap(), Contents::Taken, "the owning command is still running");
        drop(command);
        assert_eq!(
            contents(&dir).unwrap(),
            Contents::Free,
            "the owning command was killed before it could remove the testnet"
        );
    }
}
