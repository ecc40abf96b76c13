//! `netsplit images`: lists and changes this machine's cache of images.

use anyhow::{Result, ensure};
use netsplit_host::error_chain;
use netsplit_images::{Cache, Error, Listed, Source, Sources};
use netsplit_outcome::short_digest;
use netsplit_report::{mebibytes, table};
use serde_json::json;

use crate::{
    cli::{ImagesArgs, ImagesCommand},
    local::images::{
        needed,
        progress::{self, Display},
    },
    problem::Usage,
};

pub fn run(args: &ImagesArgs) -> Result<()> {
    if let Some(ImagesCommand::Remove { names }) = &args.command {
        ensure_unneeded(names).map_err(|error| Usage(format!("{error:#}")))?;
    }
    let done = Cache::of_user().and_then(|cache| match &args.command {
        None => list(&cache, args.list.json),
        Some(ImagesCommand::List(own)) => list(&cache, own.json || args.list.json),
        Some(ImagesCommand::Pull { names }) => names.iter().try_for_each(|name| {
            let found = cache.resolve(name, &Sources::of_user(), &Display::default())?;
            progress::announce(name, &found.digest, found.source);
            let remedy = match found.source {
                Source::Docker | Source::Podman => format!("{} pull", found.source),
                Source::Archive => "netsplit images remove".to_owned(),
                Source::Registry | Source::Cache => return Ok(()),
            };
            eprintln!("warning: no registry was asked, because the image is local: to update it, run `{remedy} {name}` first");
            Ok(())
        }),
        Some(ImagesCommand::Load { archive, name }) => {
            // A run identifies a loaded image by its ID, even if a registry has the same image.
            for image in cache.load(archive, name.as_deref(), &Display::default())? {
                println!("loaded {} ({})", names(&image), image.id);
            }
            Ok(())
        }
        Some(ImagesCommand::Remove { names: wanted }) => wanted.iter().try_for_each(|name| {
            for image in cache.remove(name)? {
                println!("removed {} ({})", names(&image), image.digest);
            }
            Ok(())
        }),
    });
    Ok(done.map_err(|error| Usage(error_chain(&error)))?)
}

/// Fails if a testnet could not resume without one of these images.
fn ensure_unneeded(wanted: &[String]) -> Result<()> {
    let cache = Cache::of_user()?;
    for name in wanted {
        for image in cache.find(name)? {
            let testnets = needed::testnets(&cache, &image.id)?;
            ensure!(
                testnets.is_empty(),
                "the image {name} is in use by {}, so nothing was removed. A testnet needs its images until \
                 `netsplit down` deletes it with its data",
                testnets.join(" and ")
            );
        }
    }
    Ok(())
}

fn list(cache: &Cache, is_json: bool) -> Result<(), Error> {
    let images = cache.list()?;
    if is_json {
        // Scripts rely on the keys, so do not rename them.
        println!("{:#}", json!({ "cache": cache.folder().display().to_string(), "images": images }));
    } else if images.is_empty() {
        println!("no image is cached in {}", cache.folder().display());
    } else {
        let row = |image: &Listed| {
            let sources: Vec<String> = image.sources.iter().map(ToString::to_string).collect();
            vec![
                names(image),
                short_digest(&image.digest).to_owned(),
                mebibytes(image.bytes),
                sources.join(", "),
            ]
        };
        let rows: Vec<Vec<String>> = images.iter().map(row).collect();
        print!("{}", table::render(&["IMAGE", "DIGEST", ">SIZE", "SOURCE"], &rows));
    }
    Ok(())
}

fn names(image: &Listed) -> String {
    if image.names.is_empty() { "<no name>".to_owned() } else { image.names.join(", ") }
}
