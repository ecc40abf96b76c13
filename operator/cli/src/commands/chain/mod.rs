//! `netsplit chain`: lists and prints the bundled chains, and checks a user's own Chain.

mod check;
mod listeners;
mod metrics;
mod network;
mod transactions;

use anyhow::Result;
use netsplit_engine::table;
use netsplit_spec::bundled::{self, Bundled};
use serde_json::{Value, json};

pub use self::check::run as check;
use crate::problem::Usage;

pub fn list(as_json: bool) {
    let about = |chain: &Bundled| chain.declaration().about.clone().unwrap_or_default();
    if as_json {
        let entry = |chain: &Bundled| json!({ "name": chain.name, "about": about(chain), "install": chain.declaration().install });
        println!("{:#}", json!({ "chains": bundled::ALL.iter().map(entry).collect::<Vec<Value>>() }));
        return;
    }
    let rows: Vec<_> = bundled::ALL.iter().map(|chain| vec![chain.name.to_owned(), about(chain)]).collect();
    print!("{}", table::render(&["CHAIN", "WHAT IT IS"], &rows));
    println!(
        "\n`netsplit examples etcd` writes a testnet for a chain; `netsplit chain show etcd` prints the \
         Chain for editing"
    );
}

pub fn show(name: &str) -> Result<()> {
    let chain = bundled::find(name).ok_or_else(|| {
        let names: Vec<String> = bundled::ALL.iter().map(|chain| chain.name.to_owned()).collect();
        Usage(format!("there is no bundled chain `{name}`{}", netsplit_spec::typo_hint(name, &names)))
    })?;
    print!("{}", chain.text);
    Ok(())
}
