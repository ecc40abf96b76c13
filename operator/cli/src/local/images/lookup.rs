//! Finds images. A command looks each name up only once, so all of its runs use the same image even if a tag moves.

use std::{collections::BTreeMap, path::PathBuf};

use netsplit_host::error_chain;
use netsplit_images::{Cache, Image, Resolved, Sources};
use netsplit_supervisor::images::Pin;
use tokio::sync::{Mutex, oneshot};

use super::progress::{self, Display};

/// This stays locked during a lookup, so that parallel runs wait for its result.
#[derive(Default)]
pub(super) struct Lookup(Mutex<Known>);

/// What this command has found. Each key begins with the folder of a cache.
#[derive(Default)]
struct Known {
    names: BTreeMap<(PathBuf, String), Result<Pin, String>>,
    /// The images by their ID. They stay open, so that none can be removed between two runs.
    images: BTreeMap<(PathBuf, String), Image>,
}

impl Lookup {
    /// Returns the image that a name stands for, which is then in the cache.
    pub(super) async fn pin(&self, cache: &Cache, name: &str) -> Result<Pin, String> {
        let mut known = self.0.lock().await;
        let key = (cache.folder().to_owned(), name.to_owned());
        if let Some(earlier) = known.names.get(&key) {
            return earlier.clone();
        }
        let found = resolve(cache, name.to_owned()).await.map(|Resolved { image, digest, source }| {
            progress::announce(name, &digest, source);
            let pin = Pin { name: name.to_owned(), id: image.id.clone(), digest };
            known.images.insert((cache.folder().to_owned(), image.id.clone()), image);
            pin
        });
        known.names.insert(key, found.clone());
        found
    }

    /// Makes sure that a pinned image is in the cache. It looks nothing up unless the image has been removed.
    pub(super) async fn restore(&self, cache: &Cache, pin: &Pin) -> Result<(), String> {
        let mut known = self.0.lock().await;
        let key = (cache.folder().to_owned(), pin.id.clone());
        if known.images.contains_key(&key) {
            return Ok(());
        }
        let image = match cache.open(&pin.id).map_err(|error| error_chain(&error))? {
            Some(image) => image,
            None => fetch_again(cache, pin).await?,
        };
        progress::announce(&pin.name, &pin.digest, "pinned");
        known.images.insert(key, image);
        Ok(())
    }
}

async fn fetch_again(cache: &Cache, Pin { name, id, digest }: &Pin) -> Result<Image, String> {
    let repository = name.split_once('@').map_or(name.as_str(), |(repository, _)| repository);
    let reference = if name == id { id.clone() } else { format!("{repository}@{digest}") };
    let why = match resolve(cache, reference).await {
        Ok(found) if found.image.id == *id => return Ok(found.image),
        Ok(found) => format!("its digest now leads to the image {}", found.image.id),
        Err(why) => why,
    };
    Err(format!(
        "the testnet is pinned to the image {name} with the ID {id}, which is no longer in the cache: {why}. Import \
         that image with `netsplit images load`, or run `netsplit up --fresh`, which deletes the testnet's data and \
         starts a new chain"
    ))
}

/// Looks a name up on a detached thread. The runtime would wait for a blocking task, and so ignore Ctrl-C.
async fn resolve(cache: &Cache, name: String) -> Result<Resolved, String> {
    let (sender, receiver) = oneshot::channel();
    let cache = cache.clone();
    let work = move || {
        let found = cache.resolve(&name, &Sources::of_user(), &Display::default());
        // The caller is gone after a signal.
        drop(sender.send(found));
    };
    let thread = std::thread::Builder::new().name("image-lookup".to_owned()).spawn(work);
    thread.map_err(|error| format!("cannot start a thread: {error}"))?;
    receiver.await.map_err(|_| "the lookup of an image panicked")?.map_err(|error| error_chain(&error))
}
