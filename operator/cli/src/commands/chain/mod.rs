//! `netsplit chain`: lists and prints the bundled chains, and checks a user's own Chain.

mod check;
mod listeners;
mod metrics;
mod network;
mod transactions;

use std::path::Path;

use anyhow::Result;
use netsplit_report::table;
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
    let chain =
        bundled::find(name).ok_or_else(|| unknown(name, &format!("there is no bundled chain `{name}`")))?;
    print!("{}", chain.text);
    Ok(())
}

/// Returns the bundled chain that an argument names, or `None` if the argument is meant as a file.
fn bundled_for(argument: &Path) -> Result<Option<&'static Bundled>> {
    let Some(name) = argument.to_str().filter(|_| !argument.is_file()) else { return Ok(None) };
    let chain = bundled::find(name);
    let is_word = name.starts_with(char::is_alphanumeric) && !name.contains(['.', '/']);
    if chain.is_none() && is_word && !argument.exists() {
        return Err(unknown(name, &format!("`{name}` is neither a file nor a bundled chain")).into());
    }
    Ok(chain)
}

fn unknown(name: &str, problem: &str) -> Usage {
    let names: Vec<String> = bundled::ALL.iter().map(|chain| chain.name.to_owned()).collect();
    Usage(
        bundled::removal(name)
            .unwrap_or_else(|| format!("{problem}{}", netsplit_spec::typo_hint(name, &names))),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_names_no_file_and_no_chain_gets_a_hint() {
        let name = |argument| bundled_for(Path::new(argument)).map(|chain| chain.map(|chain| chain.name));
        assert_eq!(name("cosmos").unwrap(), Some("cosmos"));
        for file in ["-", "absent.yaml", "chains/absent"] {
            assert_eq!(name(file).unwrap(), None, "{file}");
        }
        assert!(name("bitcoind").unwrap_err().to_string().ends_with("did you mean `bitcoin`?"));
        assert!(name("prysm").unwrap_err().to_string().contains("ethereum-devnet"));
        assert!(
            name("ethereum").unwrap_err().to_string().ends_with("no longer bundled: use `ethereum-devnet`")
        );
    }
}
