//! `netsplit examples`: lists the examples, or writes some of them to a directory.

use anyhow::Result;
use netsplit_cli_base::errors::already_exists;
use netsplit_report::table;
use serde_json::{Value, json};

use crate::{
    cli::ExamplesArgs,
    examples::{self, ALL, Example},
};

pub fn run(args: &ExamplesArgs) -> Result<()> {
    if args.names.is_empty() && !args.all {
        list(args.json);
        return Ok(());
    }
    let named: Vec<&Example> =
        args.names.iter().map(|name| examples::find(name)).collect::<Result<_, _>>()?;
    let mut new = Vec::new();
    let mut kept = Vec::new();
    for example in ALL {
        let is_named = args.all || named.contains(&example);
        if !is_named && !named.iter().any(|one| one.needs.contains(&example.file)) {
            continue;
        }
        let path = args.dir.join(example.file);
        if !path.exists() || is_named && args.force {
            new.push(example);
        } else if is_named && !std::fs::read(&path).is_ok_and(|there| there == *example.contents()) {
            return Err(already_exists(&path).into());
        } else {
            // Keep the existing file. If the user has edited a testnet, the new experiment runs on the edited
            // version.
            kept.push(path);
        }
    }
    examples::write(&args.dir, &new)?;
    for path in kept {
        println!("kept {}", path.display());
    }
    Ok(())
}

fn list(as_json: bool) {
    if as_json {
        let entry = |example: &Example| json!({ "file": example.file, "about": example.about, "needs": example.needs });
        let all: Vec<Value> = ALL.iter().map(entry).collect();
        println!("{:#}", json!({ "examples": all }));
        return;
    }
    let rows: Vec<_> =
        ALL.iter().map(|example| vec![example.file.to_owned(), example.about.to_owned()]).collect();
    print!("{}", table::render(&["EXAMPLE", "WHAT IT IS"], &rows));
    println!(
        "\n`netsplit examples crashes` writes one example to this directory; `netsplit examples --all` \
         writes all of them"
    );
}
