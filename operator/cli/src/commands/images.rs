//! `netsplit images`: lists and changes this machine's cache of images.

use anyhow::Result;
use netsplit_engine::{outcome::mebibytes, software::short_digest, table};
use netsplit_host::error_chain;
use netsplit_images::{Cache, Error, Listed, Sources};
use serde_json::json;

use crate::{
    cli::{ImagesArgs, ImagesCommand},
    images::progress::{self, Display},
    problem::Usage,
};

pub fn run(args: &ImagesArgs) -> Result<()> {
    let done = Cache::of_user().and_then(|cache| match &args.command {
        None => list(&cache, args.list.json),
        Some(ImagesCommand::List(own)) => list(&cache, own.json || args.list.json),
        Some(ImagesCommand::Pull { names }) => names.iter().try_for_each(|name| {
            let found = cache.resolve(name, &Sources::of_user(), &Display::default())?;
            progress::announce(name, &found.digest, found.source);
            Ok(())
        }),
        Some(ImagesCommand::Load { archive, name }) => {
            let loaded = cache.load(archive, name.as_deref(), &Display::default())?;
            print_each("loaded", &loaded);
            Ok(())
        }
        Some(ImagesCommand::Remove { names }) => names
            .iter()
            .try_for_each(|name| cache.remove(name).map(|removed| print_each("removed", &removed))),
    });
    Ok(done.map_err(|error| Usage(error_chain(&error)))?)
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

fn print_each(verb: &str, images: &[Listed]) {
    for image in images {
        println!("{verb} {} ({})", names(image), image.digest);
    }
}

fn names(image: &Listed) -> String {
    if image.names.is_empty() { "<no name>".to_owned() } else { image.names.join(", ") }
}
