//! Finds the testnets that need a cached image. Several state directories may share one cache, so the cache has a
//! list of them.

use std::collections::BTreeSet;

use anyhow::Result;
use netsplit_host::{error_chain, lock, paths};
use netsplit_images::Cache;
use netsplit_supervisor::images::Pins;

use crate::local::has_kept_data;

/// Adds this command's state directory to the list of a testnet's cache.
pub fn register(pins: &Pins) -> Result<()> {
    // A read-only cache must stay usable, and no image can be removed from it.
    if let Err(error) = pins.cache().add_user(&paths::state_root()?) {
        eprintln!("note: the image cache cannot record this testnet: {}", error_chain(&error));
    }
    Ok(())
}

/// Returns a description of each running or stopped testnet that has pinned the image with this ID.
pub fn testnets(cache: &Cache, id: &str) -> Result<Vec<String>> {
    let own = paths::state_root()?;
    let roots: BTreeSet<_> = cache.users()?.into_iter().chain([own.clone()]).collect();
    let mut testnets = Vec::new();
    for root in roots {
        for dir in paths::all_in(&root)? {
            if !has_kept_data(&dir) && lock::is_free(&dir.lock_file())? {
                continue;
            }
            let Some(pins) = Pins::read(&dir)? else { continue };
            let is_same_cache =
                pins.cache().folder().canonicalize().ok() == cache.folder().canonicalize().ok();
            if is_same_cache && pins.all().iter().any(|pin| pin.id == id) {
                let place = if root == own { String::new() } else { format!(" in {}", root.display()) };
                testnets.push(format!("testnet `{}`{place}", dir.name));
            }
        }
    }
    Ok(testnets)
}
